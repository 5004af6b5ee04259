# What ingress-nginx 1.15 sends to backends, and what it does with their responses.

# the template's location
the headers of a request:
  objects:
    - {Ingress: i, paths: [/ Prefix v1]}
    - {Ingress: vhost, paths: [/vhost Prefix v1], annotations: {upstream-vhost: "inner.test:8080"}}
    - {Ingress: variable, paths: [/variable Prefix v1], annotations: {upstream-vhost: $host.inner}}
    - {Ingress: grpc, paths: [/grpc Prefix v1], annotations: {upstream-vhost: inner.test, backend-protocol: GRPC}}
    - {Ingress: close, paths: [/close Prefix v1], annotations: {connection-proxy-header: close}}
    - {Ingress: old, paths: [/old Prefix v1], annotations: {proxy-http-version: "1.0"}}
  requests:
    - [ingress GET a.test/, "got x-real-ip: 127. | got x-forwarded-for: 127. | got x-forwarded-host: a.test | got x-forwarded-port: 80$"]
    - [ingress GET /, "got x-forwarded-proto: http$ | got x-scheme: http$ | got x-request-id: | !x-original"]
    - ["ingress GET / | x-request-id: mine", "got x-request-id: mine$"]
    - ["ingress GET / | x-forwarded-for: 192.0.2.1", "got x-original-forwarded-for: 192.0.2.1 | !got x-forwarded-for: 192"]
    - ["ingress GET / | x-forwarded-host: other.test", "got x-original-forwarded-host: other.test | got x-forwarded-host: any.test"]
    - ["ingress GET / | x-forwarded-proto: https | x-forwarded-port: 443", "got x-forwarded-proto: http$ | got x-forwarded-port: 80$"]
    - ["ingress GET / | x-v1-set: server=Apache/2.2", "backend v1 | !$server:"]
    - [ingress GET /vhost, "got host: inner.test:8080 | got x-forwarded-host: any.test"]
    - [ingress GET a.test/variable, "got host: a.test.inner"]
    - [ingress GET /grpc, "GET http://inner.test/grpc HTTP/2"]
    - [ingress GET /close, "got connection: close"]
    - [ingress GET /old, GET /old HTTP/1.0]
    - ["ingress POST /old | chunks: 10", "HTTP/1.0 | got content-length: 10"]

# proxy_request_buffering and client_max_body_size
bodies:
  objects:
    - {Ingress: i, paths: [/ Prefix v1]}
    - {Ingress: streamed, paths: [/streamed Prefix v1], annotations: {proxy-request-buffering: "off"}}
    - {Ingress: limited, paths: [/limited Prefix v1], annotations: {proxy-body-size: 1k}}
    - {Ingress: unlimited, paths: [/unlimited Prefix v1], annotations: {proxy-body-size: 0, client-body-buffer-size: 1k}}
    - {Ingress: grpc, paths: [/grpc Prefix v1], annotations: {backend-protocol: GRPC}}
  requests:
    - ["ingress POST / | chunks: 10", "got content-length: 10$ | got 10 bytes | !transfer-encoding"]
    - ["ingress POST h2c://a.test/ | chunks: 10", "got content-length: 10$ | got 10 bytes"]
    - ["ingress POST / | chunks: 3000000", "got content-length: 3000000$ | got 3000000 bytes"]
    - ["ingress POST / | chunks: 0", "got 0 bytes | !transfer-encoding"]
    - ["ingress POST /streamed | chunks: 10", "got transfer-encoding: chunked | got 10 bytes"]
    - ["ingress POST /limited | chunks: 1024", got 1024 bytes]
    - ["ingress POST /limited | chunks: 1025", code 413]
    - ["ingress POST /unlimited | chunks: 5000", got 5000 bytes]
    - ["ingress POST /grpc | chunks: 10", "got 10 bytes | !got content-length"]

# proxy_redirect, proxy_cookie_domain, proxy_cookie_path and customheaders/main.go
the headers of a response:
  objects:
    - {ConfigMap: headers, data: {X-Frame-Options: DENY, X-From-Backend: "costs $5"}}
    - {ConfigMap: framing, data: {Content-Length: 0}}
    - {Ingress: i, paths: [/ Prefix v1]}
    - {Ingress: a, paths: [/a Prefix v1], annotations: {proxy-redirect-from: "http://inner:8080/", proxy-redirect-to: "https://$host/a/"}}
    - {Ingress: b, paths: [/b Prefix v1], annotations: {proxy-cookie-domain: inner.test a.test, proxy-cookie-path: /app/ /}}
    - {Ingress: c, paths: [/c Prefix v1], annotations: {proxy-cookie-path: "off", proxy-redirect-from: "off", proxy-buffering: "off"}}
    - {Ingress: d, paths: [/d Prefix v1], annotations: {custom-headers: infra/headers}}
    - {Ingress: e, paths: [/e Prefix v1], annotations: {custom-headers: infra/framing}}
  status: ["!Ingress c: Inv | !Ingress c: Uns | a route cannot change the header"]
  requests:
    - ["ingress GET / | x-v1-set: location=http://inner:8080/x", "$location: http://inner:8080/x$"]
    - ["ingress GET /a | x-v1-set: location=http://inner:8080/x?y", "$location: https://any.test/a/x?y$"]
    - ["ingress GET /a | x-v1-set: location=http://other/x", "$location: http://other/x$"]
    - ["ingress GET /a | x-v1-set: refresh=5; url=http://inner:8080/x", "$refresh: 5; url=https://any.test/a/x$"]
    - ["ingress GET /b | x-v1-set: set-cookie=a=1; Domain=.Inner.test; Path=/app/x", "$set-cookie: a=1; Domain=a.test; Path=/x$"]
    - ["ingress GET /b | x-v1-set: set-cookie=path=/app/; domain=other.test", "$set-cookie: path=/app/; domain=other.test$"]
    - [ingress GET /d, "x-frame-options: DENY | x-from-backend: costs | !x-from-backend: yes"]
    - ["ingress GET /d | x-v1-code: 500", "x-frame-options: DENY"]
    - [ingress GET /e, backend v1]
  then:
    - settings: {global-allowed-response-headers: X-Frame-Options}
      status: ["X-From-Backend is not in the global-allowed-response-headers"]
      requests: [[ingress GET /d, "!x-frame-options"]]

# the template's CUSTOM_ERRORS; controller.go: custom-default-backend
error pages:
  objects:
    - {Service: errors, spec: {ports: [{name: http, port: 8080}]}}
    - {Service: down, endpoints: 0}
    - {Secret: users, texts: {auth: "ann:{PLAIN}secret"}}
    - {Ingress: a, paths: [/a Prefix v1], annotations: &pages {default-backend: errors, custom-http-errors: "404, 503,401,403"}}
    - {Ingress: b, paths: [/b Prefix down], annotations: {default-backend: errors}}
    - {Ingress: c, paths: [/c Prefix v1], annotations: {<<: *pages, disable-proxy-intercept-errors: true}}
    - {Ingress: d, paths: [/d Prefix v1], annotations: {<<: *pages, disable-proxy-intercept-errors: true, allowlist-source-range: 10.0.0.0/8}}
    - {Ingress: e, paths: [/e Prefix v1], annotations: {<<: *pages, auth-type: basic, auth-secret: users}}
    - {Ingress: f, paths: [/f Prefix v1], annotations: {<<: *pages, default-backend: down}}
    - {Ingress: g, paths: [/g Prefix v1], annotations: {custom-http-errors: 404}}
    - {Ingress: h, paths: [/h Prefix missing], annotations: {default-backend: errors}}
  status: ["custom-http-errors is not used: it needs default-backend"]
  requests:
    - [ingress GET /a, backend v1]
    - ["ingress GET /a/x?y | x-v1-code: 404 | accept: text/html", "backend errors$GET / HTTP | got x-code: 404 | got x-format: text/html | got x-original-uri: /a/x?y"]
    - ["ingress GET /a | x-v1-code: 503 | x-errors-code: 503", "code 503 | got x-namespace: infra | got x-ingress-name: a | got x-service-name: v1 | got x-service-port: 80"]
    - ["ingress GET /a | x-v1-code: 404", code 200]
    - ["ingress POST /a | body: 10 | x-v1-code: 404", backend errors$POST /]
    - ["ingress GET /a | x-v1-code: 500", code 500 | backend v1]
    - [ingress GET /b/x, "backend errors$GET /b/x | got x-code: 503"]
    - ["ingress GET /c | x-v1-code: 404", backend v1]
    - [ingress GET /d, "backend errors | got x-code: 403"]
    - ["ingress GET /e | x-errors-code: 401", "code 401 | www-authenticate: Basic | backend errors"]
    - ["ingress GET /f | x-v1-code: 404", code 404 | backend v1]
    - ["ingress GET /g | x-v1-code: 404", backend v1]
    - [ingress GET /h, backend errors]
  then:
    - settings: {default-backend-service: infra/errors, custom-http-errors: 500}
      objects: [{Ingress: web/plain, paths: [w.test/x Prefix w1]}]
      requests:
        - ["ingress GET /g | x-v1-code: 404", backend errors]
        - ["ingress GET w.test/x | x-web-w1-code: 500", backend errors]
        - [ingress GET w.test/unknown, backend errors$GET /unknown]

# balancer/chash.lua, chashsubset.lua and ewma.lua
the choice of an endpoint:
  objects:
    - {Service: many, endpoints: 4}
    - {Ingress: turns, paths: [/turns Prefix many], annotations: {load-balance: round_robin}}
    - {Ingress: ewma, paths: [/ewma Prefix many], annotations: {load-balance: ewma}}
    - {Ingress: uri, paths: [/uri Prefix many], annotations: {upstream-hash-by: $request_uri}}
    - {Ingress: client, paths: [/client Prefix many], annotations: {upstream-hash-by: $binary_remote_addr}}
    - {Ingress: parts, paths: [/parts Prefix many], annotations: {upstream-hash-by: "${cookie_user}-$arg_id$http_x_tenant"}}
    - {Ingress: subset, paths: [/subset Prefix many], annotations: {upstream-hash-by: $arg_id, upstream-hash-by-subset: true, upstream-hash-by-subset-size: 2}}
  requests:
    - [ingress GET /turns, $2 times backend many$ | $2 times backend many#3, 8]
    - [ingress GET /ewma, $8 times code 200, 8]
    - [ingress GET /uri/a, $8 times backend many, 8]
    - [ingress GET /client, $8 times backend many, 8]
    - ["ingress GET /parts?id=1 | cookie: user=ann | x-tenant: a", $8 times backend many, 8]
    - [ingress GET /subset?id=1, $4 times backend many | !$2 times, 8]

# balancer/sticky.lua; util/same_site.lua
the cookie of a session:
  objects:
    - {Ingress: a, paths: [/ Prefix v1, /app Prefix v1], annotations: {affinity: cookie, affinity-mode: persistent}}
    - {Ingress: b, paths: ["b.test/r/.* ImplementationSpecific v1"], annotations: {affinity: cookie, use-regex: true}}
    - Ingress: c
      paths: [/c Prefix v1]
      annotations: {affinity: cookie, session-cookie-name: route, session-cookie-path: /x, session-cookie-expires: 60, session-cookie-domain: a.test, session-cookie-secure: true}
    - {Ingress: d, paths: [/d Prefix v1], annotations: {affinity: cookie, session-cookie-samesite: none, session-cookie-conditional-samesite-none: true}}
    - {Ingress: e, paths: [/e Prefix v1], annotations: {session-cookie-name: route}}
  status: ["session-cookie-name is not used: it needs affinity"]
  requests:
    - [ingress GET /, "set-cookie: INGRESSCOOKIE= | ; Path=/; HttpOnly$"]
    - [ingress GET /app/x, "; Path=/app; HttpOnly$"]
    - ["ingress GET https://a.test/", "; HttpOnly; Secure$"]
    - ["ingress GET / | cookie: INGRESSCOOKIE=1700000000.1.2.3|abc", "set-cookie: INGRESSCOOKIE="]
    - [ingress GET b.test/r/x, "; Path=/; HttpOnly$"]
    - [ingress GET /c, "set-cookie: route= | ; Path=/x; HttpOnly; Max-Age=60; Domain=a.test; Secure$"]
    - ["ingress GET https://a.test/d | user-agent: Chrome/120", "; SameSite=None; Secure$"]
    - ["ingress GET https://a.test/d | user-agent: Chrome/66", "; HttpOnly; Secure$"]
    - [ingress GET /e, "!set-cookie"]

# balancer.lua: route_to_alternative_balancer
canaries:
  objects:
    - {Service: down, endpoints: 0}
    - {Ingress: main, paths: [a.test/ Prefix v1, b.test/ Prefix v1, c.test/ Prefix v1, d.test/ Prefix v1, e.test/ Prefix v1], annotations: {upstream-vhost: inner}}
    - {Ingress: value, paths: [a.test/ Prefix v2], annotations: {canary: true, canary-by-header: x-c, canary-by-header-value: new, canary-by-cookie: c}}
    - {Ingress: all, paths: [b.test/ Prefix v2], annotations: {canary: true, canary-weight: 1000, canary-weight-total: 1000, canary-by-header: x-c}}
    - {Ingress: down, paths: [c.test/ Prefix down], annotations: {canary: true, canary-weight: 100, canary-by-header: x-c}}
    - {Ingress: missing, paths: [d.test/ Prefix missing], annotations: {canary: true, canary-weight: 100}}
    - {Ingress: alone, paths: [f.test/ Prefix v2], annotations: {canary: true, canary-weight: 100}}
    - {Ingress: sticky, paths: [g.test/ Prefix v1, h.test/ Prefix v1], annotations: {affinity: cookie}}
    - {Ingress: follows, paths: [g.test/ Prefix v2], annotations: {canary: true, canary-weight: 100}}
    - {Ingress: legacy, paths: [h.test/ Prefix v2], annotations: {canary: true, canary-weight: 100, affinity-canary-behavior: legacy}}
  requests:
    - ["ingress GET a.test/ | x-c: new", "backend v2 | got host: inner"]
    - ["ingress GET a.test/ | x-c: always", backend v1]
    - ["ingress GET a.test/ | x-c: other | cookie: c=always", backend v2]
    - ["ingress GET a.test/ | cookie: c=never", backend v1]
    - [ingress GET b.test/, $5 times backend v2, 5]
    - ["ingress GET b.test/ | x-c: never", backend v1]
    - [ingress GET c.test/, $5 times backend v1, 5]
    - ["ingress GET c.test/ | x-c: always", backend v1]
    - [ingress GET d.test/, backend v1]
    - [ingress GET f.test/, code 404]
    - [ingress GET g.test/, backend v2 | set-cookie]
    - [ingress GET h.test/, backend v2 | !set-cookie]

# proxy_next_upstream. The Service `mirror` is the backend here, so that the answer lists each attempt.
retries:
  objects:
    - {Service: mirror}
    - {Ingress: a, paths: [/a Prefix mirror]}
    - {Ingress: b, paths: [/b Prefix mirror], annotations: {proxy-next-upstream: error timeout http_502 http_503, proxy-next-upstream-tries: 2}}
    - {Ingress: c, paths: [/c Prefix mirror], annotations: {proxy-next-upstream: http_503 non_idempotent}}
    - {Ingress: d, paths: [/d Prefix mirror], annotations: {proxy-next-upstream: "off"}}
    - {Ingress: e, paths: [/e Prefix mirror], annotations: {proxy-next-upstream: timeout, proxy-next-upstream-tries: 2, proxy-read-timeout: 1}}
    - {Ingress: f, paths: [/f Prefix mirror], annotations: {proxy-next-upstream: timeout, proxy-next-upstream-timeout: 1, proxy-read-timeout: 1}}
  requests:
    - ["ingress GET /a | x-mirror-code: 503", code 503 | !saw 0 bytes$mirror saw GET]
    - ["ingress GET /b | x-mirror-code: 503", code 503 | backend mirror | saw 0 bytes$mirror saw GET]
    - ["ingress GET /b | x-mirror-code: 500", "!saw 0 bytes$mirror saw GET"]
    - ["ingress PUT /b | x-mirror-code: 502 | body: 100000", mirror saw 100000 bytes$mirror saw PUT | got 100000 bytes]
    - ["ingress POST /b | x-mirror-code: 503 | body: 10", "!saw 10 bytes$mirror saw POST"]
    - ["ingress POST /c | x-mirror-code: 503 | chunks: 10", mirror saw 10 bytes$mirror saw POST]
    - ["ingress GET /d | x-mirror-code: 503", "!saw 0 bytes$mirror saw GET"]
    - [ingress GET /e/slow, code 504 | saw 0 bytes$mirror saw GET]
    - [ingress GET /f/slow, code 504 | !saw 0 bytes$mirror saw GET]

# template.go: buildMirrorLocations
mirrors:
  objects:
    - {Service: mirror}
    - {Ingress: a, paths: [/a Prefix v1], annotations: {mirror-target: "http://mirror.infra.svc.cluster.local$request_uri"}}
    - {Ingress: b, paths: [/b Prefix v1], annotations: {mirror-target: "http://mirror.infra.svc/log", mirror-host: copy.test, mirror-request-body: "off"}}
    - {Ingress: c, paths: [/c Prefix v1], annotations: {mirror-target: "http://missing.infra.svc"}}
  status: ["mirror-target is invalid"]
  requests:
    - ["ingress POST /a/x?y | body: 3000", "backend v1 | mirror saw POST /a/x?y | mirror saw 3000 bytes | mirror saw host: mirror.infra.svc.cluster.local"]
    - ["ingress POST /a | chunks: 3000", got 3000 bytes | mirror saw 3000 bytes]
    - ["ingress GET /a | x-mirror-code: 500", code 200 | mirror saw GET]
    - ["ingress POST /b | body: 10", "got 10 bytes | mirror saw POST /log | mirror saw 0 bytes | mirror saw host: copy.test"]
    - [ingress GET /c, backend v1]

# the template: `set $service_name`
the variables of a path:
  objects:
    - {Ingress: i, paths: [/a Prefix v1, /b Prefix v2], annotations: {upstream-vhost: "$service_name.svc:8084"}}
  requests:
    - [ingress GET /a, "got host: v1.svc:8084$"]
    - [ingress GET /b, "got host: v2.svc:8084$"]

snippets that only change headers:
  objects:
    - Ingress: headers
      paths: [/headers Prefix v1]
      annotations:
        configuration-snippet: |
          # deny all;
          proxy_set_header Upgrade $http_upgrade; proxy_set_header Connection "upgrade";
          proxy_set_header X-Where ${location_path};
          more_set_headers "X-Policy: default-src 'self'; img-src *" 'X-Other: \'b\'';
          add_header X-Frame-Options DENY always;
          more_clear_headers X-From-Backend;
    - {Ingress: added, paths: [/added Prefix v1], annotations: {configuration-snippet: "add_header X-From-Backend too;"}}
    - {Ingress: mixed, paths: [/mixed Prefix v1], annotations: {configuration-snippet: "add_header A b; deny all;"}}
    - {Ingress: block, paths: [/block Prefix v1], annotations: {configuration-snippet: "if ($arg_a) { add_header A b; }"}}
    - {Ingress: codes, paths: [/codes Prefix v1], annotations: {configuration-snippet: "more_set_headers -s 404 'A: b';"}}
    - {Ingress: open, paths: [/open Prefix v1], annotations: {configuration-snippet: "add_header A 'b;"}}
  requests:
    - [ingress GET /headers, "got x-where: /headers$ | x-policy: default-src 'self'; img-src *$ | x-other: 'b'$ | x-frame-options: DENY | !x-from-backend"]
    - [ingress GET /added, "x-from-backend: too | x-from-backend: yes"]
    - [ingress GET /mixed, code 503]
    - [ingress GET /block, code 503]
    - [ingress GET /codes, code 503]
    - [ingress GET /open, code 503]
