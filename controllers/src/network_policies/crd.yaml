# `lib/placement/src/traffic.rs` has the type.
- metadata: {name: peerslices.trireme.io}
  spec:
    group: trireme.io
    scope: Cluster
    names: {kind: PeerSlice, listKind: PeerSliceList, plural: peerslices, singular: peerslice}
    versions:
      - name: v1alpha1
        served: true
        storage: true
        schema:
          openAPIV3Schema:
            description: >-
              The pods on the node with this name, as network policies see them. The leader writes these objects while the cluster
              has a NetworkPolicy, and all nodes read them.
            type: object
            properties:
              groups:
                description: Pods with the same namespace, labels and named ports.
                type: array
                items:
                  type: object
                  properties:
                    namespace: {type: string}
                    labels: {type: object, additionalProperties: {type: string}}
                    ports:
                      type: array
                      items:
                        type: object
                        properties:
                          name: {type: string}
                          protocol: {type: string}
                          port: {type: integer, minimum: 1, maximum: 65535}
                    addresses:
                      type: array
                      items: {type: string}
