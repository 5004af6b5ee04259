# The objects behind the answers in answers.txt.
apiVersion: v1
kind: Namespace
metadata: { name: shop }
---
apiVersion: v1
kind: Namespace
metadata: { name: empty }
---
apiVersion: v1
kind: Service
metadata:
  name: kube-dns
  namespace: kube-system
  annotations:
    trireme.io/dns-hosts: 192.0.2.7 NAS.home.test
    trireme.io/dns-rewrite: |
      *.apps.test web.shop.svc.cluster.local
      *.old.test *.svc.cluster.local
spec:
  clusterIP: 10.96.0.10
  clusterIPs: [10.96.0.10]
  ports: [{ name: dns, port: 53, protocol: UDP }, { name: dns-tcp, port: 53 }]
---
apiVersion: v1
kind: Service
metadata: { name: web, namespace: shop }
spec:
  clusterIP: 10.96.0.7
  clusterIPs: [10.96.0.7, "fd00::7"]
  ports: [{ name: http, port: 80 }, { port: 9090 }]
---
apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata: { name: web-1, namespace: shop, labels: { kubernetes.io/service-name: web } }
addressType: IPv4
endpoints: [{ addresses: [10.1.0.5] }]
ports: [{ name: http, port: 8080, protocol: TCP }]
---
# Headless, with two slices. The last endpoint is not ready.
apiVersion: v1
kind: Service
metadata: { name: db, namespace: shop }
spec: { clusterIP: None, clusterIPs: [None], ports: [{ name: sql, port: 5432 }] }
---
apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata: { name: db-1, namespace: shop, labels: { kubernetes.io/service-name: db, service.kubernetes.io/headless: "" } }
addressType: IPv4
endpoints:
  - { addresses: [10.1.0.20], hostname: db-0, conditions: { ready: true } }
  - { addresses: [10.1.0.21], hostname: db-1, conditions: { ready: true } }
  - { addresses: [10.1.0.22], conditions: { ready: true } }
  - { addresses: [10.1.0.23], hostname: db-3, conditions: { ready: false } }
ports: [{ name: sql, port: 5432, protocol: TCP }]
---
apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata: { name: db-2, namespace: shop, labels: { kubernetes.io/service-name: db } }
addressType: IPv6
endpoints: [{ addresses: ["fd00:1::20"], hostname: db-0 }]
ports: [{ name: sql, port: 5432, protocol: TCP }]
---
apiVersion: v1
kind: Service
metadata: { name: no-ports, namespace: shop }
spec: { clusterIP: None }
---
apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata: { name: no-ports-1, namespace: shop, labels: { kubernetes.io/service-name: no-ports } }
addressType: IPv4
endpoints: [{ addresses: [10.1.0.30] }]
---
apiVersion: v1
kind: Service
metadata: { name: no-endpoints, namespace: shop }
spec: { clusterIP: None, ports: [{ name: http, port: 80 }] }
---
apiVersion: v1
kind: Service
metadata: { name: docs, namespace: shop }
spec: { type: ExternalName, externalName: www.example.com }
---
apiVersion: v1
kind: Service
metadata: { name: store, namespace: shop }
spec: { type: ExternalName, externalName: web.shop.svc.cluster.local }
---
apiVersion: v1
kind: Service
metadata: { name: nowhere, namespace: shop }
spec: { type: ExternalName, externalName: gone.shop.svc.cluster.local }
---
apiVersion: v1
kind: Service
metadata: { name: circle, namespace: shop }
spec: { type: ExternalName, externalName: circle.shop.svc.cluster.local }
---
apiVersion: v1
kind: Service
metadata: { name: address, namespace: shop }
spec: { type: ExternalName, externalName: 192.0.2.1 }
---
apiVersion: v1
kind: Service
metadata: { name: clusterset-web, namespace: shop }
spec:
  clusterIP: 10.96.7.7
  ports: [{ name: http, port: 80 }]
