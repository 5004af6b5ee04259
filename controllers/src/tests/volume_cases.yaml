# Each case starts the controllers for volumes on some objects, and names fields of the end state and events.
# Unless a case says otherwise, claims and volumes have 1Gi and ReadWriteOnce. The uid of an object is `uid-of-NAME`.
- name: the smallest volume that fits wins
  given:
    pvc/c: {spec: {resources: {requests: {storage: 2Gi}}, selector: {matchExpressions: [{key: slow, operator: DoesNotExist}]}}}
    pv/small: {}
    pv/class: {spec: {capacity: {storage: 2Gi}, storageClassName: other}}
    pv/block: {spec: {capacity: {storage: 2Gi}, volumeMode: Block}}
    pv/read-only: {spec: {capacity: {storage: 2Gi}, accessModes: [ReadOnlyMany]}}
    pv/versatile: {spec: {capacity: {storage: 2Gi}, accessModes: [ReadWriteOnce, ReadWriteMany]}}
    pv/attributes: {spec: {capacity: {storage: 2Gi}, volumeAttributesClassName: gold}}
    pv/label: {metadata: {labels: {slow: "1"}}, spec: {capacity: {storage: 2Gi}}}
    pv/deleted: {metadata: {deletionTimestamp: "2026-01-01T00:00:00Z"}, spec: {capacity: {storage: 2Gi}}}
    pv/reserved: {spec: {capacity: {storage: 2Gi}, claimRef: {namespace: other, name: c}}}
    pv/right: {spec: {capacity: {storage: 3Gi}}}
    pv/large: {spec: {capacity: {storage: 10Gi}}}
  end:
    pvc/c: {spec: {volumeName: right}, status: {phase: Bound, capacity: {storage: 3Gi}, accessModes: [ReadWriteOnce]}}
    pv/right: {spec: {claimRef: {uid: uid-of-c}}, status: {phase: Bound}}

- name: a reserved volume wins over a better one, in any class
  given: {pvc/c: {}, pv/a: {}, pv/b: {spec: {capacity: {storage: 9Gi}, storageClassName: x, claimRef: {namespace: ns, name: c}}}}
  end: {pvc/c: {spec: {volumeName: b}, status: {phase: Bound}}, pv/a: {spec: {claimRef: null}}}

- name: claims that name a volume
  given:
    pvc/fits: {spec: {volumeName: a}}
    pvc/large: {spec: {volumeName: b, resources: {requests: {storage: 2Gi}}}}
    pvc/thief: {spec: {volumeName: c}}
    pv/a: {}
    pv/b: {}
    pv/c: {spec: {claimRef: {namespace: other, name: thief}}}
  end: {pvc/fits: {status: {phase: Bound}}, pvc/large: {status: {phase: Pending}}, pvc/thief: {status: {phase: Pending}}}
  events:
    - 'large VolumeMismatch: Cannot bind to requested volume "b": requested PV is too small'
    - 'thief FailedBinding: volume "c" already bound to a different claim.'

- name: claims that nothing fits
  given:
    pvc/none: {}
    pvc/typo: {spec: {storageClassName: typo}}
    pvc/manual: {spec: {storageClassName: manual}}
    pvc/external: {spec: {storageClassName: external}}
    sc/manual: {provisioner: kubernetes.io/no-provisioner}
    sc/external: {provisioner: example.com/disks}
  end: {pvc/external: {metadata: {annotations: {volume.kubernetes.io/storage-provisioner: example.com/disks}}}}
  events:
    - "none FailedBinding: no persistent volumes available for this claim and no storage class is set"
    - 'typo ProvisioningFailed: storageclass.storage.k8s.io "typo" not found'
    - "manual ProvisioningFailed: no volume plugin matched"
    - "external ExternalProvisioning: Waiting for a volume to be created either by the external provisioner 'example.com/disks'"

- name: the default class comes later, and its claims wait for the scheduler
  default_class: true
  given:
    pvc/unused: {}
    pvc/used: {}
    pvc/classless: {spec: {storageClassName: ""}}
    pv/a: {spec: {storageClassName: standard}}
    pod/p: {spec: {volumes: [{name: v, persistentVolumeClaim: {claimName: used}}]}}
  end: {pvc/unused: {spec: {storageClassName: standard}}, pvc/classless: {spec: {storageClassName: ""}}, pv/a: {spec: {claimRef: null}}}
  events: ["unused WaitForFirstConsumer", "used WaitForPodScheduled: waiting for pod p to be scheduled"]

- name: another default class stays the only one
  default_class: true
  given: {sc/own: {metadata: {annotations: {storageclass.kubernetes.io/is-default-class: "true"}}}}
  end: {sc/standard: null}

- name: bound claims that have lost their volume, or must grow
  given:
    pvc/lost: {metadata: &bound {annotations: {pv.kubernetes.io/bind-completed: "yes"}}, spec: {volumeName: gone}}
    pvc/first: {metadata: *bound, spec: {volumeName: a, resources: {requests: {storage: 2Gi}}}}
    pvc/second: {metadata: *bound, spec: {volumeName: a}}
    pv/a: {spec: {claimRef: {namespace: ns, name: first, uid: uid-of-first}}}
  end:
    pvc/lost: {status: {phase: Lost}}
    pvc/first: {status: {phase: Bound, capacity: {storage: 1Gi}}}
    pvc/second: {status: {phase: Lost}}
  events: [lost ClaimLost, second ClaimMisbound, first ExternalExpanding]

- name: reclaim policies, and a new claim with the old name gets no old data
  given:
    pvc/c: {}
    pv/retain: {spec: {claimRef: &old {namespace: ns, name: c, uid: old}}}
    pv/delete: {spec: &delete {claimRef: *old, persistentVolumeReclaimPolicy: Delete}}
    pv/recycle: {spec: &recycle {claimRef: *old, persistentVolumeReclaimPolicy: Recycle}}
    pv/external: {metadata: &external {annotations: {pv.kubernetes.io/provisioned-by: example.com/disks}}, spec: *delete}
    pv/away:
      metadata:
        annotations: {pv.kubernetes.io/provisioned-by: trireme.io/local, local.trireme.io/emptied: older}
        finalizers: [local.trireme.io/folder]
        deletionTimestamp: "2026-01-01T00:00:00Z"
      spec: *delete
  end:
    pvc/c: {status: {phase: Pending}}
    pv/retain: {status: {phase: Released}}
    pv/delete: {status: {phase: Failed}}
    pv/recycle: {status: {phase: Failed}}
    pv/external: {status: {phase: Released}}
    pv/away: {status: {phase: Released}}
  events: [delete VolumeFailedDelete, recycle VolumeFailedRecycle, "away VolumeDelete: waiting for node"]

- name: volumes that their node has emptied
  given:
    pv/delete:
      metadata: &emptied
        annotations: {pv.kubernetes.io/provisioned-by: trireme.io/local, local.trireme.io/emptied: old, local.trireme.io/created: x}
        finalizers: [local.trireme.io/folder]
      spec: *delete
    pv/recycle: {metadata: *emptied, spec: *recycle}
    pv/retain: {metadata: *emptied, spec: {claimRef: *old}}
  end:
    pv/delete: null
    pv/recycle: {metadata: {annotations: {local.trireme.io/created: null}}, spec: {claimRef: null}, status: {phase: Available}}
    pv/retain: {status: {phase: Released}}

- name: volumes whose claim has taken another one
  given:
    pvc/c: {spec: {volumeName: a}}
    pv/a: {}
    pv/new: {metadata: *external, spec: &spare {claimRef: {namespace: ns, name: c, uid: uid-of-c}, persistentVolumeReclaimPolicy: Delete}}
    pv/chosen: {metadata: {annotations: {pv.kubernetes.io/bound-by-controller: "yes", pv.kubernetes.io/provisioned-by: x}}, spec: *spare}
    pv/reserved: {spec: *spare}
  end: {pv/new: {status: {phase: Released}}, pv/chosen: {spec: {claimRef: null}}, pv/reserved: {spec: {claimRef: {name: c, uid: null}}}}

- name: the built-in provisioner uses the selected node
  default_class: true
  given:
    node/a: {}
    node/b: {}
    pvc/c: {metadata: &on-b {annotations: {volume.kubernetes.io/selected-node: b}}}
    pvc/block: {metadata: *on-b, spec: {volumeMode: Block}}
    pvc/nowhere: {metadata: {annotations: {volume.kubernetes.io/selected-node: gone}}}
    pvc/forged: {metadata: {annotations: {volume.kubernetes.io/storage-provisioner: trireme.io/local}}, spec: {storageClassName: manual}}
    sc/manual: {provisioner: kubernetes.io/no-provisioner}
  end:
    pvc/c: {status: {phase: Bound}}
    pv/pvc-uid-of-c:
      metadata: {labels: {local.trireme.io/node: b}}
      spec:
        local: {path: /volumes/pvc-uid-of-c}
        nodeAffinity: {required: {nodeSelectorTerms: [{matchFields: [{key: metadata.name, operator: In, values: [b]}]}]}}
    pvc/nowhere: {metadata: {annotations: {volume.kubernetes.io/selected-node: null}}}
    pv/pvc-uid-of-block: null
    pv/pvc-uid-of-forged: null
  events: [c ProvisioningSucceeded, block ProvisioningFailed, nowhere ProvisioningFailed]

- name: immediate claims of one member share a node, and members are spread over the allowed nodes
  given:
    sc/now: {allowedTopologies: [{matchLabelExpressions: [{key: disk, values: [ssd]}]}]}
    node/a: {}
    node/b: {metadata: &ssd {labels: {disk: ssd}}, spec: {taints: [{key: k, effect: NoSchedule}]}}
    node/c: {metadata: *ssd, status: {conditions: []}}
    node/d: {metadata: *ssd}
    node/e: {metadata: *ssd}
    pvc/data-db-0: {spec: {storageClassName: now}}
    pvc/logs-db-0: {spec: {storageClassName: now}}
    pvc/data-db-1: {spec: {storageClassName: now}}
  end:
    pv/pvc-uid-of-data-db-0: {metadata: {labels: {local.trireme.io/node: d}}}
    pv/pvc-uid-of-logs-db-0: {metadata: {labels: {local.trireme.io/node: d}}}
    pv/pvc-uid-of-data-db-1: {metadata: {labels: {local.trireme.io/node: e}}}

- name: ephemeral volumes get a claim, but never take an existing one
  given:
    pod/p: &pod {spec: {volumes: [{name: v, ephemeral: {volumeClaimTemplate: {metadata: {labels: {a: b}}, spec: {storageClassName: x}}}}]}}
    pod/q: *pod
    pvc/q-v: {}
  end:
    pvc/p-v:
      metadata:
        labels: {a: b}
        ownerReferences: [{apiVersion: v1, kind: Pod, name: p, uid: uid-of-p, controller: true, blockOwnerDeletion: true}]
      spec: {storageClassName: x}
    pvc/q-v: {metadata: {ownerReferences: null}}
  events: ["q FailedBinding: ephemeral volume v: PVC ns/q-v was not created for pod ns/q (pod is not owner)"]

- name: in-tree cloud disks are left to their CSI drivers
  given:
    sc/ebs: {provisioner: kubernetes.io/aws-ebs}
    sc/rbd: {provisioner: kubernetes.io/rbd}
    pvc/new: {spec: {storageClassName: ebs}}
    pvc/removed: {spec: {storageClassName: rbd}}
    pvc/grows:
      metadata: {annotations: {volume.beta.kubernetes.io/storage-provisioner: kubernetes.io/cinder, pv.kubernetes.io/bind-completed: "yes"}}
      spec: {volumeName: small, resources: {requests: {storage: 2Gi}}}
    pv/small: {spec: {cinder: {volumeID: a}, claimRef: {namespace: ns, name: grows, uid: uid-of-grows}}}
    pv/released:
      metadata: {annotations: {pv.kubernetes.io/provisioned-by: kubernetes.io/cinder}, finalizers: [kubernetes.io/pv-controller, other]}
      spec: {cinder: {volumeID: b}, persistentVolumeReclaimPolicy: Delete, claimRef: {namespace: ns, name: gone, uid: gone}}
  end:
    pvc/new: {metadata: {annotations: {volume.kubernetes.io/storage-provisioner: ebs.csi.aws.com}}}
    pvc/grows:
      metadata:
        annotations: {pv.kubernetes.io/migrated-to: cinder.csi.openstack.org, volume.kubernetes.io/storage-resizer: cinder.csi.openstack.org}
    pv/released:
      metadata: {annotations: {pv.kubernetes.io/migrated-to: cinder.csi.openstack.org}, finalizers: [other]}
      status: {phase: Released}
  events:
    - "new ExternalProvisioning: Waiting for a volume to be created either by the external provisioner 'ebs.csi.aws.com'"
    - "removed ProvisioningFailed: no volume plugin matched name: kubernetes.io/rbd. This provisioner is no longer built in"
    - grows ExternalExpanding
