a class takes nothing before its first Ingress, and leaves others alone:
  objects:
    - {IngressClass: traefik, spec: {controller: traefik.io/ingress-controller}}
    - {Ingress: theirs, paths: [/ Prefix v1], annotations: {auth-url: x}, spec: {ingressClassName: traefik}}
    - {Ingress: older, paths: [/ Prefix v1], spec: {ingressClassName: null}}
  status: ["!front kube-system | !Ingress theirs | !Ingress older"]
  then:
    - objects: [{Ingress: ours, paths: [a.test/ Prefix v2], annotations: {kubernetes.io/ingress.class: trireme}, spec: {ingressClassName: null}}]
      status: ["front kube-system/ingress-trireme [80, 443] | Ingress ours: address 127.0.0.200 | !Ingress theirs"]
      requests: [[ingress GET a.test/, backend v2], [ingress GET b.test/, code 404]]

types of paths:
  objects: [{Ingress: i, paths: [/aaa/ Prefix v1, /aaa/bbb Prefix v2, /aaa Exact v3, /file ImplementationSpecific v3, /ü Prefix v2]}]
  requests:
    - [ingress GET /aaa, backend v3]
    - [ingress GET /aaa/, backend v1]
    - [ingress GET /aaa/bbb/ccc, backend v2]
    - [ingress GET /aaa/bbbxyz, backend v1]
    - [ingress GET /aaaccc, code 404]
    - [ingress GET /AAA, code 404]
    - [ingress GET /file.txt, backend v3]
    - [ingress GET /%c3%bc/x, backend v2]

hosts, wildcards and default backends:
  objects:
    - {Ingress: i, paths: [a.b.test/a Prefix v1, "*.b.test/ Prefix v2"]}
    - {Ingress: d, spec: {defaultBackend: {service: {name: v3, port: {name: http}}}}}
    - {Ingress: web/w, paths: [w.test/x Prefix missing], spec: {defaultBackend: {service: {name: w1, port: {number: 80}}}}}
  status: ["Ingress w: InvalidBackend The path \"/x\" of w.test returns 503: the Service web/missing does not exist"]
  requests:
    - [ingress GET A.b.test./a, backend v1]
    - [ingress GET c.b.test/a, backend v2]
    - [ingress GET d.c.b.test/, backend v3]
    - [ingress GET b.test/, backend v3]
    - [ingress GET w.test/, backend web/w1]
    - [ingress GET w.test/x, code 503]

the older Ingress keeps a path and a certificate:
  objects:
    - {Ingress: a, paths: [example.org/ Prefix v1], spec: {tls: [{hosts: [example.org], secretName: cert}]}}
    - {Ingress: web/b, paths: [example.org/ Prefix w1, example.org/b Prefix w1], spec: {tls: [{hosts: [example.org], secretName: cert}]}}
  status: ["Ingress b: Conflict The path \"/\" of example.org belongs to the Ingress infra/a | Ingress b: Conflict The host | !Ingress a: Conflict"]
  requests: [["ingress GET https://example.org/", certificate CN=example.org | backend v1], ["ingress GET h2://example.org/b", backend web/w1]]

TLS and its redirect:
  objects:
    - {Ingress: a, paths: [a.example.org/ Prefix v1], spec: {tls: [{hosts: ["*.example.org"], secretName: cert}]}}
    - {Ingress: b, paths: [b.example.org/ Prefix v1], annotations: {ssl-redirect: false}}
    - {Ingress: c, paths: [c.test/ Prefix v1], spec: {tls: [{hosts: [c.test], secretName: missing}]}}
    - {Ingress: any, paths: [/any Prefix v1], spec: {tls: [{hosts: [e.test], secretName: cert}]}}
    - {Ingress: d, paths: [d.test/ Prefix v1], annotations: {force-ssl-redirect: true}}
  status: ["Ingress c: InvalidCertificate TLS does not work: the Secret infra/missing does not exist"]
  requests:
    - [ingress GET a.example.org/x?y, "code 308 | location: https://a.example.org/x?y$"]
    - [ingress GET a.example.org/.well-known/acme-challenge/token, backend v1]
    - [ingress GET b.example.org/, backend v1]
    - ["ingress GET https://b.example.org/", backend v1]
    - ["ingress GET https://c.test/", certificate CN=Trireme Gateway Default Certificate | backend v1]
    - [ingress GET d.test/, code 308]
    - [ingress GET e.test/any, code 308]
    - [ingress GET f.test/any, backend v1]
  then:
    - objects: [{Secret: missing, certificate: [c.test]}]
      requests: [["ingress GET https://c.test/", certificate CN=c.test]]

expressions and rewrites:
  objects:
    - {Ingress: a, paths: ["/shop(/|$)(.*) ImplementationSpecific v1"], annotations: {rewrite-target: /$2, use-regex: true}}
    - {Ingress: b, paths: ["/files(.*) ImplementationSpecific v1"], annotations: {rewrite-target: /public/$1?from=files}}
    - {Ingress: c, paths: ["/n/[0-9]+ ImplementationSpecific v2", "/(x ImplementationSpecific v2"], annotations: {use-regex: true}}
    - {Ingress: d, paths: [/var Prefix v1], annotations: {rewrite-target: /$unknown}}
  status: ["Ingress c: InvalidPath | Ingress d: InvalidAnnotation"]
  requests:
    - [ingress GET /shop, $GET / HTTP]
    - [ingress GET /SHOP/a%20b%3F?c, $GET /a%20b%3F?c HTTP]
    - [ingress GET /shopping, code 404]
    - [ingress GET /filesx?a, $GET /public/x?from=files&a HTTP]
    - [ingress GET /files../secret, code 400]
    - [ingress GET /n/12/more, backend v2]
    - [ingress GET /var, code 503]

# kubernetes/ingress-nginx#5576
a rewrite keeps encoded text encoded:
  objects:
    - {Ingress: path, paths: ["/p(/|$)(.*) ImplementationSpecific v1", "/büro(/|$)(.*) ImplementationSpecific v1"], annotations: {rewrite-target: /$2}}
    - {Ingress: query, paths: ["/s/(.*) ImplementationSpecific v1"], annotations: {rewrite-target: "/s?role=user&q=$1"}}
    - {Ingress: dots, paths: ["/files(.*) ImplementationSpecific v1"], annotations: {rewrite-target: /public/$1}}
  requests:
    - [ingress GET /p/a%24b%3Bc%2F%2Fd//e$f, GET /a%24b%3Bc%2F%2Fd/e]
    - [ingress GET /b%C3%BCro/%C3%A4%2Fx, $GET /%C3%A4%2Fx HTTP]
    - [ingress GET /s/x%26role%3Dadmin, $GET /s?role=user&q=x%26role%3Dadmin HTTP]
    - [ingress GET /s/x&role=admin;a+b%2B, $GET /s?role=user&q=x%26role%3Dadmin%3Ba%2Bb%2B HTTP]
    - [ingress GET /files%2E%2e/secret, code 400]

a protected path that may be an expression leaves none of its requests to an open one:
  objects:
    - {Ingress: open, paths: [a.test/ Prefix v1, b.test/ Prefix v1, c.test/ Prefix v1]}
    - {Ingress: regex, paths: ["b.test/api/.* ImplementationSpecific v2"], annotations: {use-regex: true}}
    - {Ingress: variables, paths: ["a.test/admin(/|$)(.*) ImplementationSpecific v2"], annotations: {rewrite-target: /admin/$2$unknown}}
    - Ingress: protected
      paths: ["b.test/(admin|metrics) ImplementationSpecific v3", "c.test/(admin|metrics) ImplementationSpecific v3", c.test/a.txt Exact v3]
      annotations: {allowlist-source-range: 127.0.0.0/8}
    - {Ingress: limited, paths: [b.test/hook Exact v3], annotations: {limit-rps: 100}}
  status: ["Ingress protected: InvalidPath The path \"/(admin|metrics)\" of c.test looks like a regular expression | !of b.test | !a.txt"]
  requests:
    - [ingress GET a.test/admin/users, code 503]
    - [ingress GET b.test/Metrics, backend v3]
    - [ingress GET b.test/hooks, backend v1]
    - [ingress GET c.test/admin, code 503]
    - [ingress GET c.test/shop, backend v1]

# traefik/traefik#7559
a client's claims are dropped or overwritten:
  objects: [{Ingress: i, paths: [/ Prefix v1]}]
  requests:
    - ["ingress GET / | x_real_ip: forged | any.name: forged | proxy: forged | x-original-forwarded-for: forged | x-own: 1", "!forged | got x-own"]
    - ["ingress GET / | x-forwarded-scheme: forged | x-scheme: forged | x-forwarded-prefix: /forged", "!forged | x-forwarded-scheme: http$ | x-scheme: http$"]

protocols of backends:
  objects:
    - {Service: secure, certificate: [any.test]}
    - {Ingress: a, paths: [/https Prefix secure], annotations: {backend-protocol: HTTPS}}
    - {Ingress: b, paths: [/grpc Prefix v1], annotations: {backend-protocol: grpc}}
    - {Ingress: c, paths: [/grpcs Prefix secure], annotations: {backend-protocol: GRPCS}}
    - {Ingress: canary, paths: [/grpc Prefix v2], annotations: {canary: true, canary-by-header: x-new}}
    - {Ingress: d, paths: [/fcgi Prefix v1], annotations: {backend-protocol: FCGI}}
  requests:
    - [ingress GET /https, with TLS | HTTP/1.1]
    - [ingress GET /grpc, "GET http://any.test/grpc HTTP/2"]
    - [ingress GET /grpcs, "with TLS | GET https://any.test/grpcs HTTP/2"]
    - ["ingress GET /grpc | x-new: always", backend v2 | HTTP/2]
    - [ingress GET /fcgi, code 503]

sizes and time-outs:
  objects: [{Ingress: i, paths: [/ Prefix v1], annotations: {proxy-body-size: 2K, proxy-read-timeout: 1, proxy-send-timeout: 5s, proxy-connect-timeout: soon}}]
  status: ["proxy-connect-timeout is invalid: \"soon\" is not a number of seconds. It has no effect | !send-timeout"]
  requests: [["ingress POST / | body: 2048", got 2048 bytes], ["ingress POST / | body: 2049", code 413], [ingress GET /slow, code 504]]

ranges of sources:
  objects:
    - {Ingress: open, paths: [/ Prefix v1, /private/and/longer ImplementationSpecific v2, plain.test/ Prefix v1]}
    - {Ingress: a, paths: [/here Prefix v1], annotations: {whitelist-source-range: "10.0.0.1, 127.0.0.0/8"}}
    - {Ingress: b, paths: [/admin Prefix v1, "/private(x ImplementationSpecific v1"], annotations: {allowlist-source-range: 10.0.0.0/8, use-regex: true}}
    - {Ingress: c, paths: [/denied Prefix v1, plain.test/denied Prefix v1], annotations: {denylist-source-range: 127.0.0.0/8}}
    - {Ingress: d, paths: [/typo Prefix v1], annotations: {whitelist-source-range: 127.0.0.0/88}}
  requests:
    - [ingress GET /here, backend v1]
    - ["ingress GET /admin | x-forwarded-for: 10.0.0.1", code 403]
    - [ingress GET a.test//%61dmin, code 403]
    - [ingress GET /x/%2e%2e/admin, code 403]
    - [ingress GET /private, code 503]
    - [ingress GET /PRIVATE/x, code 503]
    - [ingress GET /private/and/longer, backend v2]
    - [ingress GET /denied;a/b, code 403]
    - [ingress GET plain.test/denied;a/b, code 400]
    - [ingress GET plain.test/denied%5cb, code 400]
    - [ingress GET /any;a/b, backend v1]
    - [ingress GET /denied, code 403]
    - [ingress GET /typo, code 503]

other annotations warn, and close the route if they restrict access:
  objects:
    - {Ingress: a, paths: [/a Prefix v1], annotations: {proxy-buffering: "on", enable-modsecurity: false, cert-manager.io/issuer: x}}
    - {Ingress: b, paths: [/b Prefix v1], annotations: {auth-snippet: "deny all;"}}
    - {Ingress: c, paths: [/c Prefix v1], annotations: {configuration-snippet: "deny all;"}}
    - {Ingress: d, paths: [/d Prefix v1], annotations: {traefik.ingress.kubernetes.io/router.middlewares: login}}
    - {Ingress: f, paths: [/f Prefix v1], annotations: {nginx.com/jwt-key: key}}
    - {Ingress: e, paths: [/e Prefix v1], annotations: {auth-type: digest, auth-secret: cert}}
  status: ["Ingress a: UnsupportedAnnotation | proxy-buffering is not used | !cert-manager | auth-snippet. The routes of this Ingress return 503"]
  requests: [[ingress GET /a, backend v1], [ingress GET /b, code 503], [ingress GET /c, code 503], [ingress GET /d, code 503], [ingress GET /e, code 503], [ingress GET /f, code 503]]

passwords:
  objects:
    - {Secret: file, texts: {auth: "\uFEFF# users\r\nann:{PLAIN}secret\r\n"}}
    - {Secret: map, texts: {ann: "{SHA}5en6G6MezRroT3XKqkdPOmY/BfQ=\n"}}
    - {Secret: web/file, texts: {auth: "ann:{PLAIN}secret"}}
    - {Ingress: a, paths: [/file Prefix v1], annotations: {auth-type: basic, auth-secret: file, auth-realm: Staff only, enable-cors: true}}
    - {Ingress: b, paths: [/map Prefix v1], annotations: {auth-type: basic, auth-secret: infra/map, auth-secret-type: auth-map}}
    - {Ingress: c, paths: [/foreign Prefix v1], annotations: {auth-type: basic, auth-secret: web/file}}
    - {Ingress: d, paths: [/missing Prefix v1], annotations: {auth-type: basic, auth-secret: missing}}
    - {Ingress: e, paths: [/realm Prefix v1], annotations: {auth-type: basic, auth-secret: file, auth-realm: "a\r\nset-cookie: b"}}
  requests:
    - [ingress GET /file, "code 401 | www-authenticate: Basic realm=\"Staff only\""]
    - ["ingress GET /file | authorization: Basic YW5uOnNlY3JldA==", backend v1 | !authorization]
    - ["ingress GET /file | authorization: Basic YW5uOndyb25n", code 401]
    - ["ingress OPTIONS /file | origin: https://a.test | access-control-request-method: GET", "code 204 | allow-origin: * | !credentials"]
    - ["ingress GET /map | authorization: basic YW5uOnNlY3JldA==", backend v1]
    - ["ingress GET /foreign | authorization: Basic YW5uOnNlY3JldA==", code 503]
    - [ingress GET /missing, code 503]
    - [ingress GET /realm, code 503 | !set-cookie]

CORS:
  objects:
    - {Ingress: a, paths: [/a Prefix v1], annotations: {enable-cors: true, cors-allow-origin: "https://a.test, https://*.b.test", cors-allow-methods: "GET, PUT"}}
    - {Ingress: b, paths: [/typo Prefix v1], annotations: {enable-cors: true, cors-allow-origin: a.test}}
  requests:
    - ["ingress OPTIONS /a | origin: https://x.b.test | access-control-request-method: PUT", "origin: https://x.b.test | methods: GET, PUT | credentials: true"]
    - ["ingress GET /a | origin: https://c.test", backend v1 | !access-control]
    - ["ingress GET /typo | origin: https://c.test", backend v1 | !access-control]

canaries:
  objects:
    - {Ingress: canary, paths: [a.test/ Prefix v2], annotations: {canary: true, canary-weight: 20, canary-by-header: X-Canary, canary-by-cookie: beta}}
    - {Ingress: main, paths: [a.test/ Prefix v1, b.test/ Prefix v1, c.test/ Prefix v1]}
    - {Ingress: value, paths: [b.test/ Prefix v2], annotations: {canary: true, canary-by-header: x-team, canary-by-header-pattern: ^qa}}
    - {Ingress: web/foreign, paths: [c.test/ Prefix w1], annotations: {canary: true, canary-weight: 100}}
  status: ["Ingress foreign: Conflict | !Ingress canary: Conflict"]
  requests:
    - [ingress GET a.test/, $8 times backend v1 | $2 times backend v2, 10]
    - ["ingress GET a.test/ | x-canary: always", $10 times backend v2, 10]
    - ["ingress GET a.test/ | x-canary: never | cookie: beta=always", $10 times backend v1, 10]
    - ["ingress GET a.test/ | cookie: a=b; beta=always", $10 times backend v2, 10]
    - ["ingress GET b.test/ | x-team: qa-1", backend v2]
    - [ingress GET b.test/, $10 times backend v1, 10]
    - [ingress GET c.test/, backend v1]

rate limits:
  objects:
    - {Ingress: a, paths: [/a Prefix v1], annotations: {limit-rpm: 1, limit-burst-multiplier: 3}}
    - {Ingress: b, paths: [/b Prefix v1], annotations: {limit-rpm: 1, limit-whitelist: 127.0.0.0/8}}
    - {Ingress: c, paths: [/c Prefix v1], annotations: {limit-connections: 1}}
  requests: [[ingress GET /a, $4 times code 200 | $6 times code 503, 10], [ingress GET /b, $10 times code 200, 10], [ingress GET /c, $10 times code 200, 10]]
  then:
    - objects: [{Ingress: d, paths: [/d Prefix v1]}]
      requests: [[ingress GET /a, code 503]]

a Service of the type ExternalName leads nowhere:
  objects: [{Service: alias, spec: {type: ExternalName, externalName: w1.web.svc, ports: [{port: 80}]}}, {Ingress: i, paths: [/ Prefix alias]}]
  status: ["Ingress i: InvalidBackend"]
  requests: [[ingress GET /, code 503]]
