//! Where the API server sends the requests of an admission or conversion webhook.

use trireme_primitives::names;
use trireme_schema::json::Json;

use super::Field;

const URL_FORMAT: &str = "desired format: https://host[/path]";

impl Field<'_> {
    /// A `WebhookClientConfig`, without its `caBundle`.
    pub fn webhook_client_config(&self) {
        match (self.given("url"), self.given("service")) {
            (Some(url), None) => validate_url(&url),
            (None, Some(service)) => {
                service.at("name").require();
                service.at("namespace").require();
                service.at("port").service_reference_port();
                validate_path(&service.at("path"));
            }
            _ => self.missing("exactly one of url or service is required"),
        }
    }

    pub fn service_reference_port(&self) {
        for why in names::is_port_number(self.int()).iter() {
            self.invalid(format!("port is not valid: {why}"));
        }
    }
}

fn validate_path(path: &Field) {
    let mut letters = path.text().chars();
    match letters.next() {
        None => return,
        Some('/') if letters.as_str().is_empty() => return,
        Some('/') => {}
        Some(_) => path.invalid("must start with a '/'"),
    }
    let rest = letters.as_str();
    for (position, segment) in rest.strip_suffix('/').unwrap_or(rest).split('/').enumerate() {
        if segment.is_empty() {
            path.invalid(format!("segment[{position}] may not be empty"));
        } else {
            for why in names::is_dns1123_subdomain(segment).iter() {
                path.invalid(format!("segment[{position}]: {why}"));
            }
        }
    }
}

fn validate_url(url: &Field) {
    let (rest, fragment) = url.text().split_once('#').unwrap_or((url.text(), ""));
    let (location, query) = rest.split_once('?').unwrap_or((rest, ""));
    let (scheme, rest) = location.split_once(':').filter(|(scheme, _)| !scheme.contains('/')).unwrap_or(("", location));
    let authority = rest.strip_prefix("//").and_then(|rest| rest.split('/').next()).unwrap_or_default();
    let (user, host) = authority.rsplit_once('@').map_or((None, authority), |(user, host)| (Some(user), host));
    if let Some(why) = location_error(location).or_else(|| host_error(host)) {
        return url.missing(format!("url must be a valid URL: parse {}: {why}; {URL_FORMAT}", url.value()));
    }
    if !scheme.eq_ignore_ascii_case("https") {
        url.invalid_value(scheme.to_lowercase(), format!("'https' is the only allowed URL scheme; {URL_FORMAT}"));
    }
    if host.is_empty() {
        url.invalid_value("", format!("host must be specified; {URL_FORMAT}"));
    }
    if let Some(user) = user {
        url.invalid_value(user, "user information is not permitted in the URL");
    }
    for (part, name) in [(fragment, "fragments"), (query, "query parameters")].iter().filter(|(part, _)| !part.is_empty()) {
        url.invalid_value(*part, format!("{name} are not permitted in the URL"));
    }
}

fn location_error(location: &str) -> Option<String> {
    if location.contains(|letter: char| letter.is_ascii_control()) {
        return Some("net/url: invalid control character in URL".to_owned());
    }
    if location.starts_with(':') {
        return Some("missing protocol scheme".to_owned());
    }
    let mut escapes = location.split('%').skip(1).map(|rest| rest.chars().take(2).collect::<String>());
    let wrong = escapes.find(|digits| digits.chars().filter(char::is_ascii_hexdigit).count() != 2);
    wrong.map(|digits| format!("invalid URL escape \"%{digits}\""))
}

fn host_error(host: &str) -> Option<String> {
    let after_address = match host.rsplit_once(']') {
        None if host.starts_with('[') => return Some("missing ']' in host".to_owned()),
        None => host,
        Some((_, rest)) => rest,
    };
    match after_address.rsplit_once(':') {
        Some((_, port)) if !port.bytes().all(|digit| digit.is_ascii_digit()) => {
            Some(format!("invalid port \":{port}\" after host"))
        }
        _ => host
            .matches([' ', '\\', '^', '`', '{', '|', '}'])
            .next()
            .map(|wrong| format!("invalid character {wrong:?} in host name")),
    }
}
