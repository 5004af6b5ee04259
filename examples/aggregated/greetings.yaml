# Needs the ConfigMap `greetings` with the program, and the Secret `greetings` with a certificate. See ../README.md.
apiVersion: apiregistration.k8s.io/v1
kind: APIService
metadata: { name: v1.hello.example.com }
spec:
  group: hello.example.com
  version: v1
  groupPriorityMinimum: 100
  versionPriority: 100
  service: { namespace: default, name: greetings }
  insecureSkipTLSVerify: true
---
apiVersion: v1
kind: Service
metadata: { name: greetings, namespace: default }
spec:
  selector: { app: greetings }
  ports: [{ port: 443, targetPort: 8443 }]
---
apiVersion: v1
kind: ServiceAccount
metadata: { name: greetings, namespace: default }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: { name: greetings, namespace: kube-system }
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: extension-apiserver-authentication-reader }
subjects: [{ kind: ServiceAccount, name: greetings, namespace: default }]
---
apiVersion: v1
kind: Pod
metadata: { name: greetings, namespace: default, labels: { app: greetings } }
spec:
  serviceAccountName: greetings
  containers:
    - name: server
      image: python:3-slim
      command: [sh, -c, pip install kubernetes && exec python /program/greetings.py 0.0.0.0:8443 /tls/tls.crt /tls/tls.key]
      volumeMounts: [{ name: program, mountPath: /program }, { name: tls, mountPath: /tls }]
  volumes:
    - { name: program, configMap: { name: greetings } }
    - { name: tls, secret: { secretName: greetings } }
