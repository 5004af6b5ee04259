//! The settings of an IngressClass. They are in the ConfigMap that its `parameters` name, under the keys of ingress-nginx's
//! ConfigMap.

use std::collections::BTreeMap;

use k8s_openapi::api::networking::v1::IngressClass;
use trireme_controlloop::ObjectKey;

use super::tls_policy;
use crate::{
    annotations::{Annotations, Problem, items, template},
    backends::{PortReference, upstream},
    error::{AnnotationError, FrontError, ValueError},
    inputs::{Inputs, NamedCertificate},
    patterns::regex,
    proxies,
    table::{Compression, Filter, Handling, HeaderChanges, ListenerTls, TextMatch, TrustedProxies, Upstream, changeable_header},
};

/// Keys that set the annotation of the same name for all Ingresses.
const INHERITED: &str = "proxy-body-size client-body-buffer-size proxy-buffer-size proxy-request-buffering proxy-http-version \
    proxy-connect-timeout proxy-send-timeout proxy-read-timeout proxy-next-upstream proxy-next-upstream-tries \
    proxy-next-upstream-timeout proxy-cookie-domain proxy-cookie-path proxy-redirect-from proxy-redirect-to ssl-redirect \
    force-ssl-redirect relative-redirects whitelist-source-range denylist-source-range limit-rate limit-rate-after load-balance \
    upstream-hash-by custom-http-errors disable-proxy-intercept-errors";
/// With the prefix `global-`, they set those annotations for the Ingresses without an `auth-url`.
const GLOBAL_AUTH: &str = "auth-url auth-method auth-signin auth-signin-redirect-param auth-response-headers auth-request-redirect \
    auth-snippet auth-cache-key auth-cache-duration auth-always-set-cookie";
const ACME_PATH: &str = "/.well-known/acme-challenge";
/// The default of ingress-nginx.
const COMPRESSED_TYPES: &str = "application/atom+xml application/javascript application/x-javascript application/json \
    application/rss+xml application/vnd.ms-fontobject application/x-font-ttf application/x-web-app-manifest+json \
    application/xhtml+xml application/xml font/opentype image/svg+xml image/x-icon text/css text/javascript text/plain text/x-component";

#[derive(Default)]
pub struct Settings<'a> {
    /// By the name of the annotation.
    pub defaults: BTreeMap<&'static str, &'a str>,
    /// A setting that matters cannot be followed.
    pub is_closed: bool,
    pub proxies: TrustedProxies,
    pub tls: ListenerTls,
    pub default_certificate: Option<NamedCertificate>,
    pub default_backend: Option<Upstream>,
    /// They come first in each rule.
    pub blocks: Vec<Filter>,
    /// They come before the header changes from annotations.
    pub header_changes: Vec<Filter>,
    pub handling: Handling,
    pub limit_codes: [Option<u16>; 2],
    pub retries_any_method: bool,
    /// The starts of paths of Ingresses.
    pub paths_without_authentication: Vec<&'a str>,
    pub paths_without_https: Vec<&'a str>,
    pub allowed_response_headers: Option<Vec<String>>,
    pub allows_other_namespaces: bool,
    pub allows_external_names: bool,
    pub allows_passthrough: bool,
    pub forbids_snippets: bool,
    /// The private addresses that URLs and external names may have.
    pub allowed_ranges: Vec<String>,
}

/// The ConfigMap of a class. The error is for parameters of another kind.
pub fn config_map(class: &IngressClass) -> Result<Option<ObjectKey>, FrontError> {
    let Some(parameters) = class.spec.as_ref().and_then(|spec| spec.parameters.as_ref()) else { return Ok(None) };
    let is_config_map = parameters.kind == "ConfigMap" && parameters.api_group.as_deref().is_none_or(str::is_empty);
    match &parameters.namespace {
        Some(namespace) if is_config_map => Ok(Some(ObjectKey::new(namespace, &parameters.name))),
        _ => Err(FrontError::ParametersNotAConfigMap),
    }
}

impl<'a> Settings<'a> {
    pub fn for_class(class: &IngressClass, inputs: &'a Inputs) -> (Settings<'a>, Vec<Problem>) {
        static NONE: BTreeMap<String, String> = BTreeMap::new();
        let key = config_map(class).ok().flatten();
        let entries = key.as_ref().map_or(Ok(&NONE), |key| inputs.config_maps.entries(key));
        let mut keys = Annotations::of_settings(entries.as_ref().copied().unwrap_or(&NONE));
        let mut settings = Settings::read(&mut keys, key.as_ref().map_or("", |key| &key.namespace), inputs);
        let mut problems = keys.finish();
        // The ConfigMap may have the only protection of the routes.
        if let Err(why) = entries {
            let cause = format!("The settings of the class cannot be read: {why}");
            problems.push(Problem { reason: "InvalidParameters", cause, closes: true, is_inherited: false });
        }
        settings.is_closed = problems.iter().any(|problem| problem.closes);
        (settings, problems)
    }

    fn read(keys: &mut Annotations<'a>, namespace: &str, inputs: &Inputs) -> Settings<'a> {
        let mut defaults = BTreeMap::new();
        for name in INHERITED.split(' ') {
            defaults.extend(keys.text(name).map(|value| (name, value)));
        }
        for name in GLOBAL_AUTH.split(' ') {
            defaults.extend(keys.text(&format!("global-{name}")).map(|value| (name, value)));
        }
        let key = |text: &str| object_key(text, namespace);
        Settings {
            defaults,
            is_closed: false,
            proxies: proxies::read(keys),
            tls: ListenerTls {
                has_stand_in: !keys.is_on("ssl-reject-handshake"),
                without_http2: keys.flag("use-http2") == Some(false),
                policy: tls_policy::policy(keys, "ssl-protocols", "ssl-ciphers"),
                clients: None,
            },
            default_certificate: keys.try_read("default-ssl-certificate", |text| inputs.secrets.certificate(&key(text))),
            default_backend: keys.try_read("default-backend-service", |text| upstream(inputs, &key(text), PortReference::First)),
            blocks: blocks(keys),
            header_changes: header_changes(keys, namespace, inputs),
            handling: handling(keys),
            limit_codes: ["limit-req-status-code", "limit-conn-status-code"].map(|name| keys.code(name, 400, 599)),
            retries_any_method: keys.is_on("retry-non-idempotent"),
            paths_without_authentication: items(keys.text("no-auth-locations").unwrap_or(ACME_PATH)).collect(),
            paths_without_https: items(keys.text("no-tls-redirect-locations").unwrap_or(ACME_PATH)).collect(),
            allowed_response_headers: keys.header_names("global-allowed-response-headers"),
            allows_other_namespaces: keys.is_on("allow-cross-namespace-resources"),
            allows_external_names: keys.is_on("allow-external-name-services"),
            allows_passthrough: keys.flag("enable-ssl-passthrough").unwrap_or(true),
            forbids_snippets: keys.flag("allow-snippet-annotations") == Some(false),
            allowed_ranges: keys.ranges("allowed-destination-cidrs").unwrap_or_default(),
        }
    }
}

/// Reads `name` or `namespace/name`.
pub fn object_key(text: &str, own_namespace: &str) -> ObjectKey {
    let (namespace, name) = text.split_once('/').unwrap_or((own_namespace, text));
    ObjectKey::new(namespace, name)
}

fn blocks(keys: &mut Annotations<'_>) -> Vec<Filter> {
    let mut filters = Vec::new();
    filters.extend(keys.ranges("block-cidrs").map(Filter::DenySources));
    for (name, header) in [("block-user-agents", "user-agent"), ("block-referers", "referer")] {
        let matches = keys.list(name, "a list of texts and of expressions that start with ~", map_entry);
        filters.extend(matches.map(|matches| Filter::DenyHeader(header.to_owned(), matches)));
    }
    filters
}

/// The key of a line in nginx's `map`.
fn map_entry(text: &str) -> Option<TextMatch> {
    let text = text.trim_matches(['"', '\'']);
    let pattern = match (text.strip_prefix("~*"), text.strip_prefix('~')) {
        (Some(pattern), _) => format!("(?i){pattern}"),
        (None, Some(pattern)) => pattern.to_owned(),
        (None, None) => format!("(?i)^{}$", ::regex::escape(text)),
    };
    regex(&pattern).is_ok().then_some(TextMatch::Regex(pattern))
}

fn header_changes(keys: &mut Annotations<'_>, namespace: &str, inputs: &Inputs) -> Vec<Filter> {
    let listed_in = |text: &str| header_templates(&object_key(text, namespace), inputs);
    let mut filters = Vec::new();
    if keys.is_on("proxy-add-original-uri-header") {
        filters.push(Filter::SetRequestHeaders(vec![("x-original-uri".to_owned(), "$request_uri".to_owned())]));
    }
    filters.extend(keys.try_read("proxy-set-headers", listed_in).map(Filter::SetRequestHeaders));
    let hidden = keys.try_read("hide-headers", |text| items(text).map(changeable_header).collect::<Result<_, _>>());
    filters.extend(hidden.map(|remove| Filter::ResponseHeaders(HeaderChanges { remove, ..HeaderChanges::default() })));
    filters.extend(keys.try_read("add-headers", listed_in).map(Filter::SetResponseHeaders));
    filters.extend(compression(keys).map(Filter::Compress));
    filters
}

/// The headers in a ConfigMap. Their values may have variables.
pub fn header_templates(key: &ObjectKey, inputs: &Inputs) -> Result<Vec<(String, String)>, AnnotationError> {
    let mut headers = Vec::new();
    for (name, value) in inputs.config_maps.entries(key)? {
        let header = changeable_header(name)?;
        let value = template(value.trim()).map_err(|cause| ValueError::HeaderInConfigMap {
            header: name.clone(),
            config_map: key.clone(),
            cause: Box::new(cause),
        })?;
        headers.push((header, value));
    }
    Ok(headers)
}

fn compression(settings: &mut Annotations<'_>) -> Option<Compression> {
    let listed = settings.text("gzip-types").unwrap_or(COMPRESSED_TYPES);
    let compression = Compression {
        types: listed.split_whitespace().chain(["text/html"]).map(str::to_lowercase).collect(),
        level: settings.number::<u32>("gzip-level").unwrap_or(1).clamp(1, 9),
        min_bytes: settings.number("gzip-min-length").unwrap_or(256),
    };
    settings.is_on("use-gzip").then_some(compression)
}

fn handling(keys: &mut Annotations<'_>) -> Handling {
    let mut hsts = format!("max-age={}", keys.number::<u64>("hsts-max-age").unwrap_or(31_536_000));
    if keys.flag("hsts-include-subdomains").unwrap_or(true) {
        hsts += "; includeSubDomains";
    }
    if keys.is_on("hsts-preload") {
        hsts += "; preload";
    }
    Handling {
        hsts: keys.flag("hsts").unwrap_or(true).then_some(hsts),
        generates_request_id: keys.flag("generate-request-id").unwrap_or(true),
        hides_server_header: !keys.is_on("allow-backend-server-header"),
        allows_underscores: keys.is_on("enable-underscores-in-headers"),
        skips_access_log: ["disable-access-log", "disable-http-access-log"].map(|name| keys.is_on(name)).contains(&true),
        https_redirect_code: keys.code("http-redirect-code", 301, 308),
        ..Handling::of_ingress()
    }
}
