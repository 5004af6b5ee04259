//! The annotations that change responses.

use http::HeaderValue;

use super::{entries::PathEntry, scope::Scope, snippets::Snippet};
use crate::{
    annotations::Annotations,
    backends::PortReference,
    error::{AnnotationError, ValueError},
    table::{ErrorPages, Filter, HeaderChanges, ResponseRewrites, changeable_header},
};

pub fn filters(annotations: &mut Annotations<'_>, scope: Scope<'_>) -> Vec<Filter> {
    let mut filters = Vec::new();
    let set = annotations.try_read("custom-headers", |name| custom_headers(name, scope));
    filters.extend(set.map(|set| Filter::ResponseHeaders(HeaderChanges { set, ..HeaderChanges::default() })));
    let snippet = annotations.try_read("configuration-snippet", |text| snippet(text, scope));
    filters.extend(snippet.into_iter().flat_map(Snippet::filters));
    let rewrites = ResponseRewrites {
        location: location(annotations),
        cookie_domain: replacement(annotations, "proxy-cookie-domain"),
        cookie_path: replacement(annotations, "proxy-cookie-path"),
    };
    if rewrites != ResponseRewrites::default() {
        filters.push(Filter::RewriteResponse(rewrites));
    }
    let [rate, after] = ["limit-rate", "limit-rate-after"].map(|name| u64::from(annotations.number::<u32>(name).unwrap_or(0)));
    if rate > 0 {
        filters.push(Filter::Throttle { bytes_per_second: rate * 1024, after_bytes: after * 1024 });
    }
    filters
}

fn check_allowed(name: &str, scope: Scope<'_>) -> Result<(), ValueError> {
    let allowed = scope.settings.allowed_response_headers.as_ref();
    if allowed.is_some_and(|allowed| !allowed.iter().any(|allowed| allowed.eq_ignore_ascii_case(name))) {
        return Err(ValueError::HeaderNotAllowed(name.to_owned()));
    }
    Ok(())
}

fn snippet(text: &str, scope: Scope<'_>) -> Result<Snippet, ValueError> {
    if scope.settings.forbids_snippets {
        return Err(ValueError::SnippetsNotAllowed);
    }
    let snippet = Snippet::parse(text)?;
    for (name, _) in snippet.response.iter().chain(&snippet.added) {
        check_allowed(name, scope)?;
    }
    Ok(snippet)
}

fn custom_headers(config_map: &str, scope: Scope<'_>) -> Result<Vec<(String, String)>, AnnotationError> {
    let mut headers = Vec::new();
    for (name, value) in scope.inputs.config_maps.entries(&scope.key(config_map)?)? {
        check_allowed(name, scope)?;
        let value = value.trim();
        HeaderValue::try_from(value).map_err(|_| ValueError::ControlCharacterInHeader(name.clone()))?;
        headers.push((changeable_header(name)?, value.to_owned()));
    }
    Ok(headers)
}

fn location(annotations: &mut Annotations<'_>) -> Option<(String, String)> {
    let from = annotations.template("proxy-redirect-from").filter(|from| from != "off");
    let to = annotations.template("proxy-redirect-to").filter(|to| to != "off");
    match (from, to) {
        (None, None) => None,
        (Some(from), Some(to)) if from != "default" && !from.starts_with('~') => Some((from, to)),
        _ => {
            annotations.invalid("proxy-redirect-from", "it must be the start of a URL, and needs proxy-redirect-to");
            None
        }
    }
}

fn replacement(annotations: &mut Annotations<'_>, name: &str) -> Option<(String, String)> {
    let text = annotations.read(name, "\"off\", or a text and its replacement", |text| is_replacement(text).then_some(text))?;
    match unquoted_words(text)[..] {
        [from, to] => Some((from.to_owned(), to.to_owned())),
        _ => None,
    }
}

fn is_replacement(text: &str) -> bool {
    match unquoted_words(text)[..] {
        ["off"] => true,
        [from, _] => !from.starts_with('~') && !text.contains('$') && HeaderValue::try_from(text).is_ok(),
        _ => false,
    }
}

fn unquoted_words(text: &str) -> Vec<&str> {
    text.split_whitespace().map(|word| word.trim_matches('"')).collect()
}

fn parse_error_code(text: &str) -> Option<u16> {
    text.parse().ok().filter(|code| (400..600).contains(code))
}

/// Without the names of the entry's Service.
pub fn error_pages(annotations: &mut Annotations<'_>, scope: Scope<'_>) -> Option<ErrorPages> {
    let codes = annotations.list("custom-http-errors", "a list of codes from 400 to 599", parse_error_code).unwrap_or_default();
    let replaces_backend_errors = !annotations.is_on("disable-proxy-intercept-errors");
    let own = annotations.try_read("default-backend", |name| scope.backend(name, PortReference::First));
    let is_fallback = own.is_some();
    if !is_fallback && codes.is_empty() {
        return None;
    }
    let Some(server) = own.or_else(|| scope.settings.default_backend.clone()) else {
        annotations.unused("custom-http-errors", "it needs default-backend, or default-backend-service in the class");
        return None;
    };
    Some(ErrorPages {
        server,
        codes,
        replaces_backend_errors,
        is_fallback,
        service_name: String::new(),
        service_port: String::new(),
    })
}

pub fn error_pages_of(pages: &ErrorPages, entry: &PathEntry<'_>) -> Filter {
    let (service_name, service_port) = entry.service_texts();
    Filter::ErrorPages(Box::new(ErrorPages { service_name, service_port, ..pages.clone() }))
}
