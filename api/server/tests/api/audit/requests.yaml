# `~` stands for /api/v1/namespaces/audit. The token is `admin` unless a step names another. A watch is abandoned when it has begun.
- { request: POST /api/v1/namespaces, body: { metadata: { name: audit } } }
- { request: GET /api/v1/namespaces/audit }
- { request: GET /api/v1/namespaces/default/configmaps }
- { request: GET /livez/ping }
- { request: GET /version, headers: { x-forwarded-for: "192.0.2.7, nonsense, 192.0.2.8", x-real-ip: 192.0.2.9 } }

# Objects in all forms.
- { request: POST ~/configmaps, body: { metadata: { name: a }, data: { k: v }, unknown: 1 } }
- { request: POST ~/configmaps, body: { metadata: { name: a } } }
- { request: POST ~/configmaps, body: { metadata: { name: "%" } }, headers: { content-type: text/plain } }
- request: POST ~/configmaps
  body: { apiVersion: v1, kind: ConfigMap, metadata: { name: b }, data: { k: v } }
  headers: { content-type: application/vnd.kubernetes.protobuf, accept: application/vnd.kubernetes.protobuf }
- { request: PUT ~/configmaps/a, body: "metadata: {name: a}", headers: { content-type: application/yaml, accept: application/yaml } }
- { request: PUT ~/configmaps/a, body: { metadata: { name: a, resourceVersion: "1" } } }
- { request: "PATCH ~/configmaps/a?pretty=true", body: "{\n\"data\": {\"k\": \"w\"}}", headers: { content-type: application/merge-patch+json } }
- { request: PATCH ~/configmaps/a, body: [{ op: remove, path: /data }], headers: { content-type: application/json-patch+json } }
- request: PATCH ~/configmaps/applied?fieldManager=m
  body: { apiVersion: v1, kind: ConfigMap, metadata: { name: applied }, data: { k: v } }
  headers: { content-type: application/apply-patch+yaml }
- { request: GET ~/configmaps/quiet }
- { request: GET ~/configmaps/missing }
- { request: GET ~/configmaps }
- { request: GET ~/configmaps, headers: { accept: application/vnd.kubernetes.protobuf } }
- { request: "GET ~/configmaps?fieldSelector=metadata.name%3Db" }
- { request: DELETE ~/configmaps/a, body: { apiVersion: v1, kind: DeleteOptions, propagationPolicy: Background } }
- { request: POST ~/secrets, body: { metadata: { name: s }, stringData: { password: hidden } } }
- { request: DELETE ~/secrets/s }
- { request: DELETE ~/secrets }
- request: POST /apis/apps/v1/namespaces/audit/replicasets
  body:
    metadata: { name: r }
    spec: { selector: { matchLabels: { a: b } }, template: { metadata: { labels: { a: b } }, spec: { containers: [{ name: c, image: i }] } } }
- request: PUT /apis/apps/v1/namespaces/audit/replicasets/r/scale
  body: { apiVersion: autoscaling/v1, kind: Scale, metadata: { name: r }, spec: { replicas: 2 } }

# Requests that can run for long.
- { request: "GET ~/secrets?watch=1" }
- { request: "GET ~/configmaps?watch=1" }
- { request: "GET /api/v1/nodes?watch=1" }
- { request: "POST ~/pods/p/exec?command=ls&stdout=1" }
- { request: GET ~/pods/p/log }

# Callers.
- { request: GET ~/secrets, token: wrong }
- { request: GET ~/configmaps, token: wrong }
- { request: GET ~/secrets, token: "" }
- { request: POST ~/configmaps, token: jane, body: { metadata: { name: j } } }
- { request: "GET ~/secrets?watch=1", token: jane }
- { request: GET /api, token: jane }
- { request: GET /api, headers: { impersonate-user: joe } }
- { request: GET ~/configmaps/b, headers: { impersonate-user: joe, impersonate-group: testers, impersonate-extra-scope: view } }
- { request: GET ~/secrets, token: jane, headers: { impersonate-user: admin } }
