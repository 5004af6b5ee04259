//! The annotations and settings of ingress-nginx that are harmless to leave unread, and why. `docs/reference/ingress-nginx.md`
//! lists them.

pub enum Inert {
    /// The gateway always does what the value asks for.
    Satisfied,
    Because(&'static str),
}

/// Names, and the value that the gateway satisfies.
const SATISFIED: [(&str, &str); 14] = [
    ("proxy-buffering", "off"),
    ("proxy-max-temp-file-size", "0"),
    ("preserve-trailing-slash", "true"),
    ("session-cookie-change-on-failure", "true"),
    ("use-port-in-redirects", "false"),
    ("service-upstream", "false"),
    ("http2-push-preload", "false"),
    ("enable-rewrite-log", "false"),
    ("enable-opentelemetry", "false"),
    ("enable-modsecurity", "false"),
    ("enable-owasp-core-rules", "false"),
    ("enable-owasp-modsecurity-crs", "false"),
    ("enable-brotli", "false"),
    ("server-tokens", "false"),
];

/// The start of a name, and the reason. The first that matches counts.
const REASONS: [(&str, &str); 30] = [
    ("proxy-buffer", "responses are passed on as they arrive"),
    ("proxy-busy-buffers-size", "responses are passed on as they arrive"),
    ("proxy-max-temp-file-size", "responses are passed on as they arrive"),
    ("preserve-trailing-slash", "a redirect to HTTPS always keeps the path as it is"),
    ("use-port-in-redirects", "a redirect to HTTPS always leads to port 443"),
    ("service-upstream", "the gateway chooses endpoints itself, so that it can avoid those that fail"),
    ("http2-push-preload", "browsers and nginx have removed HTTP/2 server push"),
    ("enable-rewrite-log", "the gateway has no debug log for rewrites"),
    ("enable-opentelemetry", "the gateway passes trace headers on, but records no spans"),
    ("opentelemetry-", "the gateway passes trace headers on, but records no spans"),
    ("modsecurity-transaction-id", "the gateway has no ModSecurity"),
    ("fastcgi-", "the gateway does not speak FastCGI"),
    ("auth-keepalive", "connections to the authentication server are always reused"),
    ("enable-auth-access-log", "requests to the authentication server are not logged"),
    ("auth-tls-", "it needs auth-tls-secret"),
    ("auth-signin", "it needs auth-url"),
    ("auth-method", "it needs auth-url"),
    ("auth-re", "it needs auth-url or auth-type"),
    ("auth-cache-", "it needs auth-url and auth-cache-key"),
    ("auth-always-set-cookie", "it needs auth-url"),
    ("auth-proxy-set-headers", "it needs auth-url"),
    ("proxy-ssl-verify-depth", "the chain of a backend's certificate may have any length"),
    ("proxy-ssl-", "it needs a backend-protocol with TLS"),
    ("session-cookie-change-on-failure", "a client always moves to another endpoint when its own fails"),
    ("session-cookie-", "it needs affinity: cookie"),
    ("affinity-", "it needs affinity: cookie"),
    ("canary-", "it needs canary: \"true\""),
    ("cors-", "it needs enable-cors: \"true\""),
    ("mirror-", "it needs mirror-target"),
    ("upstream-hash-by-", "it needs upstream-hash-by and upstream-hash-by-subset"),
];

pub fn lookup(name: &str, value: &str) -> Option<Inert> {
    if SATISFIED.iter().any(|(known, satisfied)| *known == name && satisfied.eq_ignore_ascii_case(value)) {
        return Some(Inert::Satisfied);
    }
    REASONS.iter().find(|(start, _)| name.starts_with(start)).map(|(_, why)| Inert::Because(why))
}
