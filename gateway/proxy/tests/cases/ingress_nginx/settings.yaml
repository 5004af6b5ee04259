# What the keys of ingress-nginx's ConfigMap do in version 1.15.

# the template's real_ip_header; lua_ingress.lua: rewrite
use-forwarded-headers:
  settings: {use-forwarded-headers: true}
  objects:
    - {Ingress: i, paths: [/ Prefix v1]}
    - {Ingress: forced, paths: [/forced Prefix v1], annotations: {force-ssl-redirect: true}}
    - {Ingress: office, paths: [/office Prefix v1], annotations: {allowlist-source-range: 192.0.2.0/24}}
    - {Ingress: limited, paths: [/limited Prefix v1], annotations: {limit-rpm: 1, limit-burst-multiplier: 1}}
  requests:
    - ["ingress GET / | x-forwarded-for: 192.0.2.1, 10.0.0.1", "got x-real-ip: 192.0.2.1$ | got x-forwarded-for: 192.0.2.1$ | got x-original-forwarded-for: 192.0.2.1, 10"]
    - ["ingress GET / | x-forwarded-for: [2001:db8::1]:4711", "got x-real-ip: 2001:db8::1$"]
    - ["ingress GET / | x-forwarded-for: unknown", "got x-real-ip: 127."]
    - ["ingress GET / | x-forwarded-proto: https | x-forwarded-port: 8443", "got x-forwarded-proto: https | got x-scheme: https | got x-forwarded-port: 8443"]
    - ["ingress GET / | x-forwarded-host: shop.test, inner", "got host: shop.test$ | got x-forwarded-host: shop.test$"]
    - ["ingress GET / | x-forwarded-prefix: /shop", "got x-forwarded-prefix: /shop"]
    - ["ingress GET /forced | x-forwarded-proto: https", backend v1]
    - ["ingress GET /forced | x-forwarded-proto: http | x-forwarded-host: shop.test:80", "location: https://shop.test/forced$"]
    - ["ingress GET /office | x-forwarded-for: 192.0.2.9", backend v1]
    - [ingress GET /office, code 403]
    - ["ingress GET /limited | x-forwarded-for: 192.0.2.1", $2 times code 200, 4]
    - ["ingress GET /limited | x-forwarded-for: 192.0.2.2", code 200]
  then:
    - settings: {use-forwarded-headers: true, proxy-real-ip-cidr: "127.0.0.0/8,10.0.0.0/8", compute-full-forwarded-for: true}
      requests:
        - ["ingress GET / | x-forwarded-for: 192.0.2.66, 198.51.100.1, 10.0.0.1", "got x-real-ip: 198.51.100.1$ | got x-forwarded-for: 192.0.2.66, 198.51.100.1, 10.0.0.1, 127."]
        - ["ingress GET /office | x-forwarded-for: 192.0.2.66 | x-forwarded-for: 198.51.100.1", code 403]
    - settings: {use-forwarded-headers: true, proxy-real-ip-cidr: 10.0.0.0/8}
      requests:
        - ["ingress GET /office | x-forwarded-for: 192.0.2.9", code 403]
        - ["ingress GET /forced | x-forwarded-proto: https", code 308]
    - settings: {enable-real-ip: true, forwarded-for-header: CF-Connecting-IP}
      requests:
        - ["ingress GET / | cf-connecting-ip: 192.0.2.1 | x-forwarded-for: 192.0.2.66", "got x-real-ip: 192.0.2.1$"]
        - ["ingress GET /forced | x-forwarded-proto: https", code 308]

use-proxy-protocol:
  settings: {use-proxy-protocol: true}
  objects:
    - {Service: secure, certificate: [backend.test]}
    - {Ingress: i, paths: [/ Prefix v1]}
    - {Ingress: forced, paths: [/forced Prefix v1], annotations: {force-ssl-redirect: true}}
    - {Ingress: through, paths: [through.test/ Prefix secure], annotations: {ssl-passthrough: true, allowlist-source-range: 192.0.2.0/24}}
  requests:
    - ["ingress GET / | PROXY TCP4 192.0.2.1 198.51.100.1 4711 8080", "got x-real-ip: 192.0.2.1$ | got x-forwarded-port: 8080"]
    - ["ingress GET / | PROXY TCP6 2001:db8::1 2001:db8::2 4711 80 | x-forwarded-for: 192.0.2.66", "got x-real-ip: 2001:db8::1$"]
    - ["ingress GET / | PROXY UNKNOWN", "got x-real-ip: 127."]
    - ["ingress GET /forced | PROXY TCP4 192.0.2.1 198.51.100.1 4711 443", "got x-forwarded-proto: https"]
    - ["ingress GET h2://a.test/ | PROXY TCP4 192.0.2.1 198.51.100.1 4711 443", "got x-real-ip: 192.0.2.1$"]
    - ["ingress GET https://through.test/ | PROXY TCP4 192.0.2.1 198.51.100.1 4711 443", certificate CN=backend.test]
    - ["ingress GET https://through.test/ | PROXY TCP4 10.0.0.1 198.51.100.1 4711 443", no connection]
    - [ingress GET /, no connection]
    - ["ingress GET / | PROXY TCP4 nobody 198.51.100.1 4711 80", no connection]
  then:
    - settings: {use-proxy-protocol: true, use-forwarded-headers: true, proxy-real-ip-cidr: "127.0.0.0/8,10.0.0.0/8"}
      requests:
        - ["ingress GET / | PROXY TCP4 10.0.0.1 198.51.100.1 4711 80 | x-forwarded-for: 192.0.2.1", "got x-real-ip: 192.0.2.1$"]
        - ["ingress GET / | PROXY TCP4 192.0.2.66 198.51.100.1 4711 80 | x-forwarded-for: 192.0.2.1", "got x-real-ip: 192.0.2.66$"]
    - settings: {use-proxy-protocol: true, proxy-real-ip-cidr: 10.0.0.0/8}
      requests: [[ingress GET /, backend v1], ["ingress GET / | PROXY TCP4 192.0.2.1 198.51.100.1 4711 80", "!192.0.2.1"]]

defaults for annotations:
  settings: {proxy-body-size: 1k, whitelist-source-range: 10.0.0.0/8, proxy-request-buffering: "off", limit-req-status-code: 429}
  objects:
    - {Ingress: inherits, paths: [/ Prefix v1]}
    - {Ingress: open, paths: [/open Prefix v1], annotations: &everybody {allowlist-source-range: 0.0.0.0/0}}
    - {Ingress: large, paths: [/large Prefix v1], annotations: {<<: *everybody, proxy-body-size: 1m}}
    - {Ingress: limited, paths: [/limited Prefix v1], annotations: {<<: *everybody, limit-rpm: 1, limit-burst-multiplier: 1}}
    - {Ingress: canary, paths: [/open Prefix v2], annotations: {canary: true, canary-by-header: x-c}}
  requests:
    - [ingress GET /, code 403]
    - ["ingress POST /open | body: 1025", code 413]
    - ["ingress POST /open | chunks: 10", "got transfer-encoding: chunked"]
    - ["ingress POST /large | body: 1025", backend v1]
    - [ingress GET /limited, $2 times code 429, 4]
    - ["ingress GET /open | x-c: always", backend v2]

# template.go: shouldApplyGlobalAuth
global authentication:
  settings: {global-auth-url: "http://auth.infra.svc/global", global-auth-signin: "https://login.test", global-auth-response-headers: x-user, no-auth-locations: /public}
  objects:
    - {Service: auth}
    - {Ingress: i, paths: [/ Prefix v1, /public Prefix v1]}
    - {Ingress: web/other, paths: [w.test/ Prefix w1]}
    - {Ingress: exempt, paths: [/exempt Prefix v1], annotations: {enable-global-auth: false}}
    - {Ingress: own, paths: [/own Prefix v1], annotations: {auth-url: "http://auth.infra.svc/own"}}
  requests:
    - ["ingress GET / | x-auth-set: x-user=ann", "auth saw GET /global | got x-user: ann"]
    - ["ingress GET w.test/ | x-auth-code: 401", "location: https://login.test?rd=http://w.test%2F$"]
    - ["ingress GET /public | x-auth-code: 401", backend v1]
    - ["ingress GET /public/../private | x-auth-code: 403", code 403]
    - ["ingress GET /exempt | x-auth-code: 401", backend v1]
    - ["ingress GET /own | x-auth-code: 401", code 401 | auth saw GET /own]

headers:
  settings:
    add-headers: infra/response
    proxy-set-headers: infra/request
    hide-headers: X-From-Backend,X-Powered-By
    proxy-add-original-uri-header: true
    enable-underscores-in-headers: true
    generate-request-id: false
    allow-backend-server-header: true
  objects:
    - {ConfigMap: response, data: {X-Frame-Options: DENY, X-Path: $uri}}
    - {ConfigMap: request, data: {X-Request-Start: "t=${msec}", X-Removed: "", X-Forwarded-Proto: https}}
    - {Ingress: web/i, paths: [/ Prefix w1]}
  status: ["!IngressClass trireme"]
  requests:
    - [ingress GET /x, "$x-frame-options: DENY | $x-path: /x | !x-from-backend"]
    - ["ingress GET /x?y | x-removed: 1", "got x-request-start: t=1 | !x-removed | got x-original-uri: /x?y | got x-forwarded-proto: https"]
    - ["ingress GET / | api_key: 1 | x_real_ip: forged", "got api_key: 1 | !forged | !x-request-id"]
    - ["ingress GET / | x-web-w1-set: server=Apache", "$server: Apache"]

# the template's global filters
blocked clients:
  settings: {use-forwarded-headers: true, block-cidrs: 192.0.2.0/24, block-user-agents: "~*crawler, curl/7.0", block-referers: ~spam\.test}
  objects: [{Ingress: i, paths: [/ Prefix v1]}]
  requests:
    - [ingress GET /, backend v1]
    - ["ingress GET / | x-forwarded-for: 192.0.2.1", code 403]
    - ["ingress GET / | user-agent: A Crawler 2", code 403]
    - ["ingress GET / | user-agent: curl/7.0", code 403]
    - ["ingress GET / | user-agent: curl/7.01", backend v1]
    - ["ingress GET / | referer: https://spam.test/x", code 403]

use-gzip:
  settings: {use-gzip: true, gzip-types: application/json}
  objects: [{Ingress: i, paths: [/ Prefix v1]}]
  requests:
    - ["ingress GET / | accept-encoding: br, gzip | x-v1-set: content-type=text/html; charset=utf-8 | x-v1-set: etag=\"1\"", "content-encoding: gzip | etag: W/ | vary: Accept-Encoding"]
    - ["ingress GET / | x-v1-set: content-type=application/json", "backend v1 | vary: Accept-Encoding | !content-encoding"]
    - ["ingress GET / | accept-encoding: gzip;q=0 | x-v1-set: content-type=application/json", backend v1]
    - ["ingress GET / | accept-encoding: gzip | x-v1-set: content-type=image/png", backend v1 | !vary]
    - ["ingress GET / | accept-encoding: gzip | x-v1-set: content-type=text/html | x-v1-code: 500", backend v1]

# controller/endpointslices.go
an external name:
  settings: {allow-external-name-services: true}
  objects:
    - {Service: alias, spec: {type: ExternalName, externalName: w1.web.svc.cluster.local}}
    - {Service: metadata, spec: {type: ExternalName, externalName: 127.0.0.98}}
    - {Ingress: i, paths: [/ Prefix alias, /node Prefix metadata]}
  requests: [[ingress GET /, backend web/w1], [ingress GET /node, code 502]]

settings that cannot be followed:
  settings: {worker-processes: 4, nginx-status-ipv4-whitelist: 10.0.0.1, proxy-read-timeout: soon, use-http2: false}
  objects: [{Ingress: i, paths: [/ Prefix v1]}]
  status:
    - "IngressClass trireme: UnsupportedAnnotation The gateway does not support the setting worker-processes of the class. It has no effect"
    - "IngressClass trireme: InvalidAnnotation The setting proxy-read-timeout of the class is invalid | !Ingress i: Inv"
  requests: [[ingress GET /, backend v1], ["ingress GET h2://a.test/", no connection]]
  then:
    - settings: {server-snippet: "deny all;"}
      status: ["The routes of this class return 503 | Ingress i: InvalidParameters | Ingress i: address 127.0.0.200"]
      requests: &closed [[ingress GET /, code 503]]
    - settings: {whitelist-source-range: 10.0.0.0/88}
      requests: *closed
    - settings: {}
      objects: [{ConfigMap: settings, delete: true}]
      status: ["the ConfigMap infra/settings does not exist"]
      requests: *closed

# ngx_srv_redirect.lua
the redirect from www keeps the port of a trusted proxy:
  settings: {use-forwarded-headers: true}
  objects:
    - {Ingress: i, paths: [www.a.test/ Prefix v1], annotations: {from-to-www-redirect: true}}
  requests:
    - ["ingress GET a.test/x | x-forwarded-proto: https | x-forwarded-port: 8443", "location: https://www.a.test:8443/x$"]
    - ["ingress GET a.test/x | x-forwarded-proto: https", "location: https://www.a.test/x$"]

a class can forbid snippets:
  settings: {allow-snippet-annotations: false}
  objects:
    - {Ingress: i, paths: [/ Prefix v1], annotations: {configuration-snippet: "proxy_set_header A b;"}}
  requests:
    - [ingress GET /, code 503]
