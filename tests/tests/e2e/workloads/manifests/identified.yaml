apiVersion: v1
kind: Pod
metadata: { name: identified }
spec:
  nodeName: node-4
  containers:
    - name: main
      image: IMAGE
      command: [sleep, "3600"]
      volumeMounts: [{ name: tls, mountPath: /tls }]
  volumes:
    - name: tls
      projected:
        sources:
          - podCertificate: { signerName: trireme.io/pod-identity, keyType: ECDSAP521, credentialBundlePath: p521.pem }
          - podCertificate: { signerName: trireme.io/pod-identity, keyType: ED25519, keyPath: key, certificateChainPath: chain }
          - clusterTrustBundle: { signerName: trireme.io/pod-identity, labelSelector: {}, path: ca.crt }
          - clusterTrustBundle: { name: late, optional: true, path: late.crt }
