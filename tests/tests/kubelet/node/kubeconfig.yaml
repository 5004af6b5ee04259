apiVersion: v1
kind: Config
current-context: node
contexts: [{ name: node, context: { cluster: test, user: node } }]
clusters: [{ name: test, cluster: { server: "https://$MASTER", certificate-authority: pki/ca.crt } }]
users: [{ name: node, user: { client-certificate: pki/node.crt, client-key: pki/node.key } }]
