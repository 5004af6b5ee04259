# Options, and an apply that creates.
- use: {apiVersion: v1, kind: ConfigMap, metadata: {name: a}}
- {apply: {data: {k: v}}, query: dryRun=All}
- get: {}
- {apply: {}, query: fieldManager=}
- {apply: {}, query: fieldManager=a%09b%E2%80%8B%C3%A9, wording: Go escapes more characters than JSON}
- {patch: {}, query: force=false}
- {try: {}, query: fieldManager=%09}
- apply: {metadata: {uid: u}}
- apply: {metadata: {name: b}}
- apply: {metadata: {namespace: other}}
- apply: {data: {k: v}}
- apply: {metadata: {resourceVersion: "1"}}
- {apply: {data: {k: v}}, query: fieldManager=sharer}
- apply: {data: {k: w}}
- apply: {}

# Configurations that do not fit.
- apply: {kind: Secret}
- apply: {apiVersion: apps/v1}
- apply: {metadata: {managedFields: []}}
- apply: {unknown: 1}
- apply: {data: {k: 1}}
- apply: {data: {k: {a: [b, 1]}}}
- apply: {data: [a, {b: c}]}
- apply: {immutable: "yes"}
- apply: {metadata: {generation: "1"}}
- apply: {metadata: {finalizers: a}}
- apply: {metadata: {finalizers: [a, a, null]}}
- apply: {metadata: {ownerReferences: [1]}}
- {apply: {binaryData: {b: "%"}}, wording: Kubernetes names the steps of its conversion}
- {request: "PATCH /api/v1/namespaces/parity/configmaps/a?fieldManager=m", type: application/apply-patch+yaml, body: "{}"}
- request: PATCH /api/v1/namespaces/parity/configmaps/a?fieldManager=m&fieldValidation=Strict
  type: application/apply-patch+yaml
  body: &twice "apiVersion: v1\nkind: ConfigMap\ndata:\n  d: a\n  d: b\ndata:\n  e: c\n"
- {request: "PATCH /api/v1/namespaces/parity/configmaps/a?fieldManager=m", type: application/apply-patch+yaml, body: *twice}

# Owners that a client sets or clears.
- patch: {metadata: {managedFields: [{manager: x, operation: Other}]}}
- patch:
    metadata:
      managedFields:
      - {manager: x, operation: Apply, apiVersion: v1, fieldsType: FieldsV1, fieldsV1: {"f:data": {"f:k": {".": {}}, "z:new": {}}}}
      - {manager: old, operation: Update, apiVersion: v0, fieldsType: FieldsV1, fieldsV1: {"f:data": {}}}
- patch: {metadata: {managedFields: [{manager: "\t", operation: Apply, apiVersion: v1, fieldsType: FieldsV1, fieldsV1: {"f:data": {}}}]}}
- put: {metadata: {managedFields: null}, data: {p: q}}
- {put: {metadata: {managedFields: []}}, query: dryRun=All}
- {patch: {metadata: {managedFields: []}}, query: dryRun=All}
- patch: {metadata: {managedFields: [{}]}}
- patch: {data: {untracked: v}}
- apply: {data: {k: other}}
- apply: {data: {new: v}}

# From client-side apply.
- create:
    apiVersion: v1
    kind: ConfigMap
    metadata:
      name: b
      annotations: {kubectl.kubernetes.io/last-applied-configuration: '{"apiVersion":"v1","kind":"ConfigMap","data":{"a":"1","b":"1"}}'}
    data: {a: "1", b: edited}
- apply: {data: {a: "2"}}
- {apply: {data: {a: "2", b: "2"}}, query: fieldManager=kubectl}
- {apply: {data: {a: <2>}}, query: fieldManager=kubectl}

# Keys, and subresources.
- use: {apiVersion: v1, kind: Pod, metadata: {name: p}}
- {apply: {}, part: status}
- apply: {spec: {containers: [{image: i}]}}
- apply: {spec: {containers: [{name: a, image: i, ports: [{containerPort: 80}, {containerPort: 80, protocol: TCP}]}]}}
- apply: {spec: {containers: [{name: a, image: i, resources: {requests: {cpu: 1}}}]}}
- {apply: {spec: {containers: [{name: a, image: j, resources: {requests: {cpu: 2}}}]}}, part: resize, query: force=true}
- {apply: {metadata: {labels: {a: b}}, spec: {ephemeralContainers: [{name: e, image: i}]}}, part: ephemeralcontainers}
- {patch: {metadata: {managedFields: [{}]}, status: {message: m}}, part: status}
- create: {apiVersion: v1, kind: Namespace, metadata: {name: owned}}
- {put: {spec: {finalizers: [example.com/a]}}, part: finalize}

# Fields that the server rewrites, and unusual atomicity.
- use: {apiVersion: v1, kind: Secret, metadata: {name: s}}
- apply: {stringData: {a: b}}
- apply: {stringData: {c: d}}
- use: {apiVersion: apps/v1, kind: ControllerRevision, metadata: {name: r}}
- apply: {revision: 1, data: {a: {b: c}}}
- use: {apiVersion: v1, kind: PersistentVolume, metadata: {name: v}}
- apply: {spec: {capacity: {storage: 1Gi}, accessModes: [ReadWriteOnce], hostPath: {path: /v}, claimRef: {name: c, namespace: d}}}

# Managers in two versions.
- use: {apiVersion: autoscaling/v1, kind: HorizontalPodAutoscaler, metadata: {name: h}}
- apply: {spec: {scaleTargetRef: &target {apiVersion: apps/v1, kind: Deployment, name: d}, minReplicas: 2, maxReplicas: 3, targetCPUUtilizationPercentage: 50}}
- apply: &metrics {spec: {metrics: [{type: Resource, resource: {name: cpu, target: {type: Utilization, averageUtilization: 60}}}]}}
  version: autoscaling/v2
  query: fieldManager=newer
- {apply: *metrics, version: autoscaling/v2, query: fieldManager=newer&force=true}
- {apply: {spec: {scaleTargetRef: *target, maxReplicas: 4}}, version: autoscaling/v2}

# Custom kinds.
- create:
    apiVersion: apiextensions.k8s.io/v1
    kind: CustomResourceDefinition
    metadata: {name: crates.example.com}
    spec:
      group: example.com
      scope: Namespaced
      names: {kind: Crate, plural: crates}
      versions:
      - name: v1
        served: true
        storage: true
        subresources: {scale: {specReplicasPath: .spec.count, statusReplicasPath: .status.count}}
        schema:
          openAPIV3Schema:
            type: object
            properties:
              spec:
                type: object
                x-kubernetes-preserve-unknown-fields: true
                properties:
                  lid: {type: object, properties: {open: {type: boolean}}}
                  template: {type: object, x-kubernetes-embedded-resource: true, properties: {spec: {type: object}}}
- use: {apiVersion: example.com/v1, kind: Crate, metadata: {name: c}}
- apply: {unknown: 1}
- apply: {metadata: {unknown: 1}}
- apply: {spec: {template: {apiVersion: v1, kind: Pod, metadata: {unknown: 1}}}}
- apply: {spec: {free: {a: 1}, lid: {pruned: 1}, template: {apiVersion: v1, kind: Pod, metadata: {name: p}}}}
- patch: {metadata: {managedFields: []}}
- strategic: {}
- {get: {}, part: scale}
- {patch: {}, part: scale}
- {patch: {spec: {replicas: -1}}, part: scale}
- apply: {apiVersion: autoscaling/v1, kind: Scale, spec: {replicas: 2}}
  part: scale
  query: force=true
  differs: kube-apiserver fails with 500 when it applies to the Scale of a custom object; Trireme applies
