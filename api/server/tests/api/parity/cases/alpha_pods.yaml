# The fields of pods whose feature gates are off by default.
- create: { apiVersion: v1, kind: PodTemplate, metadata: { name: a }, template: { spec: { containers: [{ name: c, image: i }] } } }
- try: { template: { spec: { schedulingGroup: {} } } }
- try: { template: { spec: { schedulingGroup: { podGroupName: A } } } }
- try:
    template:
      spec:
        schedulingGroup: { podGroupName: g }
        volumes: [{ name: v, projected: { sources: [{ podCertificate: { signerName: a.io/b, keyType: ED25519, keyPath: k } }] } }]
- try:
    template:
      spec:
        volumes:
          - name: v
            projected:
              sources:
                - podCertificate: { maxExpirationSeconds: 1, userAnnotations: { a: b } }
                - podCertificate: { signerName: kubernetes.io/a, maxExpirationSeconds: 90000, keyPath: /k, certificateChainPath: /k }
