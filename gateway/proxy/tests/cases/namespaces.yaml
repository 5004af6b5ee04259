requests for one namespace's host reach no default backend, wildcard or rule for all hosts of another:
  objects:
    - {Ingress: web/blog, paths: [blog.test/ Prefix w1], spec: {defaultBackend: {service: {name: w1, port: {number: 80}}}}}
    - {Ingress: shop, paths: [shop.test/api Prefix v1]}
  requests: [[ingress GET shop.test/login, code 404], [ingress GET unknown.test/, code 404]]
  then:
    - objects:
        - {Ingress: web/all, paths: [/login Prefix w1, "*.test/cart Prefix w1"]}
        - {Ingress: app/default, spec: {defaultBackend: {service: {name: a1, port: {number: 80}}}}}
        - {Ingress: own, paths: [/health Prefix v2]}
      requests:
        - [ingress GET shop.test/login, code 404]
        - [ingress GET shop.test/cart, code 404]
        - [ingress GET shop.test/other, code 404]
        - [ingress GET shop.test/health, backend v2]
        - [ingress GET unknown.test/cart, backend web/w1]
        - [ingress GET unknown.org/other, backend app/a1]

an entry in tls neither redirects another namespace's host nor replaces its certificate:
  objects:
    - {Ingress: web/older, paths: [web.test/ Prefix w1], spec: {tls: [{hosts: [shop.test]}, {hosts: ["*.w.test", a.example.org, "*.org"], secretName: cert}]}}
    - {Ingress: plain, paths: [shop.test/ Prefix v1, a.w.test/ Prefix v1, a.b.w.test/ Prefix v1]}
    - {Ingress: wildcard, paths: [a.example.org/ Prefix v1], spec: {tls: [{hosts: ["*.example.org"], secretName: cert}]}}
    - {Ingress: default, paths: [example.org/ Prefix v1], spec: {tls: [{secretName: cert}]}}
  status: ["Ingress older: Conflict The host \"shop.test\" belongs to another namespace | \"a.example.org\" belongs to another"]
  requests:
    - [ingress GET shop.test/, backend v1]
    - [ingress GET a.w.test/, backend v1]
    - [ingress GET a.b.w.test/, backend v1]
    - ["ingress GET https://a.example.org/", certificate CN=example.org]
    - ["ingress GET https://example.org/", certificate CN=example.org]

the holder of a shared host gives TLS to all its paths:
  objects:
    - {Ingress: a, paths: [example.org/ Prefix v1], spec: {tls: [{hosts: [example.org], secretName: cert}]}}
    - {Ingress: web/b, paths: [example.org/b Prefix w1]}
  requests: [[ingress GET example.org/b, code 308], ["ingress GET https://example.org/b", backend web/w1]]

# kubernetes/ingress-nginx#2170
an older Ingress without a Secret does not hide the certificate of its host:
  objects:
    - {Ingress: web/older, paths: [example.org/b Prefix w1], spec: {tls: [{hosts: [example.org]}]}}
    - {Ingress: a, paths: [example.org/ Prefix v1], spec: {tls: [{hosts: [example.org], secretName: cert}]}}
  requests: [["ingress GET https://example.org/b", certificate CN=example.org | backend web/w1]]

an edit of an older Ingress takes no path and no certificate from their holder:
  objects:
    - {Ingress: web/older, paths: [web.test/ Prefix w1]}
    - {Ingress: shop, paths: [example.org/ Prefix v1], spec: &secure {tls: [{hosts: [example.org, "*.example.org"], secretName: cert}, {secretName: cert}]}}
  requests: &kept
    - ["ingress GET https://example.org/", certificate CN=example.org | backend v1]
    - ["ingress GET https://any.example.org/", certificate CN=example.org]
    - ["ingress GET https://other.test/", certificate CN=example.org]
  then:
    - objects: [{Ingress: web/older, paths: [example.org/ ImplementationSpecific w1], spec: *secure}]
      status: ["Ingress older: Conflict The path \"/\" of example.org belongs to the Ingress infra/shop | !Ingress shop: Conflict"]
      requests: *kept
    - objects:
        - {Secret: cert, certificate: [example.org, renewed.test]}
        - {Ingress: shop, paths: [example.org/ Prefix v1], annotations: {use-regex: true}, spec: *secure}
      requests: *kept
    - objects: [{Ingress: shop, delete: true}]
      requests: [["ingress GET https://example.org/", certificate CN=web.test | backend web/w1]]

a protection of the whole host closes the paths of its namespace, and all paths if that holds the host:
  objects:
    - {Ingress: mutual, paths: [a.test/a Prefix v1], annotations: {auth-tls-secret: infra/ca}}
    - {Ingress: sibling, paths: [a.test/b Prefix v1, b.test/ Prefix v1]}
    - {Ingress: web/guest, paths: [a.test/c Prefix w1]}
    - {Ingress: app/snippet, paths: [b.test/d Prefix a1], annotations: {server-snippet: "deny all;"}}
  status: ["Ingress sibling: UnsupportedAnnotation The path \"/b\" of a.test returns 503: the Ingress infra/mutual"]
  requests: [[ingress GET a.test/b, code 503], [ingress GET a.test/c, code 503], [ingress GET b.test/, backend v1]]

the classes of Ingresses share the ports of the nodes:
  objects:
    - {IngressClass: nginx, annotations: &on-nodes {trireme.io/host-ports: "80,443"}, spec: &ours {controller: trireme.io/gateway}}
    - {IngressClass: trireme, annotations: *on-nodes, spec: *ours}
    - {Ingress: first, paths: [a.test/ Prefix v1], spec: {ingressClassName: nginx}}
  status: ["Ingress first: address 192.0.2.7"]
  then:
    - objects: [{Ingress: web/second, paths: [a.test/ Prefix w1]}]
      status: ["Ingress second: address 192.0.2.7 | Ingress second: Conflict | front kube-system/ingress-nginx | !ingress-trireme | !NotServed"]

the other classes keep their hosts when the class that has the ports of the nodes is deleted:
  objects:
    - {IngressClass: nginx, annotations: *on-nodes, spec: *ours}
    - {IngressClass: trireme, annotations: *on-nodes, spec: *ours}
    - {Ingress: first, paths: [first.test/ Prefix v1], spec: {ingressClassName: nginx}}
  status: ["front kube-system/ingress-nginx"]
  then:
    - objects: [{Ingress: web/older, paths: [web.test/ Prefix w1]}, {Ingress: shop, paths: [a.test/ Prefix v1]}]
      status: ["front kube-system/ingress-nginx | !: Conflict The"]
    - objects: [{Ingress: web/older, paths: [a.test/ Prefix w1]}]
      status: ["Ingress older: Conflict | !Ingress shop: Conflict"]
    - objects: [{IngressClass: nginx, delete: true}]
      status: ["front kube-system/ingress-trireme | Ingress older: Conflict | !Ingress shop: Conflict"]

the requests of a closed host reach no wildcard of its own namespace:
  objects:
    - {Ingress: mutual, paths: [admin.w.test/api Prefix v1], annotations: {auth-tls-secret: infra/ca}}
    - {Ingress: wildcard, paths: ["*.w.test/ Prefix v1"]}
  requests: [[ingress GET admin.w.test/users, code 503], [ingress GET other.w.test/users, backend v1]]

a longer path of another namespace hides no protected path from the holder's hosts:
  objects:
    - {Ingress: shop, paths: [shop.w.test/api Prefix v1]}
    - {Ingress: admin, paths: ["*.w.test/admin Prefix v1"], annotations: {allowlist-source-range: 10.0.0.0/8}}
    - {Ingress: default, spec: {defaultBackend: {service: {name: v1, port: {number: 80}}}}}
    - {Ingress: web/guest, paths: ["*.w.test/admin/users Prefix w1", /login Prefix w1]}
  requests: [[ingress GET shop.w.test/admin/users, code 403], [ingress GET shop.w.test/login, backend v1]]

a protected prefix that loses a conflict closes a less specific path of its own namespace only:
  objects:
    - {Ingress: open, paths: [a.test/api ImplementationSpecific v1, b.test/api ImplementationSpecific v1]}
    - {Ingress: protected, paths: [a.test/api/ Prefix v1], annotations: &internal {allowlist-source-range: 10.0.0.0/8}}
    - {Ingress: web/guest, paths: [b.test/api/ Prefix w1], annotations: *internal}
  requests: [[ingress GET a.test/api/users, code 503], [ingress GET a.test/apis, backend v1], [ingress GET b.test/api/users, backend v1]]

a class can keep the Gateways of other namespaces off the ports of the nodes:
  objects:
    - GatewayClass: hosts
      annotations: {trireme.io/host-ports: "80", trireme.io/host-port-namespaces: "app, infra"}
      spec: {controllerName: trireme.io/gateway}
    - {Gateway: web/first, spec: &on-port-80 {gatewayClassName: hosts, listeners: [{name: http, port: 80, protocol: HTTP}]}}
    - {Gateway: second, spec: *on-port-80}
  status: ["Gateway first: Programmed=False | !front web/gateway-first | Gateway second: Programmed=True"]

connections and mirrors cannot lead back to the gateway:
  objects:
    - {Gateway: g, spec: {listeners: [{name: tcp, port: 80, protocol: TCP}]}}
    - {TCPRoute: loop, spec: {parentRefs: [{name: g}], rules: [{backendRefs: [{name: gateway-g, port: 80}]}]}}
    - HTTPRoute: copies
      spec:
        parentRefs: [{name: same}]
        rules: [{filters: [{type: RequestMirror, requestMirror: {backendRef: {name: gateway-same, port: 80}}}]}]
  status: ["loop g: ResolvedRefs=False RefNotPermitted | copies same: ResolvedRefs=False RefNotPermitted"]
