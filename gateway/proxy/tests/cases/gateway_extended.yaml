methods, queries and expressions have their ranks:
  objects:
    - HTTPRoute: r
      spec:
        parentRefs: &same [{name: same}]
        rules:
          - {matches: [{queryParams: [{name: animal, value: big whale}]}], <<: &to-v1 {backendRefs: [{name: v1, port: 80}]}}
          - {matches: [{method: POST}], <<: &to-v2 {backendRefs: [{name: v2, port: 80}]}}
          - {matches: [{path: {type: RegularExpression, value: "/n/[0-9]+"}}], <<: &to-v3 {backendRefs: [{name: v3, port: 80}]}}
  requests:
    - [same GET /?animal=big+whale, backend v1]
    - [same GET /?animal=cat&animal=big+whale, code 404]
    - [same POST /?animal=big%20whale, backend v2]
    - [same POST /n/12, backend v3]
    - [same GET /n/12x, code 404]

a name without a matching rule falls to wildcards of its listener, but not to another listener:
  objects:
    - {Gateway: g, spec: {listeners: [&http {name: http, port: 80, protocol: HTTP}, {<<: *http, name: own, hostname: own.a.test}]}}
    - {HTTPRoute: a, spec: {parentRefs: [{name: g, sectionName: http}], hostnames: ["*.test"], rules: [*to-v1]}}
    - {HTTPRoute: b, spec: {parentRefs: [{name: g}], hostnames: ["*.a.test"], rules: [{matches: [{path: {value: /b}}], <<: *to-v2}]}}
  requests: [[g GET x.a.test/b, backend v2], [g GET x.a.test/c, backend v1], [g GET own.a.test/b, backend v2], [g GET own.a.test/c, code 404]]

redirects:
  objects:
    - {Gateway: g, spec: {listeners: [{<<: *http, port: 8080}]}}
    - HTTPRoute: r
      spec:
        parentRefs: [{name: g, port: 8080}]
        rules:
          - {matches: [{path: {value: /scheme}}], filters: [{type: RequestRedirect, requestRedirect: {scheme: https, statusCode: 308}}]}
          - {matches: [{path: {value: /port}}], filters: [{type: RequestRedirect, requestRedirect: {port: 80}}]}
          - {matches: [{path: {value: /old}}], filters: [{type: RequestRedirect, requestRedirect: {path: {type: ReplacePrefixMatch, replacePrefixMatch: /new}}}]}
  requests:
    - ["g GET a.test:8080/scheme", "code 308 | location: https://a.test/scheme$"]
    - ["g GET a.test:8080/port", "location: http://a.test/port$"]
    - ["g GET a.test:8080/old/x?y", "location: http://a.test:8080/new/x?y$"]

rewrites:
  objects:
    - HTTPRoute: r
      spec:
        parentRefs: *same
        rules:
          - {matches: [{path: {value: /strip}}], filters: [{type: URLRewrite, urlRewrite: {path: {type: ReplacePrefixMatch, replacePrefixMatch: /}}}], <<: *to-v1}
          - {matches: [{path: {value: /full}}], filters: [{type: URLRewrite, urlRewrite: {hostname: b.test, path: {type: ReplaceFullPath, replaceFullPath: /one}}}], <<: *to-v1}
  requests:
    - [same GET /strip, $GET / HTTP]
    - [same GET /strip/a%2Fb?c, $GET /a%2Fb?c HTTP]
    - [same GET /strip/../strip/x, $GET /x HTTP]
    - [same GET /full/x, "$GET /one HTTP | got host: b.test | !got host: any.test | got x-forwarded-host: any.test"]

headers of responses, and filters of one backend:
  objects:
    - HTTPRoute: r
      spec:
        parentRefs: *same
        rules:
          - filters: [{type: ResponseHeaderModifier, responseHeaderModifier: {set: [{name: x-set, value: a}], remove: [x-from-backend]}}]
            backendRefs: [{name: v1, port: 80, filters: [{type: RequestHeaderModifier, requestHeaderModifier: {set: [{name: x-for, value: v1}]}}]}]
  requests: [["same GET / | connection: x-for, x-hop | x-hop: 1", "$x-set: a | !x-from-backend | got x-for: v1 | !x-hop"]]

a client cannot choose what backends learn about it:
  objects: [&plain {HTTPRoute: r, spec: {parentRefs: *same, rules: [*to-v1]}}]
  requests:
    - ["same GET / | x-forwarded-for: 10.0.0.1 | forwarded: for=10.0.0.1 | x-forwarded-proto: https", "!10.0.0.1 | got x-real-ip: 127. | proto: http$"]
    - ["same GET / | x_real_ip: forged | x.forwarded.for: forged | trace_id: 1", "!forged | got trace_id: 1"]
    - ["same GET h2c://a.test/ | cookie: a=1 | cookie: b=2", "HTTP/1.1 | got cookie: a=1; b=2 | got host: a.test"]
    - ["same GET / | connection: upgrade | upgrade: h2c", "code 200 | !upgrade"]

time-outs:
  objects:
    - HTTPRoute: r
      spec:
        parentRefs: *same
        rules:
          - {matches: [{path: {value: /request}}], timeouts: {request: 100ms}, <<: *to-v1}
          - {matches: [{path: {value: /backend}}], timeouts: {request: 0s, backendRequest: 100ms}, <<: *to-v1}
  requests: [[same GET /request/slow, code 504], ["same POST /backend/slow | body: 10", code 504]]

CORS:
  objects:
    - HTTPRoute: r
      spec:
        parentRefs: *same
        rules: [{<<: *to-v1, filters: [{type: CORS, cors: {allowOrigins: ["https://*.a.test"], allowMethods: ["*"], allowCredentials: true, exposeHeaders: [x-a]}}]}]
  requests:
    - ["same OPTIONS / | origin: https://b.a.test | access-control-request-method: PUT", "code 204 | allow-origin: https://b.a.test | allow-methods: PUT | max-age: 5"]
    - ["same GET / | origin: https://b.a.test:443", "backend v1 | allow-credentials: true | expose-headers: x-a | vary: Origin"]
    - ["same GET / | origin: https://b.a.test.evil.test", "!access-control"]
    - ["same GET / | origin: http://b.a.test", "!access-control"]

a mistake spoils only its rule, and a filter that the gateway lacks closes it:
  objects:
    - HTTPRoute: r
      spec:
        parentRefs: *same
        rules:
          - &bad {matches: [{path: {type: RegularExpression, value: "/a)|(b"}}], <<: *to-v2}
          - {matches: [{path: {value: /line}}], filters: [{type: RequestHeaderModifier, requestHeaderModifier: {set: [{name: a, value: "b\r\nc: d"}]}}], <<: *to-v2}
          - {matches: [{path: {value: /length}}], filters: [{type: RequestHeaderModifier, requestHeaderModifier: {set: [{name: Content-Length, value: "0"}]}}], <<: *to-v2}
          - {matches: [{path: {value: /admin}}], filters: [{type: ExtensionRef, extensionRef: {kind: Login}}], <<: *to-v2}
          - *to-v1
    - {HTTPRoute: only, spec: {parentRefs: *same, rules: [*bad]}}
  status:
    - "r same: Accepted=True | r same: PartiallyInvalid=True UnsupportedValue Dropped Rule 0 | Dropped Rule 1 | Dropped Rule 2"
    - "r same: ResolvedRefs=False InvalidKind | only same: Accepted=False UnsupportedValue | same http: 1 routes"
  requests: [[same GET /line, backend v1], [same GET /admin, code 500], [same GET /x/../%61dmin, code 500], [same GET /x/..%2fadmin, code 400]]

listeners that conflict:
  objects:
    - Gateway: g
      spec:
        listeners:
          - *http
          - {name: tcp, port: 80, protocol: TCP}
          - &https {name: https, port: 443, protocol: HTTPS, tls: {certificateRefs: [{name: cert}]}}
          - {name: tls, port: 443, protocol: TLS, tls: {mode: Passthrough}}
          - {<<: *http, name: good, port: 81}
  status: ["g http: Conflicted=True ProtocolConflict | g tls: Conflicted=True HostnameConflict | g good: Conflicted=False | front infra/gateway-g [81]"]

a request for another listener than that of its handshake:
  objects:
    - {Secret: second, certificate: [second.test]}
    - {Gateway: g, spec: {listeners: [{<<: *https, tls: {certificateRefs: [{name: cert}, {name: second}]}}, {<<: *https, name: b, hostname: b.example.org}]}}
    - {HTTPRoute: r, spec: {parentRefs: [{name: g}], rules: [*to-v1]}}
  status: ["g b: OverlappingTLSConfig=True"]
  requests:
    - ["g GET https://a.example.org/ | host: b.example.org", code 421]
    - ["g GET https://a.example.org/ | host: c.example.org", backend v1]
    - ["g GET https://second.test/", certificate CN=second.test]

what a Gateway cannot have:
  objects:
    - {Gateway: named, spec: {addresses: [{type: Hostname, value: a.test}], listeners: [*http]}}
    - {Gateway: fixed, spec: {addresses: [{value: 192.0.2.9}], listeners: [*http]}}
    - {Service: gateway-taken}
    - {Gateway: taken, spec: {listeners: [*http]}}
  status:
    - "named: Accepted=False UnsupportedAddress"
    - "fixed: Programmed=False AddressNotUsable | taken: Programmed=False NoResources | !front infra/gateway-taken"

host ports belong to one front, and only those that the class allows:
  objects:
    - {GatewayClass: hosts, annotations: {trireme.io/host-ports: "80, 443"}, spec: {controllerName: trireme.io/gateway}}
    - {Gateway: a, spec: {gatewayClassName: hosts, listeners: [*http, {name: ssh, port: 22, protocol: TCP}]}}
    - {Gateway: b, spec: {gatewayClassName: hosts, listeners: [*http]}}
  status: ["Gateway a: address 192.0.2.7 | a ssh: Accepted=False PortUnavailable | b http: Accepted=False PortUnavailable"]
  then:
    - objects: [{Gateway: a, delete: true}]
      status: ["b http: Accepted=True | Gateway b: Programmed=True"]

gRPC:
  objects:
    - GRPCRoute: r
      spec:
        parentRefs: *same
        rules:
          - {matches: [{method: {service: a.Shop}}], <<: *to-v1}
          - {matches: [{method: {service: a.Shop, method: Buy}}, {method: {method: Ping}}], <<: *to-v2}
          - {matches: [{headers: [{name: broken, value: "1"}]}], backendRefs: [{name: missing, port: 80}]}
  requests:
    - ["same POST h2c://a.test/a.Shop/List | te: trailers | body: 5", "backend v1 | /a.Shop/List HTTP/2 | got 5 bytes | grpc-status: 0"]
    - ["same POST h2c://a.test/a.Shop/Buy", backend v2]
    - ["same POST h2c://a.test/a.Shop/Ping", backend v1]
    - ["same POST h2c://a.test/b.Other/Ping", backend v2]
    - ["same POST h2c://a.test/b.Other/List", code 404]
    - ["same POST h2c://a.test/b.Other/List | broken: 1", code 503]

TLS is passed on or ended by its name, and TCP goes to the oldest route:
  objects:
    - {Service: secure, certificate: [backend.test]}
    - Gateway: g
      spec:
        listeners:
          - {name: through, port: 443, protocol: TLS, hostname: "*.test", tls: {mode: Passthrough}}
          - {name: ended, port: 443, protocol: TLS, hostname: example.org, tls: {mode: Terminate, certificateRefs: [{name: cert}]}}
          - {name: tcp, port: 5432, protocol: TCP}
    - {TLSRoute: a, spec: {parentRefs: [{name: g}], hostnames: [a.test], rules: [{backendRefs: [{name: secure, port: 80}]}]}}
    - {TLSRoute: b, spec: {parentRefs: [{name: g}], hostnames: [example.org], rules: [*to-v1]}}
    - {TCPRoute: older, spec: {parentRefs: [{name: g}], rules: [*to-v2]}}
    - {TCPRoute: newer, spec: {parentRefs: [{name: g}, {name: same}], rules: [*to-v3]}}
  status: ["g tcp: 2 routes of [TCPRoute] | g through: 1 routes of [TLSRoute] | newer same: Accepted=False NotAllowedByListeners"]
  requests:
    - ["g GET https://a.test/", certificate CN=backend.test | with TLS for a.test | !x-forwarded]
    - ["g GET https://b.test/", no connection]
    - ["g GET https://example.org/", certificate CN=example.org | backend v1$ | !x-forwarded]
    - ["g GET a.test:5432/", backend v2]

TLS to backends:
  objects:
    - {Service: secure, certificate: [backend.test, "spiffe://a/b"]}
    - {Service: stranger, certificate: [backend.test]}
    - {HTTPRoute: r, spec: {parentRefs: *same, rules: [{backendRefs: [{name: secure, port: 80}]}]}}
    - {BackendTLSPolicy: p, spec: {targetRefs: &secure [{group: "", kind: Service, name: secure}], validation: &valid {hostname: backend.test, caCertificateRefs: [{name: secure}]}}}
    - {BackendTLSPolicy: newer, spec: {targetRefs: *secure, validation: {<<: *valid, hostname: other.test}}}
  status: ["p same: Accepted=True | p same: ResolvedRefs=True | newer same: Accepted=False Conflicted"]
  requests: [[same GET /, backend secure with TLS for backend.test]]
  then:
    - objects: [{BackendTLSPolicy: p, spec: {targetRefs: *secure, validation: {<<: *valid, hostname: other.test}}}]
      requests: &refused [[same GET /, code 502]]
    - objects: [{BackendTLSPolicy: p, spec: {targetRefs: *secure, validation: {<<: *valid, hostname: other.test, subjectAltNames: &uri [{type: URI, uri: "spiffe://a/b"}]}}}]
      requests: [[same GET /, with TLS for other.test]]
    - objects: [{BackendTLSPolicy: p, spec: {targetRefs: *secure, validation: {<<: *valid, subjectAltNames: [{type: Hostname, hostname: c.test}]}}}]
      requests: *refused
    - objects: [{BackendTLSPolicy: p, spec: {targetRefs: *secure, validation: {<<: *valid, caCertificateRefs: [{name: stranger}], subjectAltNames: *uri}}}]
      requests: *refused
    - objects: [{BackendTLSPolicy: p, spec: {targetRefs: *secure, validation: {<<: *valid, caCertificateRefs: [{name: missing}]}}}]
      status: ["p same: Accepted=False NoValidCACertificate | p same: ResolvedRefs=False InvalidCACertificateRef"]
      requests: [[same GET /, code 500]]

a dropped rule with a filter for access stays closed:
  objects:
    - HTTPRoute: r
      spec:
        parentRefs: *same
        rules:
          - *to-v1
          - {matches: [{path: {value: /admin}}], filters: &login [{type: ExternalAuth}], retry: {attempts: 20}, <<: *to-v1}
          - {matches: [{path: {type: RegularExpression, value: "/private(?!x).*"}}], filters: *login, <<: *to-v1}
  status: ["r same: PartiallyInvalid=True"]
  requests: [[same GET /admin/users, code 500], [same GET /private, code 500], [same GET /shop, backend v1]]

a match on the host works in both versions of HTTP:
  objects: [{HTTPRoute: r, spec: {parentRefs: *same, rules: [{matches: [{headers: [{name: Host, value: a.test}]}], <<: *to-v1}]}}]
  requests: [[same GET a.test/, backend v1], ["same GET h2c://a.test/", backend v1], ["same GET h2c://b.test/", code 404]]

a protocol with TLS needs a policy:
  objects:
    - {Service: secure, certificate: [backend.test], spec: {ports: [{name: http, port: 80, appProtocol: kubernetes.io/wss}]}}
    - {HTTPRoute: r, spec: {parentRefs: *same, rules: [{backendRefs: [{name: secure, port: 80}]}]}}
  status: ["r same: ResolvedRefs=False UnsupportedProtocol"]
  requests: [[same GET /, code 500]]
  then:
    - objects: [{BackendTLSPolicy: p, spec: {targetRefs: *secure, validation: *valid}}]
      requests: [[same GET /, with TLS for backend.test$]]
    - objects: [{Gateway: same, spec: {tls: {backend: {clientCertificateRef: {name: cert}}}, listeners: [*http]}}]
      requests: [[same GET /, with TLS for backend.test from CN=example.org]]
    - objects: [{Gateway: same, spec: {tls: {backend: {clientCertificateRef: {name: missing}}}, listeners: [*http]}}]
      status: ["Gateway same: ResolvedRefs=False InvalidClientCertificateRef"]
    - objects: [{Gateway: same, spec: {tls: {backend: {clientCertificateRef: {name: cert, namespace: web}}}, listeners: [*http]}}]
      status: ["Gateway same: ResolvedRefs=False RefNotPermitted"]

client certificates:
  objects:
    - {Secret: ca, certificate: [ca], authority: true}
    - {Secret: ann, certificate: [ann], issuer: ca}
    - Gateway: g
      spec:
        tls:
          frontend:
            default: {validation: {caCertificateRefs: &ca [{kind: Secret, name: ca}]}}
            perPort:
              - {port: 444, tls: {validation: {caCertificateRefs: *ca, mode: AllowInsecureFallback}}}
              - {port: 445, tls: {}}
              - {port: 446, tls: {validation: {caCertificateRefs: [{name: missing}]}}}
              - {port: 447, tls: {validation: {caCertificateRefs: [{kind: Service, name: v1}]}}}
              - {port: 448, tls: {validation: {caCertificateRefs: [{kind: Secret, name: cert, namespace: web}]}}}
        listeners:
          - *http
          - *https
          - {<<: *https, name: lax, port: 444}
          - {<<: *https, name: open, port: 445}
          - {<<: *https, name: missing, port: 446}
          - {<<: *https, name: kind, port: 447}
          - {<<: *https, name: foreign, port: 448}
    - {HTTPRoute: r, spec: {parentRefs: [{name: g}], rules: [*to-v1]}}
  status:
    - "g missing: ResolvedRefs=False InvalidCACertificateRef | g missing: Accepted=False NoValidCACertificate"
    - "g kind: ResolvedRefs=False InvalidCACertificateKind | g foreign: ResolvedRefs=False RefNotPermitted"
    - "Gateway g: InsecureFrontendValidationMode=True ConfigurationChanged | g http: Accepted=True"
  requests:
    - ["g GET https://example.org/ | certificate: ann", "backend v1 | got ssl-client-subject-dn: CN=ann"]
    - ["g GET https://example.org/", no connection]
    - ["g GET https://example.org/ | certificate: cert", no connection]
    - ["g GET https://example.org:444/ | certificate: cert", "got ssl-client-verify: FAILED"]
    - ["g GET https://example.org:444/ | ssl_client_verify: SUCCESS", "got ssl-client-verify: NONE | !SUCCESS"]
    - ["g GET https://example.org:445/", backend v1]
    - ["g GET https://example.org:446/ | certificate: ann", no port]
    - [g GET /, backend v1]

external authentication over HTTP:
  objects:
    - {Service: auth}
    - {Service: down, endpoints: 0}
    - HTTPRoute: r
      spec:
        parentRefs: *same
        rules:
          - <<: *to-v1
            filters:
              - type: ExternalAuth
                externalAuth:
                  protocol: HTTP
                  backendRef: {name: auth, port: 80}
                  http: {path: /check, allowedHeaders: [X-Auth-Code, x-auth-set], allowedResponseHeaders: [X-User]}
                  forwardBody: {maxSize: 10}
          - {matches: [{path: {value: /down}}], filters: [{type: ExternalAuth, externalAuth: {protocol: HTTP, backendRef: {name: down, port: 80}}}], <<: *to-v1}
          - {matches: [{path: {value: /foreign}}], filters: [{type: ExternalAuth, externalAuth: {protocol: HTTP, backendRef: {name: a1, namespace: app, port: 80}}}], <<: *to-v1}
          - {matches: [{path: {value: /no-grpc}}], filters: [{type: ExternalAuth, externalAuth: {protocol: GRPC, backendRef: {name: auth, port: 80}}}], <<: *to-v1}
  status: ["r same: ResolvedRefs=False RefNotPermitted"]
  requests:
    - ["same GET /a?b | authorization: token | cookie: c", "backend v1 | auth saw GET /check/a?b | auth saw authorization: token | !auth saw cookie"]
    - ["same GET / | x-auth-set: x-user=ann | x-auth-set: x-other=1", "got x-user: ann | !got x-other"]
    - ["same GET / | x-user: forged | x_user: forged", "backend v1 | !forged"]
    - ["same POST / | body: 10", "auth saw 10 bytes | got 10 bytes"]
    - ["same POST / | chunks: 11", "code 413 | !auth saw"]
    - ["same GET / | x-auth-code: 302 | x-auth-set: location=/login", "code 302 | $location: /login | !backend v1"]
    - ["same GET / | x-auth-code: 202", "code 403 | !backend v1"]
    - ["same GET / | x-auth-code: 503", code 500]
    - [same GET /down, code 500]
    - [same GET /foreign, code 500]
    - [same GET /no-grpc, code 500]

sessions and retries:
  objects:
    - {Service: mirror, endpoints: 1}
    - HTTPRoute: r
      spec:
        parentRefs: *same
        rules:
          - {sessionPersistence: {sessionName: s, absoluteTimeout: 1h, cookieConfig: {lifetimeType: Permanent}}, <<: *to-v1}
          - {matches: [{path: {value: /header}}], sessionPersistence: {type: Header}, <<: *to-v2}
          - {matches: [{path: {value: /retry}}], retry: {attempts: 1, codes: [503], backoff: 1ms}, backendRefs: [{name: mirror, port: 80}]}
  status: ["r same: PartiallyInvalid=True UnsupportedValue Dropped Rule 1"]
  requests:
    - [same GET /, "set-cookie: s= | ; Path=/; HttpOnly; Max-Age=3600$"]
    - ["same POST /retry | body: 7 | x-mirror-code: 503", "code 503 | mirror saw 7 bytes$mirror saw POST /retry"]
    - ["same GET /retry | x-mirror-code: 500", "code 500 | !saw 0 bytes$mirror saw GET"]

a class says which proxies are trusted:
  objects:
    - {ConfigMap: proxies, data: {use-forwarded-headers: true}}
    - {GatewayClass: trireme, spec: {controllerName: trireme.io/gateway, parametersRef: {group: "", kind: ConfigMap, namespace: infra, name: proxies}}}
    - *plain
  requests: [["same GET / | x-forwarded-for: 192.0.2.1", "got x-real-ip: 192.0.2.1"]]
  then:
    - objects: [{ConfigMap: proxies, data: {hsts: true}}]
      status: ["GatewayClass trireme: Accepted=False InvalidParameters"]
