# What ingress-nginx 1.15 does with `tls`, with client certificates and with TLS to backends.

# controller.go: extractTLSSecretName; lua_ingress.lua: redirect_to_https
the ways to write tls:
  objects:
    - {Secret: both, certificate: [a.test, www.a.test]}
    - {Secret: b, certificate: [b.test]}
    - {Secret: c, certificate: [c.test]}
    - {Secret: d, certificate: [d.test]}
    - {Ingress: unlisted, paths: [www.a.test/ Prefix v1, plain.test/ Prefix v1], tls: [{hosts: [a.test], secretName: both}]}
    - {Ingress: hostless, paths: [b.test/ Prefix v1], tls: [{secretName: b}]}
    - {Ingress: two, paths: [c.test/ Prefix v1, d.test/ Prefix v2], tls: [{hosts: [c.test], secretName: c}, {hosts: [d.test], secretName: d}]}
    - {Ingress: sibling, paths: [c.test/api Prefix v2]}
    - {Ingress: wildcard, paths: ["*.example.org/ Prefix v1"], tls: [{hosts: ["*.example.org"], secretName: cert}]}
    - {Ingress: secretless, paths: [y.example.org/ Prefix v2], tls: [{hosts: [y.example.org]}]}
    - {Ingress: wrong, paths: [e.test/ Prefix v1], tls: [{hosts: [e.test], secretName: d}]}
  status: ["Ingress wrong: InvalidCertificate The certificate in the Secret d is not valid for e.test | !Ingress secretless: Inv"]
  requests:
    - ["ingress GET https://www.a.test/", certificate CN=a.test | backend v1]
    - [ingress GET www.a.test/, code 308]
    - [ingress GET plain.test/, backend v1]
    - ["ingress GET https://b.test/", certificate CN=b.test]
    - [ingress GET b.test/, code 308]
    - ["ingress GET https://c.test/", certificate CN=c.test | backend v1]
    - ["ingress GET h2://d.test/", certificate CN=d.test | backend v2]
    - ["ingress GET https://c.test/ | host: d.test", certificate CN=c.test | backend v2]
    - [ingress GET c.test/api, code 308]
    - ["ingress GET https://c.test/api", certificate CN=c.test | backend v2]
    - ["ingress GET https://x.example.org/", certificate CN=example.org | backend v1]
    - [ingress GET x.example.org/, code 308]
    - ["ingress GET https://y.example.org/", certificate CN=example.org | backend v2]
    - ["ingress GET https://C.TEST/", certificate CN=c.test]

# certificate.lua; controller.go: getDefaultSSLCertificate
the default certificate:
  objects:
    - {Secret: garbage, texts: {tls.crt: hello, tls.key: world}}
    - {Ingress: none, paths: [a.example.org/ Prefix v1], tls: [{hosts: [a.example.org]}]}
    - {Ingress: missing, paths: [b.example.org/ Prefix v1], tls: [{hosts: [b.example.org], secretName: missing}]}
    - {Ingress: garbage, paths: [c.example.org/ Prefix v1], tls: [{hosts: [c.example.org], secretName: garbage}]}
    - {Ingress: plain, paths: [d.example.org/ Prefix v1]}
    - {Ingress: web/wrong, paths: [e.example.org/ Prefix w1], tls: [{hosts: [e.example.org], secretName: cert}]}
    - {Ingress: empty, paths: [f.example.org/ Prefix v1], tls: [{}]}
  status: ["Ingress none: InvalidCertificate | Ingress missing: InvalidCertificate | its tls.crt has no readable certificate"]
  requests:
    - ["ingress GET https://a.example.org/", &stand-in certificate CN=Trireme Gateway Default Certificate | backend v1]
    - [ingress GET a.example.org/, code 308]
    - ["ingress GET https://b.example.org/", *stand-in]
    - ["ingress GET https://c.example.org/", *stand-in]
    - ["ingress GET https://d.example.org/", *stand-in]
    - [ingress GET d.example.org/, backend v1]
    - ["ingress GET https://192.0.2.1/", Default Certificate | code 404]
  then:
    - settings: {default-ssl-certificate: infra/cert}
      status: ["!Ingress none: InvalidCertificate"]
      requests:
        - ["ingress GET https://a.example.org/", &default certificate CN=example.org | backend]
        - ["ingress GET https://b.example.org/", *default]
        - ["ingress GET https://d.example.org/", *default]
        - [ingress GET d.example.org/, backend v1]
        - ["ingress GET https://e.example.org/", *default]
        - [ingress GET f.example.org/, code 308]
    - settings: {ssl-reject-handshake: true}
      requests: [["ingress GET https://unknown.test/", no connection], ["ingress GET https://e.example.org/", certificate CN=web.test]]

# lua_ingress.lua
the redirect to HTTPS and HSTS:
  objects:
    - {Ingress: a, paths: [example.org/ Prefix v1], tls: &secure [{hosts: [example.org], secretName: cert}]}
    - {Ingress: open, paths: [example.org/open Prefix v2], annotations: {ssl-redirect: false}}
    - {Ingress: forced, paths: [example.org/forced Prefix v2], annotations: {ssl-redirect: false, force-ssl-redirect: true, preserve-trailing-slash: true}}
    - {Ingress: solver, paths: [example.org/.well-known/acme-challenge/token Exact v3]}
  status: ["!Annotation"]
  requests:
    - ["ingress POST example.org/x?y | host: example.org:8080", "code 308 | location: https://example.org/x?y$ | !strict-transport"]
    - [ingress GET example.org/open, backend v2 | !strict-transport]
    - [ingress GET example.org/forced/, "location: https://example.org/forced/$"]
    - [ingress GET example.org/.well-known/acme-challenge/token, backend v3]
    - ["ingress GET https://example.org/", "strict-transport-security: max-age=31536000; includeSubDomains$ | got x-forwarded-port: 443"]
    - ["ingress GET https://example.org/ | x-v1-set: strict-transport-security=max-age=1", "!$strict-transport-security: max-age=1$"]
  then:
    - settings: {hsts-max-age: 60, hsts-include-subdomains: false, hsts-preload: true, http-redirect-code: 301, no-tls-redirect-locations: /forced}
      requests:
        - ["ingress GET https://example.org/", "strict-transport-security: max-age=60; preload$"]
        - [ingress GET example.org/, code 301]
        - [ingress GET example.org/forced, backend v2]
    - settings: {hsts: false, ssl-redirect: false}
      requests: [["ingress GET https://example.org/", "!strict-transport"], [ingress GET example.org/, backend v1]]

# controller.go: getConfiguration; pkg/tcpproxy
ssl-passthrough:
  objects:
    - {Service: secure, certificate: [backend.test]}
    - {Secret: users, texts: {auth: "ann:{PLAIN}secret"}}
    - {Ingress: a, paths: [a.test/ Prefix secure, a.test/hidden Prefix v1], annotations: {ssl-passthrough: true, server-alias: alias.test}}
    - {Ingress: listed, paths: [b.test/ ImplementationSpecific secure], tls: [{hosts: [b.test]}], annotations: {ssl-passthrough: true, backend-protocol: HTTPS}}
    - {Ingress: ended, paths: [example.org/ Prefix v1, own.w.test/ Prefix v1], tls: *secure}
    - {Ingress: wildcard, paths: ["*.w.test/ Prefix secure"], annotations: {ssl-passthrough: true}}
    - {Ingress: rootless, paths: [c.test/app Prefix secure], annotations: {ssl-passthrough: true}}
    - {Ingress: internal, paths: [d.test/ Prefix secure], annotations: {ssl-passthrough: true, allowlist-source-range: 10.0.0.0/8}}
    - {Ingress: login, paths: [e.test/ Prefix secure], annotations: {ssl-passthrough: true, auth-type: basic, auth-secret: users}}
    - {Ingress: web/guest, paths: [example.org/guest Prefix w1], annotations: {ssl-passthrough: true}}
  status: ["\"/hidden\" of a.test gets no HTTPS requests | it needs the path / | could not authenticate | Ingress guest: Conflict | !Ingress listed: Inv"]
  requests:
    - ["ingress GET https://a.test/x", certificate CN=backend.test | with TLS for a.test | !x-forwarded]
    - ["ingress GET https://a.test/hidden", backend secure]
    - ["ingress GET https://alias.test/", certificate CN=backend.test]
    - [ingress GET a.test/, "backend secure with TLS | got x-forwarded-proto: http$"]
    - ["ingress GET https://b.test/", certificate CN=backend.test]
    - [ingress GET b.test/, code 308]
    - ["ingress GET https://example.org/", certificate CN=example.org | backend v1]
    - ["ingress GET https://example.org/ | host: a.test", code 421]
    - ["ingress GET https://x.w.test/", certificate CN=backend.test]
    - ["ingress GET https://own.w.test/", Default Certificate | backend v1]
    - ["ingress GET https://c.test/app", Default Certificate | backend secure with TLS]
    - ["ingress GET https://d.test/", no connection]
    - ["ingress GET https://e.test/", code 401]
  then:
    - settings: {enable-ssl-passthrough: false}
      requests: [["ingress GET https://b.test/", Default Certificate | backend secure with TLS]]

# authtls/main.go; the template's SERVER
client certificates:
  objects:
    - {Secret: ca, certificate: [ca], authority: true}
    - {Secret: ann, certificate: [ann], issuer: ca}
    - {Secret: bob, certificate: [bob], issuer: ca}
    - {Secret: middle, certificate: [middle], issuer: ca, authority: true}
    - {Secret: lower, certificate: [lower], issuer: middle, authority: true}
    - {Secret: near, certificate: [near], issuer: middle}
    - {Secret: far, certificate: [far], issuer: lower}
    - {Secret: minted, certificate: [minted], issuer: ann}
    - {Secret: other-ca, certificate: [other], authority: true}
    - {Secret: stranger, certificate: [ann], issuer: other-ca}
    - {Ingress: required, paths: [on.example.org/ Prefix v1], tls: &wildcard [{hosts: ["*.example.org"], secretName: cert}], annotations: {auth-tls-secret: infra/ca}}
    - {Ingress: sibling, paths: [on.example.org/sibling Prefix v2, open.example.org/ Prefix v2], annotations: {ssl-redirect: false}}
    - {Ingress: solver, paths: [on.example.org/.well-known/acme-challenge/token Exact v3]}
    - {Ingress: second, paths: [on.example.org/second Prefix v2], annotations: {auth-tls-secret: infra/other-ca}}
    - {Ingress: other, paths: [other.example.org/ Prefix v1], annotations: {auth-tls-secret: infra/other-ca}}
    - {Ingress: deep, paths: [deep.example.org/ Prefix v1], annotations: {auth-tls-secret: ca, auth-tls-verify-depth: 2, auth-tls-pass-certificate-to-upstream: true}}
    - {Ingress: optional, paths: [optional.example.org/ Prefix v1], annotations: {auth-tls-secret: infra/ca, auth-tls-verify-client: optional}}
    - {Ingress: lax, paths: [lax.example.org/ Prefix v1], annotations: {auth-tls-secret: infra/ca, auth-tls-verify-client: optional_no_ca}}
    - {Ingress: unchecked, paths: [off.example.org/ Prefix v1], annotations: {auth-tls-secret: infra/ca, auth-tls-verify-client: "off"}}
    - {Ingress: named, paths: [named.example.org/ Prefix v1], annotations: {auth-tls-secret: infra/ca, auth-tls-match-cn: "CN=(ann|eve)"}}
    - {Ingress: page, paths: [page.example.org/ Prefix v1], annotations: {auth-tls-secret: infra/ca, auth-tls-error-page: "https://help.test/cert"}}
    - {Ingress: part, paths: [part.w.test/api Prefix v1], annotations: {auth-tls-secret: infra/ca}}
    - {Ingress: rest, paths: ["*.w.test/ Prefix v2"]}
    - {Ingress: web/foreign, paths: [foreign.test/ Prefix w1], annotations: {auth-tls-secret: infra/ca}}
    - {Ingress: web/guest, paths: [open.example.org/guest Prefix w1], annotations: {auth-tls-secret: web/cert}}
  status: ["Ingress second: Conflict | is in another namespace"]
  requests:
    - ["ingress GET https://on.example.org/ | certificate: ann", "got ssl-client-verify: SUCCESS | got ssl-client-subject-dn: CN=ann | got ssl-client-issuer-dn: CN=ca"]
    - ["ingress GET h2://on.example.org/ | certificate: ann | ssl-client-cert: forged | ssl-client-subject-dn: forged", "backend v1 | !forged"]
    - ["ingress GET https://on.example.org/", code 400]
    - ["ingress GET https://on.example.org/ | certificate: stranger", code 400]
    - ["ingress GET https://on.example.org/ | certificate: minted", code 400]
    - ["ingress GET https://on.example.org/ | certificate: near", backend v1]
    - ["ingress GET https://on.example.org/ | certificate: far", code 400]
    - [ingress GET on.example.org/, code 308]
    - ["ingress GET https://on.example.org/sibling", code 400]
    - ["ingress GET https://on.example.org/sibling | certificate: ann", backend v2]
    - [ingress GET on.example.org/sibling, code 400]
    - [ingress GET on.example.org/.well-known/acme-challenge/token, backend v3]
    - ["ingress GET https://on.example.org/second | certificate: ann", code 503]
    - ["ingress GET https://open.example.org/ | host: on.example.org", code 421]
    - ["ingress GET https://other.example.org/ | certificate: stranger | host: on.example.org", code 421]
    - ["ingress GET https://open.example.org/", backend v2 | !ssl-client]
    - ["ingress GET https://open.example.org/guest | certificate: web/cert", code 503]
    - ["ingress GET https://deep.example.org/ | certificate: far", "got ssl-client-cert: -----BEGIN%20CERTIFICATE-----%0AMII"]
    - ["ingress GET https://optional.example.org/ | ssl-client-subject-dn: forged", "got ssl-client-verify: NONE | !forged"]
    - ["ingress GET https://optional.example.org/ | certificate: stranger", code 400]
    - ["ingress GET https://lax.example.org/ | certificate: stranger", "got ssl-client-verify: FAILED:"]
    - ["ingress GET https://off.example.org/", backend v1]
    - ["ingress GET https://named.example.org/ | certificate: ann", backend v1]
    - ["ingress GET https://named.example.org/ | certificate: bob", code 403]
    - ["ingress GET https://page.example.org/", "code 302 | location: https://help.test/cert$"]
    - ["ingress GET https://part.w.test/other", code 400]
    - ["ingress GET https://part.w.test/other | certificate: ann", code 404]
    - ["ingress GET https://foreign.test/ | certificate: ann", code 503]
  then:
    - settings: {allow-cross-namespace-resources: true}
      requests: [["ingress GET https://foreign.test/ | certificate: ann", backend web/w1]]

# proxyssl/main.go
TLS to backends:
  objects:
    - {Service: secure, certificate: [backend.test, secure.infra.svc]}
    - {Secret: own, certificate: [gateway], trusts: secure}
    - {Ingress: plain, paths: [/plain Prefix secure], annotations: {backend-protocol: HTTPS}}
    - {Ingress: client, paths: [/client Prefix secure], annotations: &own {backend-protocol: HTTPS, proxy-ssl-secret: infra/own}}
    - {Ingress: named, paths: [/named Prefix secure], annotations: {<<: *own, proxy-ssl-verify: "on", proxy-ssl-name: backend.test}}
    - {Ingress: sni, paths: [/sni Prefix secure], annotations: {<<: *own, proxy-ssl-name: backend.test, proxy-ssl-server-name: "on"}}
    - {Ingress: service, paths: [/service Prefix secure], annotations: {<<: *own, proxy-ssl-verify: "on"}}
    - {Ingress: wrong, paths: [/wrong Prefix secure], annotations: {<<: *own, proxy-ssl-verify: "on", proxy-ssl-name: other.test}}
    - {Ingress: stranger, paths: [/stranger Prefix secure], annotations: {<<: *own, proxy-ssl-verify: "on", proxy-ssl-secret: infra/cert}}
    - {Ingress: missing, paths: [/missing Prefix secure], annotations: {<<: *own, proxy-ssl-secret: infra/missing}}
    - {Ingress: old, paths: [/old Prefix secure], annotations: {<<: *own, proxy-ssl-protocols: TLSv1.2, proxy-ssl-ciphers: "HIGH:!AES"}}
    - {Ingress: unusable, paths: [/unusable Prefix secure], annotations: {<<: *own, proxy-ssl-protocols: TLSv1.2, proxy-ssl-ciphers: aRSA}}
  requests:
    - [ingress GET /plain, with TLS for nobody$]
    - [ingress GET /client, with TLS for nobody from CN=gateway]
    - [ingress GET /named, with TLS for nobody]
    - [ingress GET /sni, with TLS for backend.test]
    - [ingress GET /service, backend secure]
    - [ingress GET /wrong, code 502]
    - [ingress GET /stranger, code 502]
    - [ingress GET /missing, code 503]
    - [ingress GET /old, backend secure]
    - [ingress GET /unusable, code 502]
