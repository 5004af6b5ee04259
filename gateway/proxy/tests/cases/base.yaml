# Each case starts with these objects, and adds its `objects`. The key of an object's kind has its name; `infra` is the namespace of
# a name without one. Each Service gets a backend that echoes. `certificate` makes one for these names. Short names of annotations are
# those of ingress-nginx.
#
# `status` has parts of lines that statuses and warnings must have. `requests` has pairs of a request and parts of its answer; a third
# item repeats the request, and counts codes and backends. " | " separates parts, `!` says that one is absent, and `$` is a line's end.
# `then` has further steps, and `settings` gives the IngressClass a ConfigMap.
#
# A Service may have several `endpoints`, or none. A certificate may have an `issuer`, be an `authority`, and have the certificate that it
# `trusts` as its ca.crt. The requests that the Services `auth` and `mirror` get are added to the answer, as in "auth saw host: a.test".
- {GatewayClass: trireme, spec: {controllerName: trireme.io/gateway}}
- {IngressClass: trireme, spec: {controller: trireme.io/gateway}}
- {Namespace: infra}
- {Namespace: app, labels: {role: backend}}
- {Namespace: web, labels: {role: backend}}
- {Namespace: other}
- {Service: v1}
- {Service: v2}
- {Service: v3}
- {Service: app/a1}
- {Service: app/a2}
- {Service: web/w1}
- {Secret: cert, certificate: [example.org, "*.example.org"]}
- {Secret: web/cert, certificate: [web.test]}
- {Gateway: same, spec: {listeners: [{name: http, port: 80, protocol: HTTP}]}}
- {Gateway: all, spec: {listeners: [{name: http, port: 80, protocol: HTTP, allowedRoutes: {namespaces: {from: All}}}]}}
