//! Changes of headers: those that a route asks for, and those that every proxy makes.

use http::{
    HeaderMap, HeaderName, HeaderValue,
    header::{self, CONNECTION, COOKIE, TE, UPGRADE},
};
use trireme_gateway_rules::table;

#[derive(Clone, Default)]
pub struct HeaderChanges {
    pub set: Vec<(HeaderName, HeaderValue)>,
    pub add: Vec<(HeaderName, HeaderValue)>,
    pub remove: Vec<HeaderName>,
}

impl HeaderChanges {
    pub fn new(changes: &table::HeaderChanges) -> Option<HeaderChanges> {
        Some(HeaderChanges {
            set: changes.set.iter().map(parse_header).collect::<Option<_>>()?,
            add: changes.add.iter().map(parse_header).collect::<Option<_>>()?,
            remove: changes.remove.iter().map(|name| name.parse().ok()).collect::<Option<_>>()?,
        })
    }

    pub fn apply(&self, headers: &mut HeaderMap) {
        for name in &self.remove {
            headers.remove(name);
        }
        for (name, value) in &self.set {
            headers.insert(name, value.clone());
        }
        for (name, value) in &self.add {
            headers.append(name, value.clone());
        }
    }
}

fn parse_header((name, value): &(String, String)) -> Option<(HeaderName, HeaderValue)> {
    Some((HeaderName::try_from(name).ok()?, HeaderValue::try_from(value).ok()?))
}

/// The items of all lines of a header whose value is a list.
pub fn items<'a>(headers: &'a HeaderMap, name: &HeaderName, separator: char) -> impl Iterator<Item = &'a str> + use<'a> {
    let lines = headers.get_all(name).into_iter().filter_map(|value| std::str::from_utf8(value.as_bytes()).ok());
    lines.flat_map(move |line| line.split(separator)).map(str::trim)
}

pub fn cookie<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    items(headers, &COOKIE, ';').find_map(|cookie| cookie.strip_prefix(name)?.strip_prefix('='))
}

/// Removes a header in all spellings that a server in the style of CGI takes for it.
pub fn remove_all_spellings(headers: &mut HeaderMap, name: &HeaderName) {
    let alike =
        headers.keys().filter(|other| other.as_str().len() == name.as_str().len() && with_hyphens(other) == with_hyphens(name));
    for other in alike.cloned().collect::<Vec<_>>() {
        headers.remove(other);
    }
}

fn with_hyphens(name: &HeaderName) -> String {
    name.as_str().replace(|it: char| !it.is_ascii_alphanumeric(), "-")
}

/// HTTP/2 may send each cookie by itself, and HTTP/1 may not.
pub fn join_cookies(headers: &mut HeaderMap) {
    if headers.get_all(COOKIE).iter().nth(1).is_some() {
        let cookies: Vec<&[u8]> = headers.get_all(COOKIE).iter().map(HeaderValue::as_bytes).collect();
        if let Ok(joined) = HeaderValue::try_from(cookies.join(&b"; "[..])) {
            headers.insert(COOKIE, joined);
        }
    }
}

/// The protocol that the client wants to switch to. Never another HTTP: its requests would pass no route.
pub fn upgrade(headers: &HeaderMap) -> Option<HeaderValue> {
    let protocol = headers.get(UPGRADE)?;
    let name = protocol.to_str().ok()?.to_lowercase();
    let is_asked = items(headers, &CONNECTION, ',').any(|option| option.eq_ignore_ascii_case("upgrade"));
    (is_asked && !["h2", "http", "tls"].iter().any(|other| name.contains(other))).then(|| protocol.clone())
}

pub fn ask_for_upgrade(headers: &mut HeaderMap, protocol: HeaderValue) {
    headers.insert(CONNECTION, HeaderValue::from_static("upgrade"));
    headers.insert(UPGRADE, protocol);
}

fn is_hop_by_hop(name: &HeaderName) -> bool {
    matches!(name.as_str(), "connection" | "keep-alive" | "proxy-connection" | "te" | "transfer-encoding" | "upgrade" | "expect")
}

/// Removes what belongs to one connection (RFC 9110, 7.6.1). gRPC needs `TE: trailers`.
pub fn remove_hop_by_hop(headers: &mut HeaderMap) {
    let mut names: Vec<HeaderName> = headers.keys().filter(|name| is_hop_by_hop(name)).cloned().collect();
    if names.is_empty() {
        return;
    }
    let takes_trailers = names.contains(&TE) && items(headers, &TE, ',').any(|coding| coding == "trailers");
    let options = items(headers, &CONNECTION, ',').filter(|option| !option.eq_ignore_ascii_case("keep-alive"));
    names.extend(options.filter_map(|option| option.parse().ok()).filter(|name| name != header::HOST));
    for name in names {
        headers.remove(name);
    }
    if takes_trailers {
        headers.insert(TE, HeaderValue::from_static("trailers"));
    }
}

pub fn remove_hop_by_hop_of_response(headers: &mut HeaderMap) {
    // hyper has read the chunks, so a length beside them is wrong.
    if headers.contains_key(header::TRANSFER_ENCODING) {
        headers.remove(header::CONTENT_LENGTH);
    }
    remove_hop_by_hop(headers);
}
