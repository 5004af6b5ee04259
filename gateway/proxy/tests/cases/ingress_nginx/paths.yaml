# What ingress-nginx 1.15 does with hosts, paths, rewrites and redirects. Each comment names the part of its source that says so.
# `../base.yaml` says how to read the cases, and `docs/reference/ingress-nginx.md` lists where the gateway differs on purpose.

# location.go: updateServerLocations
the types of one path in several Ingresses:
  objects:
    - {Ingress: exact, paths: [a.test/foo Exact v1]}
    - {Ingress: prefix, paths: [a.test/foo Prefix v2, a.test/a/b/ Prefix v2]}
    - {Ingress: root, paths: [a.test/ Prefix v3]}
  requests:
    - [ingress GET a.test/foo, backend v1]
    - [ingress GET a.test/foo?x=1, backend v1]
    - [ingress GET a.test/foo/, backend v2]
    - [ingress GET a.test/foo/bar, backend v2]
    - [ingress GET a.test/foobar, backend v3]
    - [ingress GET a.test/FOO, backend v3]
    - [ingress GET a.test/a/b/c, backend v2]
    - [ingress GET a.test/a/bc, backend v3]
    - ["ingress GET a.test/foo | host: A.TEST:8080", "backend v1 | got host: A.TEST:8080 | got x-forwarded-host: A.TEST:8080"]

# nginx: ngx_http_core_find_static_location, auto_redirect
a plain path that ends in a slash:
  objects:
    - {Ingress: i, paths: [a.test/docs/ ImplementationSpecific v1, a.test/ Prefix v2, a.test/both/ ImplementationSpecific v1, a.test/both Exact v3]}
    - {Ingress: relative, paths: [b.test/docs/ ImplementationSpecific v1], annotations: {relative-redirects: true}}
  requests:
    - [ingress GET a.test/docs, "code 301 | location: http://a.test/docs/$"]
    - [ingress GET a.test/docs?a=b, "location: http://a.test/docs/?a=b$"]
    - [ingress GET a.test/docs/x, backend v1]
    - [ingress GET a.test/docsx, backend v2]
    - [ingress GET a.test/both, backend v3]
    - [ingress GET b.test/docs, "code 301 | location: /docs/$"]

# template.go: buildProxyPass; location.go: needsRewrite
a target that equals its path rewrites nothing:
  objects:
    - {Ingress: root, paths: [a.test/ Prefix v1], annotations: {rewrite-target: /}}
    - {Ingress: sibling, paths: [a.test/api Prefix v2]}
    - {Ingress: api, paths: [b.test/api Prefix v1, b.test/old Prefix v2], annotations: {rewrite-target: /api}}
    - {Ingress: mixed, paths: [c.test/ Prefix v1, c.test/app Prefix v2], annotations: {rewrite-target: /}}
  status: ["!Annotation"]
  requests:
    - [ingress GET a.test/css/app.css?v=1, $GET /css/app.css?v=1 HTTP]
    - [ingress GET a.test/apis, backend v1]
    - [ingress GET b.test/api/users, $GET /api/users HTTP]
    - [ingress GET b.test/old/users, backend v2$GET /api HTTP]
    - [ingress GET c.test/css/app.css, backend v1$GET /css/app.css HTTP]
    - [ingress GET c.test/app/x?y, backend v2$GET /?y HTTP]

# nginx: ngx_http_rewrite_module
the forms of a target:
  objects:
    - {Ingress: groups, paths: ["/g/([^/]+)/(.*) ImplementationSpecific v1"], annotations: {rewrite-target: /$2/$1}}
    - {Ingress: braces, paths: ["/b/(.*) ImplementationSpecific v1"], annotations: {rewrite-target: "/${1}0"}}
    - {Ingress: bare, paths: ["/bare(/.*) ImplementationSpecific v1"], annotations: {rewrite-target: $1}}
    - {Ingress: unset, paths: [/unset Prefix v1], annotations: {rewrite-target: /x$1}}
    - {Ingress: query, paths: ["/q/(.*) ImplementationSpecific v1"], annotations: {rewrite-target: "/index.php?page=$1"}}
    - {Ingress: drop, paths: ["/drop/(.*) ImplementationSpecific v1"], annotations: {rewrite-target: "/$1?"}}
    - {Ingress: args, paths: ["/args(/|$)(.*) ImplementationSpecific v1"], annotations: {rewrite-target: /admin/$2$is_args$args}}
    - {Ingress: uri, paths: [/uri Prefix v1], annotations: {rewrite-target: /bucket$uri}}
    - {Ingress: host, paths: [/host Prefix v1], annotations: {rewrite-target: /$host/index.html}}
    - {Ingress: header, paths: [/header Prefix v1], annotations: {rewrite-target: /public/$http_x_file}}
    - {Ingress: empty, paths: [/empty Prefix v1], annotations: {rewrite-target: ""}}
  requests:
    - [ingress GET /g/a/b/c, $GET /b/c/a HTTP]
    - [ingress GET /b/1, $GET /10 HTTP]
    - [ingress GET /bare/x, $GET /x HTTP]
    - [ingress GET /unset/y, $GET /x HTTP]
    - [ingress GET /q/home, $GET /index.php?page=home HTTP]
    - [ingress GET /q/home?lang=de, $GET /index.php?page=home&lang=de HTTP]
    - [ingress GET /drop/x?secret=1, $GET /x HTTP]
    - [ingress GET /args/users, $GET /admin/users HTTP]
    - [ingress GET /args/users?a=1, $GET /admin/users?a=1 HTTP]
    - [ingress GET /uri/x?a=1, $GET /bucket/uri/x?a=1 HTTP]
    - [ingress GET Shop.test:80/host, $GET /shop.test/index.html HTTP]
    - ["ingress GET /header | x-file: a b", $GET /public/a%20b HTTP]
    - ["ingress GET /header | x-file: ../secret", code 400]
    - [ingress GET /empty/x, $GET /empty/x HTTP]

# nginx: a replacement that starts with a scheme redirects
a URL as the target:
  objects:
    - {Ingress: a, paths: ["a.test/(.*) ImplementationSpecific v1"], annotations: {rewrite-target: "https://new.test/$1"}}
    - {Ingress: b, paths: [b.test/ Prefix v1], annotations: {rewrite-target: "$scheme://new.test/?"}}
  requests:
    - [ingress GET a.test/x/y, "code 302 | location: https://new.test/x/y$"]
    - [ingress GET a.test/x?a=b, "location: https://new.test/x?a=b$"]
    - [ingress GET b.test/x?a=b, "location: http://new.test/$"]

# template.go: buildProxyPass
x-forwarded-prefix:
  objects:
    - {Ingress: a, paths: ["/a(/|$)(.*) ImplementationSpecific v1"], annotations: {rewrite-target: /$2, x-forwarded-prefix: /a}}
    - {Ingress: b, paths: ["/t/([a-z]+)/(.*) ImplementationSpecific v1"], annotations: {rewrite-target: /$2, x-forwarded-prefix: /t/$1}}
    - {Ingress: c, paths: [/c Prefix v1], annotations: {x-forwarded-prefix: /c}}
  status: ["x-forwarded-prefix is not used: it needs rewrite-target"]
  requests:
    - ["ingress GET /a/x | x-forwarded-prefix: /forged", "got x-forwarded-prefix: /a$ | !forged"]
    - [ingress GET /t/acme/x, "got x-forwarded-prefix: /t/acme$"]
    - [ingress GET /c, backend v1 | !x-forwarded-prefix]

# template.go: enforceRegexModifier; controller.go sorts the locations by length
one Ingress with expressions makes all paths of the host expressions:
  objects:
    - {Ingress: regex, paths: ["a.test/foo/bar/[a-z]{3} ImplementationSpecific v1"], annotations: {use-regex: true}}
    - {Ingress: plain, paths: [a.test/foo/bar/bar Prefix v2, "a.test/v[0-9]+/ ImplementationSpecific v2", a.test/api Prefix v2, a.test/ Prefix v3]}
    - {Ingress: elsewhere, paths: [b.test/api Prefix v2]}
    - {Ingress: web/guest, paths: [a.test/guest Prefix w1]}
  requests:
    - [ingress GET a.test/foo/bar/bar, backend v1]
    - [ingress GET a.test/FOO/BAR/abcd, backend v1]
    - [ingress GET a.test/foo/bar/1, backend v3]
    - [ingress GET a.test/v12/x, backend v2]
    - [ingress GET a.test/API, backend v2]
    - [ingress GET a.test/apidocs, backend v2]
    - [ingress GET b.test/apidocs, code 404]
    - [ingress GET a.test/guests, backend v3]

# PCRE
the syntax of expressions:
  objects:
    - Ingress: i
      annotations: {use-regex: true}
      paths:
        - a.test/(?!api|büro).* ImplementationSpecific v1
        - b.test/.*(?<!\.php)$ ImplementationSpecific v1
        - c.test/(\w+)/\1$ ImplementationSpecific v1
        - d.test/a\-b\/(?<rest>.+) ImplementationSpecific v1
        - e.test/x{2}$ ImplementationSpecific v1
        - f.test/(a|a(?!x))+(?=b) ImplementationSpecific v1
    - {Ingress: rest, paths: [a.test/ Prefix v2, f.test/ Prefix v2]}
    - {Ingress: rewritten, paths: ["g.test/((?!health).*) ImplementationSpecific v1"], annotations: {rewrite-target: /app/$1}}
  status: ["!InvalidPath"]
  requests:
    - [ingress GET a.test/shop, backend v1]
    - [ingress GET a.test/api/x, backend v2]
    - [ingress GET a.test/%61pi, backend v2]
    - [ingress GET a.test/b%C3%BCro, backend v2]
    - [ingress GET b.test/a.css, backend v1]
    - [ingress GET b.test/a.php, code 404]
    - [ingress GET c.test/ab/ab, backend v1]
    - [ingress GET c.test/ab/cd, code 404]
    - [ingress GET d.test/a-b/c, backend v1]
    - [ingress GET e.test/xx, backend v1]
    - [ingress GET e.test/xxx, code 404]
    - [ingress GET f.test/aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaac, code 414]
    - [ingress GET g.test/a%20b, $GET /app/a%20b HTTP]
    - [ingress GET g.test/health, code 404]

# redirect.go; the template's `return` comes before the Lua code and the access phase
redirects:
  objects:
    - {Ingress: a, paths: [a.test/ Prefix v1], annotations: {permanent-redirect: "https://new.test"}}
    - {Ingress: b, paths: [b.test/ Prefix missing], annotations: {permanent-redirect: "https://new.test$request_uri", permanent-redirect-code: 308}}
    - {Ingress: c, paths: [c.test/old Prefix v1], annotations: {temporal-redirect: "https://t.test/", permanent-redirect: "https://p.test/"}}
    - {Ingress: d, paths: [d.test/ Prefix v1], annotations: {temporal-redirect: "https://t.test/", temporal-redirect-code: 307}}
    - {Ingress: e, paths: [e.test/ Prefix v1], annotations: {permanent-redirect: "https://new.test", permanent-redirect-code: 200}}
    - {Ingress: f, hosts: [f.test], annotations: {permanent-redirect: "https://new.test$request_uri"}}
    - {Ingress: g, paths: [g.test/ Prefix v1], annotations: {permanent-redirect: /new}}
    - {Ingress: h, paths: [h.test/ Prefix v1], annotations: {permanent-redirect: /new, relative-redirects: true}}
    - {Ingress: i, paths: [example.org/ Prefix v1], tls: [{hosts: [example.org], secretName: cert}], annotations: {permanent-redirect: "https://new.test"}}
    - {Ingress: j, paths: [j.test/ Prefix v1], annotations: {permanent-redirect: $request_uri, relative-redirects: true}}
  status: ["permanent-redirect-code is invalid | !InvalidBackend"]
  requests:
    - [ingress GET a.test/x?y, "code 301 | location: https://new.test$"]
    - [ingress POST b.test/x?y, "code 308 | location: https://new.test/x?y$"]
    - [ingress GET c.test/old, "code 302 | location: https://t.test/$"]
    - [ingress GET c.test/other, code 302]
    - [ingress GET d.test/, code 307]
    - [ingress GET e.test/, code 301]
    - [ingress GET f.test/x, "code 301 | location: https://new.test/x$"]
    - [ingress GET g.test/, "location: http://g.test/new$"]
    - [ingress GET h.test/, "location: /new$"]
    - [ingress GET example.org/, "code 301 | location: https://new.test$"]
    - [ingress GET j.test//evil.test/, "location: /evil.test/$"]

# the template: `if ($uri = /)` in the server
app-root:
  objects:
    - {Ingress: a, paths: [a.test/ Prefix v1], annotations: {app-root: /app}}
    - {Ingress: b, paths: [b.test/app Prefix v1], annotations: {app-root: /app/start}}
    - {Ingress: c, paths: [c.test/ Prefix v1], annotations: {app-root: "https://other.test"}}
    - {Ingress: web/guest, paths: [c.test/x Prefix w1], annotations: {app-root: /x}}
  status: ["app-root is invalid | Ingress guest: Conflict"]
  requests:
    - [ingress GET a.test/, "code 302 | location: http://a.test/app$"]
    - [ingress GET a.test/?x=1, "location: http://a.test/app$"]
    - ["ingress GET https://a.test/", "location: https://a.test/app$"]
    - [ingress GET a.test/other, backend v1]
    - [ingress GET b.test/, "location: http://b.test/app/start$"]
    - [ingress GET c.test/, backend v1]

# ingress.go: BuildRedirects; ngx_srv_redirect.lua
from-to-www-redirect:
  objects:
    - {Ingress: a, paths: [a.test/ Prefix v1], annotations: &www {from-to-www-redirect: true}}
    - {Ingress: b, paths: [www.b.test/ Prefix v1], annotations: *www}
    - {Ingress: c, paths: [c.test/ Prefix v1], annotations: *www}
    - {Ingress: own, paths: [www.c.test/ Prefix v2]}
    - {Ingress: secure, paths: [example.org/ Prefix v1], tls: [{hosts: [example.org], secretName: cert}], annotations: *www}
  status: ["Ingress c: Conflict The name \"www.c.test\""]
  requests:
    - [ingress GET www.a.test/x?y, "code 308 | location: http://a.test/x?y$"]
    - [ingress GET a.test/, backend v1]
    - [ingress GET b.test/x, "location: http://www.b.test/x$"]
    - [ingress GET www.c.test/, backend v2]
    - ["ingress GET https://www.example.org/x", "certificate CN=example.org | location: https://example.org/x$"]

# controller.go: createServers
server-alias:
  objects:
    - {Ingress: a, paths: [a.test/ Prefix v1], annotations: {server-alias: "b.test, *.c.test,own.test"}}
    - {Ingress: sibling, paths: [a.test/api Prefix v2]}
    - {Ingress: protected, paths: [a.test/admin Prefix v2], annotations: {allowlist-source-range: 10.0.0.0/8}}
    - {Ingress: own, paths: [own.test/ Prefix v3]}
    - {Ingress: secure, paths: [example.org/ Prefix v1], tls: [{hosts: [example.org], secretName: cert}], annotations: {server-alias: old.example.org}}
    - {Ingress: regex, paths: [r.test/ Prefix v1], annotations: {server-alias: "~^r[0-9]+$"}}
    - {Ingress: web/guest, paths: [a.test/guest Prefix w1], annotations: {server-alias: stolen.test}}
  status: ["The name \"own.test\" does not lead to | server-alias is invalid | Ingress guest: Conflict"]
  requests:
    - [ingress GET b.test/, "backend v1 | got host: b.test"]
    - [ingress GET b.test/api, backend v2]
    - [ingress GET b.test/admin, code 403]
    - [ingress GET x.c.test/, backend v1]
    - [ingress GET own.test/, backend v3]
    - [ingress GET old.example.org/, "location: https://old.example.org/$"]
    - ["ingress GET https://old.example.org/", certificate CN=example.org | backend v1]
    - [ingress GET r.test/, backend v1]
    - [ingress GET stolen.test/, code 404]

# template.go: buildServerName; controller.go: the catch-all server
hosts and default backends:
  objects:
    - {Ingress: wildcard, paths: ["*.a.test/ Prefix v1", x.a.test/ Prefix v2]}
    - {Ingress: own, hosts: [b.test], spec: {defaultBackend: &to-v2 {service: {name: v2, port: {number: 80}}}}, annotations: {rewrite-target: /x}}
    - {Ingress: all, spec: {defaultBackend: {service: {name: v3, port: {number: 80}}}}, annotations: {upstream-vhost: inner}}
  requests:
    - [ingress GET y.a.test/, backend v1]
    - [ingress GET x.a.test/, backend v2]
    - [ingress GET z.y.a.test/, backend v3]
    - [ingress GET a.test/, "backend v3 | got host: inner"]
    - [ingress GET b.test/path, backend v2$GET /path HTTP]
    - [ingress GET 192.0.2.1/, backend v3]

a parameter in a path is no reason to refuse it, unless it could avoid a protection:
  objects:
    - {Ingress: i, paths: [example.org/app Prefix v1], tls: &secure [{hosts: [example.org], secretName: cert}], annotations: {proxy-body-size: 1m}}
    - {Ingress: root, paths: [example.org/ Prefix v2]}
    - {Ingress: both, paths: [b.test/app Prefix v1, b.test/ Prefix v1], annotations: {allowlist-source-range: 127.0.0.0/8}}
  requests:
    - ["ingress GET https://example.org/app;jsessionid=1", backend v2]
    - [ingress GET b.test/app;jsessionid=1, backend v1]

# controller.go: createServers
a target that is a URL needs no path:
  objects:
    - {Ingress: i, hosts: [a.test], annotations: {rewrite-target: "https://new.test/$1"}}
  requests:
    - [ingress GET a.test/x, "code 302 | location: https://new.test/$"]
