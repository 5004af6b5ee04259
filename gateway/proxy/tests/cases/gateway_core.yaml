# What the 37 core tests of the profile GATEWAY-HTTP demand, under their names. The objects are our own.

GatewayClassObservedGenerationBump:
  objects: [{GatewayClass: second, spec: {controllerName: trireme.io/gateway}}, {GatewayClass: foreign, spec: {controllerName: a.b/c}}]
  status: ["GatewayClass second: Accepted=True Accepted  (generation 1) | !GatewayClass foreign"]
  then:
    - objects: [{GatewayClass: second, spec: {controllerName: trireme.io/gateway, description: new}}]
      status: ["GatewayClass second: Accepted=True Accepted  (generation 2)"]

GatewayObservedGenerationBump:
  objects: [{Gateway: same, spec: {listeners: [{name: http, port: 80, protocol: HTTP}, {name: new, port: 80, protocol: HTTP, hostname: a.test}]}}]
  status: ["Gateway same: Programmed=True Programmed  (generation 2)", "Gateway same new: Accepted=True Accepted  (generation 2)"]

GatewayListenerUnsupportedProtocol:
  objects:
    - {Gateway: none, spec: {listeners: [&invalid {name: invalid, port: 81, protocol: example.com/other}]}}
    - {Gateway: some, spec: {listeners: [*invalid, {name: http, port: 80, protocol: HTTP}]}}
  status:
    - "Gateway none: Accepted=False ListenersNotValid | Gateway none invalid: Accepted=False UnsupportedProtocol | !front infra/gateway-none"
    - "Gateway some: Accepted=True ListenersNotValid | Gateway some http: Accepted=True | Gateway some invalid: 0 routes of []"

GatewayInvalidParametersRef:
  objects:
    - {Gateway: g, spec: {infrastructure: {parametersRef: {group: a.b, kind: C, name: d}}, listeners: [{name: http, port: 80, protocol: HTTP}]}}
  status: ["Gateway g: Accepted=False InvalidParameters | Gateway g: Programmed=False | !front infra/gateway-g"]

GatewayInvalidRouteKind:
  objects:
    - {Gateway: only, spec: {listeners: [{name: http, port: 80, protocol: HTTP, allowedRoutes: {kinds: [{kind: Other}]}}]}}
    - {Gateway: both, spec: {listeners: [{name: http, port: 80, protocol: HTTP, allowedRoutes: {kinds: [{kind: Other}, {kind: HTTPRoute}]}}]}}
  status:
    - "Gateway only http: ResolvedRefs=False InvalidRouteKinds | Gateway only http: 0 routes of []"
    - "Gateway both http: ResolvedRefs=False InvalidRouteKinds | Gateway both http: 0 routes of [HTTPRoute]"

GatewayInvalidTLSConfiguration:
  objects:
    - {Secret: garbage, texts: {tls.crt: hello, tls.key: world}}
    - Gateway: g
      spec:
        listeners:
          - {name: missing, port: 1, protocol: HTTPS, tls: {certificateRefs: [{name: missing}]}}
          - {name: group, port: 2, protocol: HTTPS, tls: {certificateRefs: [{group: a.b, name: cert}]}}
          - {name: kind, port: 3, protocol: HTTPS, tls: {certificateRefs: [{kind: Other, name: cert}]}}
          - {name: garbage, port: 4, protocol: HTTPS, tls: {certificateRefs: [{name: garbage}]}}
  status:
    - "g missing: ResolvedRefs=False InvalidCertificateRef | g group: ResolvedRefs=False InvalidCertificateRef"
    - "g kind: ResolvedRefs=False InvalidCertificateRef | g garbage: ResolvedRefs=False InvalidCertificateRef | g garbage: Programmed=False"
  requests: [["g GET https://example.org:4/", no connection]]

GatewayModifyListeners:
  objects:
    - {Gateway: g, spec: {listeners: [&https {name: https, port: 443, protocol: HTTPS, tls: {certificateRefs: [{name: cert}]}}]}}
    - {HTTPRoute: r, spec: {parentRefs: [{name: g}], rules: [&to-v1 {backendRefs: [{name: v1, port: 80}]}]}}
  requests: [[g GET /, no port], ["g GET https://example.org/", backend v1]]
  then:
    - objects: [{Gateway: g, spec: {listeners: [*https, &http {name: http, port: 80, protocol: HTTP}]}}]
      status: ["g https: 1 routes | g http: 1 routes | g http: Accepted=True | g http: ResolvedRefs=True"]
      requests: [[g GET /, backend v1]]
    - objects: [{Gateway: g, spec: {listeners: [*http]}}]
      status: ["!g https | g http: 1 routes"]
      requests: [["g GET https://example.org/", no port]]

GatewaySecretMissingReferenceGrant:
  objects:
    - &foreign-secret {Gateway: g, spec: {listeners: [{name: https, port: 443, protocol: HTTPS, tls: {certificateRefs: [{name: cert, namespace: web}]}}]}}
  status: &not-permitted ["g https: ResolvedRefs=False RefNotPermitted | g https: Programmed=False"]
  requests: [["g GET https://web.test/", no connection]]

GatewaySecretInvalidReferenceGrant:
  objects:
    - *foreign-secret
    - {ReferenceGrant: app/place, spec: {from: [&gateways {group: gateway.networking.k8s.io, kind: Gateway, namespace: infra}], to: [&secrets {group: "", kind: Secret}]}}
    - {ReferenceGrant: web/from-group, spec: {from: [{<<: *gateways, group: a.b}], to: [*secrets]}}
    - {ReferenceGrant: web/from-kind, spec: {from: [{<<: *gateways, kind: HTTPRoute}], to: [*secrets]}}
    - {ReferenceGrant: web/from-namespace, spec: {from: [{<<: *gateways, namespace: app}], to: [*secrets]}}
    - {ReferenceGrant: web/to, spec: {from: [*gateways], to: [{<<: *secrets, group: a.b}, {<<: *secrets, kind: Service}, {<<: *secrets, name: other}]}}
  status: *not-permitted

GatewaySecretReferenceGrantAllInNamespace:
  objects: [*foreign-secret, {ReferenceGrant: web/g, spec: {from: [*gateways], to: [*secrets]}}]
  status: &permitted ["g https: ResolvedRefs=True | g https: Programmed=True Programmed"]
  requests: [["g GET https://web.test/", certificate CN=web.test | code 404]]

GatewaySecretReferenceGrantSpecific:
  objects: [*foreign-secret, {ReferenceGrant: web/g, spec: {from: [*gateways], to: [{<<: *secrets, name: cert}]}}]
  status: *permitted

GatewayWithAttachedRoutes:
  objects:
    - {Gateway: g, spec: {listeners: [{<<: *http, hostname: a.test}, {<<: *https, tls: {certificateRefs: [{name: missing}]}}]}}
    - {HTTPRoute: one, spec: {parentRefs: [{name: g}], rules: [{backendRefs: [{name: missing, port: 80}]}]}}
    - {HTTPRoute: two, spec: {parentRefs: [{name: g, sectionName: http}], rules: [*to-v1]}}
    - {HTTPRoute: refused, spec: {parentRefs: [{name: g, sectionName: http}], hostnames: [b.test], rules: [*to-v1]}}
  status: ["g http: 2 routes | g https: 1 routes | g https: Programmed=False | HTTPRoute one g: ResolvedRefs=False"]

HTTPRouteCrossNamespace:
  objects:
    - {Gateway: g, spec: {listeners: [{<<: *http, allowedRoutes: {namespaces: {from: Selector, selector: {matchLabels: {role: backend}}}}}]}}
    - {HTTPRoute: other/o, spec: {parentRefs: [{name: g, namespace: infra}], rules: [*to-v1]}}
    - {HTTPRoute: web/r, spec: {parentRefs: [{name: g, namespace: infra}], rules: [{backendRefs: [{name: w1, port: 80}]}]}}
  status: ["HTTPRoute r g: Accepted=True | HTTPRoute o g: Accepted=False NotAllowedByListeners"]
  requests: [[g GET /, backend web/w1]]

HTTPRouteExactPathMatching:
  objects:
    - HTTPRoute: r
      spec:
        parentRefs: &same [{name: same}]
        rules: [{matches: [{path: {type: Exact, value: /one}}], <<: *to-v1}, {matches: [{path: {type: Exact, value: /two}}], <<: &to-v2 {backendRefs: [{name: v2, port: 80}]}}]
  requests:
    - [same GET /one, backend v1]
    - [same GET /two, backend v2]
    - [same GET /, code 404]
    - [same GET /one/more, code 404]
    - [same GET /two/, code 404]
    - [same GET /Two, code 404]

HTTPRouteHeaderMatching:
  objects:
    - HTTPRoute: r
      spec:
        parentRefs: *same
        rules:
          - {matches: [{headers: [{name: version, value: two}]}, {headers: [{name: colour, value: red}]}], <<: *to-v2}
          - {matches: [{headers: [{name: Version, value: two}, {name: colour, value: orange}]}], <<: *to-v1}
  requests:
    - ["same GET / | VERSION: two", backend v2]
    - ["same GET / | version: two | colour: orange", backend v1]
    - ["same GET / | colour: red", backend v2]
    - ["same GET / | colour: orange", code 404]
    - ["same GET / | version: Two", code 404]

HTTPRouteHostnameIntersection:
  objects:
    - {Gateway: g, spec: {listeners: [{<<: *http, name: exact, hostname: very.exact.test}, {<<: *http, name: wild, hostname: "*.wild.test"}]}}
    - {HTTPRoute: a, spec: {parentRefs: [{name: g}], hostnames: [no.match.test, "*.exact.test"], rules: [*to-v1]}}
    - {HTTPRoute: b, spec: {parentRefs: [{name: g}], hostnames: [wild.test, a.wild.test, a.b.wild.test], rules: [*to-v2]}}
    - {HTTPRoute: c, spec: {parentRefs: [{name: g}], hostnames: [wild.test], rules: [*to-v2]}}
  status: ["HTTPRoute c g: Accepted=False NoMatchingListenerHostname | g exact: 1 routes | g wild: 1 routes"]
  requests:
    - ["g GET very.exact.test/ | host: very.exact.test:1234", backend v1]
    - [g GET other.exact.test/, code 404]
    - [g GET no.match.test/, code 404]
    - [g GET a.b.wild.test/, backend v2]
    - [g GET b.wild.test/, code 404]
    - [g GET wild.test/, code 404]

HTTPRouteHTTPSListener:
  objects:
    - {Gateway: g, spec: {listeners: [*https, {<<: *https, name: second, hostname: second.example.org}]}}
    - {HTTPRoute: a, spec: {parentRefs: [{name: g}], hostnames: [example.org], rules: [*to-v1]}}
    - {HTTPRoute: b, spec: {parentRefs: [{name: g, sectionName: second}], rules: [*to-v2]}}
  requests:
    - ["g GET https://example.org/", "certificate CN=example.org | backend v1 | got x-forwarded-proto: https"]
    - ["g GET h2://second.example.org/", backend v2]
    - ["g GET https://unknown.example.org/", code 404]

HTTPRouteInvalidBackendRefUnknownKind:
  objects: [{HTTPRoute: r, spec: {parentRefs: *same, rules: [{backendRefs: [{group: a.b, kind: Other, name: v1, port: 80}]}]}}]
  status: ["r same: Accepted=True | r same: ResolvedRefs=False InvalidKind"]
  requests: &fails [[same GET /, code 500]]

HTTPRouteInvalidCrossNamespaceBackendRef:
  objects: [&to-web {HTTPRoute: r, spec: {parentRefs: *same, rules: [{backendRefs: [{name: w1, namespace: web, port: 80}]}]}}]
  status: &refused ["r same: Accepted=True | r same: ResolvedRefs=False RefNotPermitted"]
  requests: *fails

HTTPRouteInvalidCrossNamespaceParentRef:
  objects: [{HTTPRoute: web/r, spec: {parentRefs: [{name: same, namespace: infra}], rules: [{backendRefs: [{name: w1, port: 80}]}]}}]
  status: ["r same: Accepted=False NotAllowedByListeners | r same: ResolvedRefs=True | same http: 0 routes"]
  requests: [[same GET /, code 404]]

HTTPRouteInvalidNonExistentBackendRef:
  objects: [{HTTPRoute: r, spec: {parentRefs: *same, rules: [{backendRefs: [{name: missing, port: 80}]}]}}]
  status: ["r same: Accepted=True | r same: ResolvedRefs=False BackendNotFound"]
  requests: *fails

HTTPRouteInvalidParentRefNotMatchingSectionName:
  objects: [{HTTPRoute: r, spec: {parentRefs: [{name: same, sectionName: other}], rules: [*to-v1]}}]
  status: ["r same: Accepted=False NoMatchingParent | same http: 0 routes"]

HTTPRouteInvalidReferenceGrant:
  objects:
    - *to-web
    - {ReferenceGrant: app/place, spec: {from: [&routes {<<: *gateways, kind: HTTPRoute}], to: [&services {group: "", kind: Service}]}}
    - {ReferenceGrant: web/from, spec: {from: [*gateways, {<<: *routes, group: a.b}, {<<: *routes, namespace: app}], to: [*services]}}
    - {ReferenceGrant: web/to, spec: {from: [*routes], to: [*secrets, {<<: *services, group: a.b}, {<<: *services, name: other}]}}
  status: *refused
  requests: *fails

HTTPRouteListenerHostnameMatching:
  objects:
    - {Gateway: g, spec: {listeners: [{<<: *http, name: a, hostname: bar.test}, {<<: *http, name: b, hostname: foo.bar.test}, {<<: *http, name: c, hostname: "*.bar.test"}]}}
    - {HTTPRoute: a, spec: {parentRefs: [{name: g, sectionName: a}], rules: [*to-v1]}}
    - {HTTPRoute: b, spec: {parentRefs: [{name: g, sectionName: b}], rules: [*to-v2]}}
    - {HTTPRoute: c, spec: {parentRefs: [{name: g, sectionName: c}], rules: [&to-v3 {backendRefs: [{name: v3, port: 80}]}]}}
  requests:
    - [g GET bar.test/, backend v1]
    - [g GET foo.bar.test/, backend v2]
    - [g GET many.labels.bar.test/, backend v3]
    - [g GET foo.test/, code 404]

HTTPRouteMatchingAcrossRoutes:
  objects:
    - {HTTPRoute: a, spec: {parentRefs: *same, hostnames: [a.test, b.test], rules: [*to-v1]}}
    - {HTTPRoute: b, spec: {parentRefs: *same, hostnames: [a.test], rules: [&v2-rule {matches: [{path: {value: /v2}}, {headers: [{name: version, value: two}]}], <<: *to-v2}]}}
    - {HTTPRoute: younger, spec: {parentRefs: *same, hostnames: [a.test], rules: [*to-v3]}}
  requests:
    - [same GET a.test/, backend v1]
    - [same GET a.test/v2/more, backend v2]
    - ["same GET a.test/ | version: two", backend v2]
    - [same GET b.test/v2, backend v1]

HTTPRouteMatching:
  objects: [{HTTPRoute: r, spec: {parentRefs: *same, rules: [*to-v1, *v2-rule]}}]
  requests:
    - [same GET /, backend v1]
    - [same GET /v2, backend v2]
    - [same GET /v2/, backend v2]
    - ["same GET / | version: two", backend v2]
    - [same GET /v2more, backend v1]
    - [same GET /more/v2/, backend v1]

HTTPRouteMultipleGateways:
  objects:
    - {HTTPRoute: both, spec: {parentRefs: [{name: same}, {name: all}], rules: [{matches: [{path: {value: /shared}}], <<: *to-v1}]}}
    - {HTTPRoute: a, spec: {parentRefs: *same, rules: [*to-v2]}}
    - {HTTPRoute: b, spec: {parentRefs: [{name: all}], rules: [*to-v3]}}
  status: ["both same: Accepted=True | both all: Accepted=True"]
  requests: [[same GET /shared, backend v1], [all GET /shared, backend v1], [same GET /, backend v2], [all GET /, backend v3]]

HTTPRouteObservedGenerationBump:
  objects: [{HTTPRoute: r, spec: {parentRefs: *same, rules: [*to-v1]}}]
  status: ["r same: Accepted=True Accepted  (generation 1)"]
  then:
    - objects: [{HTTPRoute: r, spec: {parentRefs: *same, rules: [*to-v2]}}]
      status: ["r same: Accepted=True Accepted  (generation 2)"]
      requests: [[same GET /, backend v2]]

HTTPRouteNoBackendRefs:
  objects: [{HTTPRoute: r, spec: {parentRefs: *same, rules: [{}, {matches: [{path: {value: /empty}}], backendRefs: []}, *v2-rule]}}]
  status: ["r same: ResolvedRefs=True"]
  requests: [[same GET /, code 500], [same GET /empty, code 500], [same GET /v2, backend v2]]

HTTPRoutePartiallyInvalidViaInvalidReferenceGrant:
  objects:
    - {ReferenceGrant: app/g, spec: {from: [*routes], to: [{<<: *services, name: a1}]}}
    - HTTPRoute: r
      spec:
        parentRefs: *same
        rules: [{matches: [{path: {value: /v2}}], backendRefs: [{name: a2, namespace: app, port: 80}]}, {backendRefs: [{name: a1, namespace: app, port: 80}]}]
  status: *refused
  requests: [[same GET /v2, code 500], [same GET /, backend app/a1]]

HTTPRoutePathMatchOrder:
  objects:
    - HTTPRoute: r
      spec:
        parentRefs: *same
        rules:
          - {matches: [{path: {type: PathPrefix, value: /match/}}], <<: *to-v1}
          - {matches: [{path: {type: PathPrefix, value: /match/prefix/}}], <<: *to-v2}
          - {matches: [{path: {type: Exact, value: /match}}, {path: {type: Exact, value: /match/prefix/one}}], <<: *to-v3}
  requests:
    - [same GET /match, backend v3]
    - [same GET /match/any, backend v1]
    - [same GET /match/prefix/one, backend v3]
    - [same GET /match/prefix/one/any, backend v2]

HTTPRouteRedirectHostAndStatus:
  objects:
    - HTTPRoute: r
      spec:
        parentRefs: *same
        rules:
          - {matches: [{path: {value: /host}}], filters: [{type: RequestRedirect, requestRedirect: {hostname: example.org}}]}
          - {matches: [{path: {value: /code}}], filters: [{type: RequestRedirect, requestRedirect: {hostname: example.org, statusCode: 301}}]}
  requests:
    - [same GET /host?a=b, "code 302 | location: http://example.org/host?a=b$"]
    - [same GET /code, "code 301 | location: http://example.org/code$"]

HTTPRouteReferenceGrant:
  objects: [*to-web, {ReferenceGrant: web/g, spec: {from: [*routes], to: [*services]}}]
  requests: [[same GET /, backend web/w1]]
  then:
    - objects: [{ReferenceGrant: web/g, delete: true}]
      requests: *fails

HTTPRouteRequestHeaderModifier:
  objects:
    - HTTPRoute: r
      spec:
        parentRefs: *same
        rules:
          - <<: *to-v1
            filters: [{type: RequestHeaderModifier, requestHeaderModifier: {set: [{name: X-Set, value: new}], add: [{name: X-Add, value: new}], remove: [X-Remove]}}]
  requests:
    - [same GET /, "got x-set: new | got x-add: new"]
    - ["same GET / | x-set: old | X-ADD: old | x-remove: old | x-other: old", "!x-set: old | got x-add: old$got x-add: new | !x-remove | got x-other: old"]

HTTPRouteServiceTypes:
  objects:
    - {Service: headless, spec: {clusterIP: None, ports: [{name: first, port: 8080}]}}
    - {HTTPRoute: r, spec: {parentRefs: *same, rules: [{backendRefs: [{name: headless, port: 8080}]}]}}
  requests: [[same GET /, backend headless]]

HTTPRouteSimpleSameNamespace:
  objects: [{HTTPRoute: r, spec: {parentRefs: *same, rules: [*to-v1]}}]
  status: ["r same: Accepted=True | r same: ResolvedRefs=True | Gateway same: address 127.0.0.200 | Gateway same: Programmed=True"]
  requests: [[same GET /a?b=c, "code 200 | backend v1$GET /a?b=c HTTP/1.1 | got host: any.test"]]

HTTPRouteWeight:
  objects:
    - {HTTPRoute: r, spec: {parentRefs: *same, rules: [{backendRefs: [{name: v1, port: 80, weight: 70}, {name: v2, port: 80, weight: 30}, {name: v3, port: 80, weight: 0}]}]}}
  requests: [[same GET /, "$70 times backend v1 | $30 times backend v2 | !v3", 100]]
