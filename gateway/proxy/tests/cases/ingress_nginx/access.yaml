# What ingress-nginx 1.15 does to keep clients out, and for CORS.

# the template's location for authentication; nginx: ngx_http_auth_request_module
external authentication:
  objects:
    - {Service: auth}
    - {Ingress: a, paths: [a.test/ Prefix v1], annotations: {auth-url: &url "http://auth.infra.svc.cluster.local/check?k=v", auth-response-headers: "X-User, Authorization"}}
  status: ["!Annotation"]
  requests:
    - [ingress GET a.test/x?y=1, "backend v1$GET /x?y=1 | auth saw GET /check?k=v HTTP/1.1 | auth saw host: auth.infra.svc.cluster.local"]
    - [ingress DELETE a.test/x?y=1, "auth saw x-original-url: http://a.test/x?y=1 | auth saw x-original-method: DELETE | auth saw GET"]
    - [ingress GET a.test/x?y=1, "auth saw x-auth-request-redirect: /x?y=1 | auth saw x-sent-from: nginx-ingress-controller | auth saw x-real-ip: 127."]
    - ["ingress GET a.test/ | cookie: session=1 | x-request-id: 7", "auth saw cookie: session=1 | auth saw x-request-id: 7 | !auth saw x-forwarded-proto"]
    - ["ingress GET a.test/ | x-original-url: forged | x-forwarded-uri: forged", "!auth saw x-original-url: forged | !auth saw x-forwarded-uri"]
    - ["ingress POST a.test/ | body: 5000", "got 5000 bytes | auth saw 0 bytes | !auth saw content-length"]
    - ["ingress GET h2c://a.test/x", "backend v1 | auth saw x-original-url: http://a.test/x"]
    - ["ingress GET a.test/ | x-auth-code: 202", backend v1]
    - ["ingress GET a.test/ | x-auth-code: 401 | x-auth-set: www-authenticate=Bearer", "code 401 | $www-authenticate: Bearer | !backend v1"]
    - ["ingress GET a.test/ | x-auth-code: 403", code 403 | !backend v1]
    - ["ingress GET a.test/ | x-auth-code: 302 | x-auth-set: location=/login", "code 500 | !$location"]
    - ["ingress GET a.test/ | x-auth-code: 404", code 500]
    - ["ingress GET a.test/ | x-auth-code: 503", code 500]
    - ["ingress GET a.test/ | x-auth-set: x-user=ann | x-auth-set: x-role=admin", "got x-user: ann | !got x-role"]
    - ["ingress GET a.test/ | x-user: forged | x_user: forged", "backend v1 | !got x-user | !got x_user"]
    - ["ingress GET a.test/ | authorization: mine", "auth saw authorization: mine | !got authorization"]
    - ["ingress GET a.test/ | authorization: mine | x-auth-set: authorization=theirs", "got authorization: theirs"]
    - ["ingress GET a.test/ | x-auth-set: set-cookie=a=1 | x-auth-set: set-cookie=b=2", "$set-cookie: a=1 | $set-cookie: b=2"]
    - ["ingress GET a.test/ | x-auth-set: set-cookie=a=1 | x-v1-code: 404", "code 404 | !$set-cookie"]

# template.go: buildAuthSignURL
the other annotations for external authentication:
  objects:
    - {Service: auth}
    - {Service: app/auth, spec: {ports: [{name: http, port: 4180}]}}
    - {Service: down, endpoints: 0}
    - {ConfigMap: headers, data: {X-Team: shop, X-Asked: $request_method}}
    - {Ingress: a, paths: [a.test/ Prefix v1], annotations: {auth-url: *url, auth-signin: "https://login.test/start", enable-cors: true}}
    - {Ingress: b, paths: [b.test/ Prefix v1], annotations: {auth-url: *url, auth-signin: "https://$host/oauth2/start?rd=$escaped_request_uri"}}
    - {Ingress: c, paths: [c.test/ Prefix v1], annotations: {auth-url: *url, auth-signin: "https://login.test/?rm=$request_method", auth-signin-redirect-param: next}}
    - {Ingress: d, paths: [d.test/ Prefix v1], annotations: {auth-url: *url, auth-method: POST, auth-request-redirect: /back, auth-proxy-set-headers: infra/headers}}
    - {Ingress: e, paths: [e.test/ Prefix v1], annotations: {auth-url: *url, auth-always-set-cookie: true, auth-keepalive: 10}}
    - {Ingress: f, paths: [f.test/ Prefix v1], annotations: {auth-url: "http://auth.app.svc:4180$request_uri"}}
    - {Ingress: g, paths: [g.test/ Prefix v1], annotations: {auth-url: *url, auth-snippet: "proxy_set_header X-Forwarded-Method $request_method;\n"}}
    - {Ingress: h, paths: [h.test/ Prefix v1], annotations: {auth-url: *url, auth-snippet: "return 200;"}}
    - {Ingress: i, paths: [i.test/ Prefix v1], annotations: {auth-url: "http://down.infra.svc"}}
    - {Ingress: j, paths: [j.test/ Prefix v1], annotations: {auth-url: "http://missing.infra.svc.cluster.local"}}
    - {Ingress: k, paths: [k.test/ Prefix v1], annotations: {auth-url: "http://auth.infra.svc/slow", proxy-read-timeout: 1}}
    - {Ingress: l, paths: [l.test/ Prefix v1], annotations: {auth-url: "auth.infra.svc/check"}}
    - {Ingress: m, paths: [m.test/ Prefix v1], annotations: {auth-url: "http://$http_x_server/check"}}
    - {Ingress: plain, paths: [n.test/ Prefix v1], annotations: {auth-signin: "https://login.test"}}
    - {Ingress: solver, paths: [a.test/.well-known/acme-challenge/token Prefix v2], annotations: {auth-url: *url}}
  status: ["auth-keepalive is not used | auth-signin is not used: it needs auth-url | the Service infra/missing does not exist"]
  requests:
    - ["ingress GET a.test/x?y=1&z | x-auth-code: 401", "code 302 | location: https://login.test/start?rd=http://a.test%2Fx%3Fy%3D1%26z$"]
    - ["ingress GET a.test/ | x-auth-code: 401 | x-auth-set: set-cookie=state=1", "$set-cookie: state=1 | access-control-allow-origin: *"]
    - ["ingress GET a.test/ | x-auth-code: 403", code 403]
    - ["ingress OPTIONS a.test/ | x-auth-code: 401", code 204 | !auth saw]
    - ["ingress GET a.test/.well-known/acme-challenge/token | x-auth-code: 401", backend v2 | !auth saw]
    - ["ingress GET b.test/x | x-auth-code: 401", "location: https://b.test/oauth2/start?rd=%2Fx$"]
    - ["ingress PUT https://c.test/x | x-auth-code: 401", "location: https://login.test/?rm=PUT&next=https://c.test%2Fx$"]
    - [ingress GET d.test/x, "auth saw POST /check | auth saw x-original-uri: /x | auth saw x-auth-request-redirect: /back"]
    - [ingress PUT d.test/x, "auth saw x-team: shop | auth saw x-asked: PUT | !got x-team"]
    - ["ingress GET e.test/ | x-auth-set: set-cookie=a=1 | x-v1-code: 404", "code 404 | $set-cookie: a=1"]
    - [ingress GET f.test/x/../y?z, "backend v1 | auth saw GET /y?z"]
    - ["ingress PUT g.test/ | x-forwarded-method: GET", "auth saw x-forwarded-method: PUT"]
    - [ingress GET h.test/, code 503]
    - [ingress GET i.test/, code 500]
    - [ingress GET j.test/, code 503]
    - [ingress GET k.test/, code 500]
    - [ingress GET l.test/, code 503]
    - [ingress GET m.test/, code 503]
    - [ingress GET n.test/, backend v1]

# docs/examples/auth/oauth-external-auth
the authentication server is behind the same gateway:
  objects:
    - {Service: auth}
    - {Ingress: app, paths: [example.org/ Prefix v1], tls: &secure [{hosts: [example.org], secretName: cert}], annotations: {auth-url: "https://$host/oauth2/auth", auth-signin: "https://$host/oauth2/start"}}
    - {Ingress: proxy, paths: [example.org/oauth2 Prefix auth, login.test/ Prefix auth]}
    - {Ingress: named, paths: [a.test/ Prefix v1], annotations: {auth-url: "http://login.test/check"}}
    - {Ingress: loop, paths: [loop.test/ Prefix v1], annotations: {auth-url: "http://$host/check"}}
    - {Ingress: nowhere, paths: [b.test/app Prefix v1], annotations: {auth-url: "http://$host/check"}}
  requests:
    - ["ingress GET https://example.org/x", "backend v1 | auth saw GET /oauth2/auth | auth saw host: example.org | auth saw x-forwarded-proto: https | auth saw x-original-url: https://example.org/x"]
    - ["ingress GET https://example.org/x | x-auth-code: 401", "location: https://example.org/oauth2/start?rd=https://example.org%2Fx$"]
    - ["ingress GET https://example.org/oauth2/start | x-auth-code: 302", code 302 | backend auth]
    - [ingress GET example.org/x, code 308 | !auth saw]
    - [ingress GET a.test/, "backend v1 | auth saw host: login.test"]
    - ["ingress GET a.test/ | x-auth-code: 403", code 403]
    - [ingress GET loop.test/, code 500]
    - [ingress GET b.test/app, code 500]

# the template: proxy_cache auth_cache
answers are cached:
  objects:
    - {Service: auth}
    - {Ingress: a, paths: [a.test/ Prefix v1, b.test/ Prefix v1], annotations: {auth-url: *url, auth-cache-key: $remote_user$http_authorization, auth-response-headers: x-user}}
    - {Ingress: c, paths: [c.test/ Prefix v1], annotations: {auth-url: *url, auth-cache-key: $cookie_id, auth-cache-duration: "403 1h"}}
  requests:
    - ["ingress GET a.test/ | authorization: one | x-auth-set: x-user=ann", auth saw]
    - ["ingress GET a.test/other | authorization: one | x-auth-code: 403", "got x-user: ann | !auth saw"]
    - ["ingress GET b.test/ | authorization: one | x-auth-code: 403", code 403]
    - ["ingress GET a.test/ | authorization: two | x-auth-code: 401", code 401]
    - ["ingress GET a.test/ | authorization: two", code 401 | !auth saw]
    - ["ingress GET a.test/ | authorization: three | x-auth-set: cache-control=no-store", backend v1]
    - ["ingress GET a.test/ | authorization: three | x-auth-code: 403", code 403]
    - [ingress GET a.test/, backend v1]
    - ["ingress GET a.test/ | x-auth-code: 403", code 403]
    - ["ingress GET c.test/ | cookie: id=1", backend v1]
    - ["ingress GET c.test/ | cookie: id=1 | x-auth-code: 403", code 403]
    - ["ingress GET c.test/ | cookie: id=1", code 403]

# nginx: ngx_http_core_access_phase
satisfy:
  objects:
    - {Service: auth}
    - {Secret: users, texts: {auth: "ann:{PLAIN}secret"}}
    - {Ingress: inside, paths: [/inside Prefix v1], annotations: &any {satisfy: any, auth-type: basic, auth-secret: users, allowlist-source-range: 127.0.0.0/8}}
    - {Ingress: outside, paths: [/outside Prefix v1], annotations: {<<: *any, allowlist-source-range: 10.0.0.0/8}}
    - {Ingress: all, paths: [/all Prefix v1], annotations: {<<: *any, satisfy: all, allowlist-source-range: 10.0.0.0/8}}
    - {Ingress: denied, paths: [/denied Prefix v1], annotations: {satisfy: any, auth-type: basic, auth-secret: users, denylist-source-range: 10.0.0.0/8}}
    - {Ingress: either, paths: [/either Prefix v1], annotations: &two {satisfy: any, auth-type: basic, auth-secret: users, auth-url: *url, auth-response-headers: x-user}}
    - {Ingress: both, paths: [/both Prefix v1], annotations: {<<: *two, satisfy: all}}
    - {Ingress: alone, paths: [/alone Prefix v1], annotations: {satisfy: any, allowlist-source-range: 10.0.0.0/8}}
  requests:
    - [ingress GET /inside, backend v1]
    - [ingress GET /outside, "code 401 | www-authenticate: Basic"]
    - ["ingress GET /outside | authorization: Basic YW5uOnNlY3JldA==", backend v1 | !authorization]
    - ["ingress GET /all | authorization: Basic YW5uOnNlY3JldA==", code 403]
    - [ingress GET /denied, code 401]
    - [ingress GET /either, backend v1]
    - ["ingress GET /either | x-auth-code: 403", code 401]
    - ["ingress GET /either | authorization: Basic YW5uOnNlY3JldA== | x-user: forged", backend v1 | !auth saw | !forged]
    - [ingress GET /both, code 401]
    - ["ingress GET /both | authorization: Basic YW5uOnNlY3JldA==", "auth saw authorization: Basic | !got authorization"]
    - ["ingress GET /both | authorization: Basic YW5uOnNlY3JldA== | x-auth-code: 403", code 403]
    - [ingress GET /alone, code 403]

# ipallowlist, ipdenylist and auth
lists of sources, and passwords:
  objects:
    - {Secret: sha, texts: {auth: "ann:$6$saltsalt$TVLlQcbpFVof5W3Yz4DTP6gRstiNuHwwTt6GLc1E5n0U0aDehy0S5knV8wiOQSpT0Y77vwPZN.Pq.H91p5hVO1"}}
    - {Ingress: both, paths: [/both Prefix v1], annotations: {allowlist-source-range: 127.0.0.0/8, denylist-source-range: 127.0.0.0/8}}
    - {Ingress: spaces, paths: [/spaces Prefix v1], annotations: {whitelist-source-range: " 10.0.0.0/8 ,\n 127.0.0.1/8,::1 "}}
    - {Ingress: empty, paths: [/empty Prefix v1], annotations: {whitelist-source-range: "", auth-url: ""}}
    - {Ingress: sha, paths: [/sha Prefix v1], annotations: {auth-type: basic, auth-secret: sha, auth-realm: '"Staff only"'}}
  requests:
    - [ingress GET /both, code 403]
    - [ingress GET /spaces, backend v1]
    - [ingress GET /empty, backend v1]
    - [ingress GET /sha, 'www-authenticate: Basic realm="Staff only"$']
    - ["ingress GET /sha | authorization: Basic YW5uOnNlY3JldA==", backend v1]
    - ["ingress GET /sha | authorization: Basic YW5uOndyb25n", code 401]

# the template's CORS; template.go: buildCorsOriginRegex
CORS:
  objects:
    - {Ingress: all, paths: [/all Prefix v1], annotations: {enable-cors: true}}
    - Ingress: some
      paths: [/some Prefix v1]
      annotations:
        enable-cors: true
        cors-allow-origin: "https://a.test:8443, https://*.b.test, null, capacitor://localhost, typo.test"
        cors-allow-headers: X-One, X-Two
        cors-expose-headers: "*"
        cors-max-age: 60
        allowlist-source-range: 127.0.0.0/8
    - {Ingress: public, paths: [/public Prefix v1], annotations: {enable-cors: true, cors-allow-origin: "https://a.test", cors-allow-credentials: false}}
    - {Ingress: forgotten, paths: [/forgotten Prefix v1], annotations: {cors-allow-origin: "https://a.test"}}
  status: ["\"typo.test\" is not an origin | cors-allow-origin is not used: it needs enable-cors"]
  requests:
    - [ingress GET /all, "allow-origin: *$ | allow-methods: GET, PUT, POST, DELETE, PATCH, OPTIONS | max-age: 1728000 | allow-headers: DNT"]
    - [ingress OPTIONS /all, code 204]
    - ["ingress GET /all | x-v1-set: access-control-allow-origin=https://own.test", "!$access-control-allow-origin: https://own.test"]
    - ["ingress GET /all | x-v1-code: 500", "code 500 | allow-origin: *"]
    - ["ingress GET /some | origin: https://a.test:8443", "allow-origin: https://a.test:8443 | allow-credentials: true | expose-headers: * | max-age: 60"]
    - ["ingress GET /some | origin: https://a.test", "!access-control"]
    - ["ingress GET /some | origin: https://x.b.test", "allow-origin: https://x.b.test | allow-headers: X-One, X-Two"]
    - ["ingress GET /some | origin: https://y.x.b.test", "!access-control"]
    - ["ingress GET /some | origin: https://b.test", "!access-control"]
    - ["ingress GET /some | origin: null", "allow-origin: null"]
    - ["ingress GET /some | origin: capacitor://localhost", "allow-origin: capacitor://localhost"]
    - ["ingress OPTIONS /some | origin: https://x.b.test", code 204]
    - ["ingress OPTIONS /some | origin: https://c.test | access-control-request-method: PUT", backend v1]
    - ["ingress GET /some | origin: https://c.test | x-v1-set: access-control-allow-origin=https://c.test", "$access-control-allow-origin: https://c.test"]
    - ["ingress GET /public | origin: https://a.test", "allow-origin: https://a.test | !allow-credentials"]
    - ["ingress GET /forgotten | origin: https://a.test", "!access-control"]
