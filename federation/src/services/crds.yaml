# The kinds of KEP-1645, for the host and the members that lack them. Their fields are those of kubernetes-sigs/mcs-api.
- metadata: {name: serviceexports.multicluster.x-k8s.io}
  spec:
    group: multicluster.x-k8s.io
    scope: Namespaced
    names: {kind: ServiceExport, listKind: ServiceExportList, plural: serviceexports, singular: serviceexport, shortNames: [svcex]}
    versions:
      - name: v1alpha1
        served: true
        storage: false
        subresources: {status: {}}
        additionalPrinterColumns: &export-columns
          - {name: Ready, type: string, jsonPath: '.status.conditions[?(@.type=="Ready")].status'}
          - {name: Message, type: string, jsonPath: '.status.conditions[?(@.type=="Ready")].message'}
          - &age {name: Age, type: date, jsonPath: .metadata.creationTimestamp}
        schema: &export
          openAPIV3Schema:
            description: Offers the Service with the same name to all member clusters.
            type: object
            properties:
              spec:
                type: object
                properties:
                  exportedLabels: &texts {type: object, additionalProperties: {type: string}}
                  exportedAnnotations: *texts
              status:
                type: object
                properties:
                  conditions: &conditions
                    type: array
                    x-kubernetes-list-type: map
                    x-kubernetes-list-map-keys: [type]
                    items:
                      type: object
                      required: [type, status, reason, message, lastTransitionTime]
                      properties:
                        type: {type: string}
                        status: {type: string}
                        reason: {type: string}
                        message: {type: string}
                        lastTransitionTime: {type: string, format: date-time}
                        observedGeneration: {type: integer, format: int64}
      - {name: v1beta1, served: true, storage: true, subresources: {status: {}}, additionalPrinterColumns: *export-columns, schema: *export}

- metadata: {name: serviceimports.multicluster.x-k8s.io}
  spec:
    group: multicluster.x-k8s.io
    scope: Namespaced
    names: {kind: ServiceImport, listKind: ServiceImportList, plural: serviceimports, singular: serviceimport, shortNames: [svcim]}
    versions:
      - name: v1alpha1
        served: true
        storage: false
        subresources: {status: {}}
        additionalPrinterColumns: &import-columns
          - {name: Type, type: string, jsonPath: .spec.type}
          - {name: IP, type: string, jsonPath: .spec.ips}
          - *age
        schema: &import
          openAPIV3Schema:
            description: A Service that member clusters export, as this cluster reaches it.
            type: object
            properties:
              spec:
                type: object
                required: [type, ports]
                properties:
                  type: {type: string, enum: [ClusterSetIP, Headless]}
                  ips: &pair {type: array, maxItems: 2, items: {type: string}}
                  ipFamilies: *pair
                  ports:
                    type: array
                    x-kubernetes-list-type: atomic
                    items:
                      type: object
                      required: [port]
                      properties:
                        name: {type: string}
                        protocol: {type: string}
                        appProtocol: {type: string}
                        port: {type: integer, format: int32}
                  sessionAffinity: {type: string}
                  sessionAffinityConfig:
                    type: object
                    properties:
                      clientIP:
                        type: object
                        properties:
                          timeoutSeconds: {type: integer, format: int32}
                  internalTrafficPolicy: {type: string}
                  trafficDistribution: {type: string}
              status:
                type: object
                properties:
                  clusters:
                    type: array
                    items:
                      type: object
                      required: [cluster]
                      properties:
                        cluster: {type: string}
                  conditions: *conditions
      - {name: v1beta1, served: true, storage: true, subresources: {status: {}}, additionalPrinterColumns: *import-columns, schema: *import}
