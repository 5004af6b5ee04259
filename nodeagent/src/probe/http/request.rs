//! The request of an `httpGet` action (`pkg/probe/http/request.go`), byte for byte as Go sends it. No I/O.

use std::fmt::Write;

use k8s_openapi::api::core::v1::HTTPGetAction;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, percent_encode};
use url::Url;

use crate::{go_text::quote, probe::tcp::authority};

/// What Go escapes in a path.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'_')
    .remove(b'.')
    .remove(b'~')
    .remove(b'$')
    .remove(b'&')
    .remove(b'+')
    .remove(b',')
    .remove(b'/')
    .remove(b':')
    .remove(b';')
    .remove(b'=')
    .remove(b'@');
/// A path with only these, letters and digits counts as escaped already.
const KEPT: &[u8] = b"-_.~$&+,/:;=@!'()*[]%";
/// They come first, or describe a body that a GET request does not have.
const SPECIAL_HEADERS: [&str; 5] = ["Host", "User-Agent", "Content-Length", "Transfer-Encoding", "Trailer"];

/// Why a request cannot be built. The messages are those that Go's client gives the kubelet.
#[derive(Debug, thiserror::Error)]
pub enum RequestError {
    #[error("failed to parse Location header {}: {cause}", quote(.location))]
    InvalidLocation { location: String, cause: url::ParseError },
    #[error("unsupported protocol scheme {}", quote(.scheme))]
    UnsupportedScheme { scheme: String },
    #[error("net/http: invalid header field value for {}", quote(.name))]
    InvalidHeader { name: String },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scheme {
    Http,
    Https,
}

#[derive(Clone, Debug)]
pub struct Request {
    pub(super) scheme: Scheme,
    pub(super) host: String,
    pub(super) port: u16,
    /// Host and port as the URL spells them.
    authority: String,
    /// The escaped path and the query. May be empty.
    target: String,
    /// The names are in their canonical form.
    headers: Vec<(String, String)>,
}

impl Request {
    pub fn new(action: &HTTPGetAction, pod_address: &str, port: u16, user_agent: &str) -> Self {
        let host = action.host.as_deref().filter(|host| !host.is_empty()).unwrap_or(pod_address);
        let headers = action.http_headers.iter().flatten();
        let mut request = Self {
            scheme: if action.scheme.as_deref() == Some("HTTPS") { Scheme::Https } else { Scheme::Http },
            host: host.to_owned(),
            port,
            authority: authority(host, port),
            target: target(action.path.as_deref().unwrap_or_default()),
            headers: headers.map(|header| (canonical(&header.name), header.value.clone())).collect(),
        };
        if request.header("User-Agent").is_none() {
            request.headers.push(("User-Agent".to_owned(), user_agent.to_owned()));
        }
        match request.header("Accept") {
            None => request.headers.push(("Accept".to_owned(), "*/*".to_owned())),
            Some("") => request.remove_header("Accept"),
            Some(_) => {}
        }
        request
    }

    pub fn authority(&self) -> &str {
        &self.authority
    }

    pub(super) fn url(&self) -> String {
        let scheme = if self.scheme == Scheme::Https { "https" } else { "http" };
        format!("{scheme}://{}{}", self.authority, self.target)
    }

    /// The same request without TLS, and so without credentials.
    pub fn in_plain_text(mut self) -> Self {
        self.scheme = Scheme::Http;
        self.remove_header("Authorization");
        self
    }

    /// The request that follows a redirect. `None` if it leads to another host.
    pub(super) fn redirected(&self, location: &str) -> Result<Option<Self>, RequestError> {
        let invalid = |cause| RequestError::InvalidLocation { location: location.to_owned(), cause };
        let own = Url::parse(&self.url()).map_err(invalid)?;
        let next = own.join(location).map_err(invalid)?;
        if next.host() != own.host() {
            return Ok(None);
        }
        let (scheme, default_port) = match next.scheme() {
            "http" => (Scheme::Http, 80),
            "https" => (Scheme::Https, 443),
            other => return Err(RequestError::UnsupportedScheme { scheme: other.to_owned() }),
        };
        let mut request = Self {
            scheme,
            host: self.host.clone(),
            port: next.port().unwrap_or(default_port),
            authority: next[url::Position::BeforeHost..url::Position::AfterPort].to_owned(),
            target: next[url::Position::BeforePath..url::Position::AfterQuery].to_owned(),
            headers: self.headers.clone(),
        };
        // A location with a scheme names the host itself.
        if Url::parse(location).is_ok() {
            request.remove_header("Host");
        }
        Ok(Some(request))
    }

    /// The request line and the headers. Fails if a header's value would end its line.
    pub(super) fn head(&self) -> Result<String, RequestError> {
        if let Some((name, _)) =
            self.headers.iter().find(|(name, value)| has_control_character(name) || has_control_character(value))
        {
            return Err(RequestError::InvalidHeader { name: name.clone() });
        }
        let host = self.header("Host").filter(|host| !host.is_empty()).unwrap_or(&self.authority);
        let mut lines = vec![("Host", host)];
        lines.extend(self.header("User-Agent").filter(|agent| !agent.is_empty()).map(|agent| ("User-Agent", agent)));
        let first_ordinary = lines.len();
        let ordinary = self.headers.iter().filter(|(name, _)| !SPECIAL_HEADERS.contains(&name.as_str()));
        lines.extend(ordinary.map(|(name, value)| (name.as_str(), value.as_str())));
        lines[first_ordinary..].sort_by_key(|(name, _)| *name);
        let connection = self.header("Connection").unwrap_or_default().to_ascii_lowercase();
        let is_upgrade = connection.contains("upgrade") && self.header("Upgrade").is_some();
        if !connection.contains("close") && !is_upgrade {
            lines.push(("Connection", "close"));
        }
        let root = if self.target.starts_with('/') { "" } else { "/" };
        let mut head = format!("GET {root}{} HTTP/1.1\r\n", self.target);
        for (name, value) in lines {
            // Writing to a String cannot fail.
            let _ = write!(head, "{name}: {}\r\n", value.trim_matches([' ', '\t']));
        }
        Ok(head + "\r\n")
    }

    fn header(&self, wanted: &str) -> Option<&str> {
        self.headers.iter().find(|(name, _)| name == wanted).map(|(_, value)| value.as_str())
    }

    fn remove_header(&mut self, unwanted: &str) {
        self.headers.retain(|(name, _)| name != unwanted);
    }
}

fn has_control_character(text: &str) -> bool {
    text.chars().any(|character| character.is_ascii_control() && character != '\t')
}

/// `x-api-key` becomes `X-Api-Key`.
fn canonical(name: &str) -> String {
    let mut canonical = String::new();
    for character in name.chars() {
        let starts_word = canonical.is_empty() || canonical.ends_with('-');
        canonical.push(if starts_word { character.to_ascii_uppercase() } else { character.to_ascii_lowercase() });
    }
    canonical
}

/// The kubelet reads the field `path` as a URL, and takes its path and its query. If it is no URL, all of it is the path.
fn target(text: &str) -> String {
    let (reference, _fragment) = text.split_once('#').unwrap_or((text, ""));
    let (path, query) = reference.split_at(reference.find('?').unwrap_or(reference.len()));
    let path = without_authority(path);
    let is_url = has_valid_escapes(path) && !reference.bytes().any(|byte| byte.is_ascii_control());
    let target = if !is_url {
        percent_encode(text.as_bytes(), ESCAPED).to_string()
    } else if path.bytes().all(|byte| byte.is_ascii_alphanumeric() || KEPT.contains(&byte)) {
        format!("{path}{query}")
    } else {
        let decoded: Vec<u8> = percent_decode_str(path).collect();
        format!("{}{query}", percent_encode(&decoded, ESCAPED))
    };
    if target.is_empty() || target.starts_with(['/', '?']) { target } else { format!("/{target}") }
}

fn without_authority(path: &str) -> &str {
    let rest = ["http://", "https://", "//"].iter().find_map(|start| path.strip_prefix(start));
    match rest {
        Some(rest) if !path.starts_with("///") => &rest[rest.find('/').unwrap_or(rest.len())..],
        _ => path,
    }
}

fn has_valid_escapes(path: &str) -> bool {
    path.split('%').skip(1).all(|rest| rest.as_bytes().get(..2).is_some_and(|digits| digits.iter().all(u8::is_ascii_hexdigit)))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn request(action: Value) -> Request {
        Request::new(&serde_json::from_value(action).unwrap(), "10.0.0.7", 8080, "kube-probe/1")
    }

    fn with_headers(headers: &[(&str, &str)]) -> Request {
        let headers: Vec<Value> = headers.iter().map(|(name, value)| json!({ "name": name, "value": value })).collect();
        request(json!({ "port": 1, "httpHeaders": headers }))
    }

    #[test]
    fn the_path_is_escaped_and_the_query_is_not() {
        for (path, expected) in [
            ("", ""),
            ("ok", "/ok"),
            ("?a=1", "?a=1"),
            ("/a b", "/a%20b"),
            ("/é", "/%C3%A9"),
            ("/a%2Fb(1)", "/a%2Fb(1)"),
            ("/a%2Fb (1)", "/a/b%20%281%29"),
            ("/ok?q=\"up\"&p=100%", "/ok?q=\"up\"&p=100%"),
            ("/ok#part", "/ok"),
            ("/100%?a", "/100%25%3Fa"),
            ("/a?b\r\nX: y", "/a%3Fb%0D%0AX:%20y"),
            ("/a/../b//c", "/a/../b//c"),
            ("http://localhost:1/ok", "/ok"),
            ("//first/ok", "/ok"),
        ] {
            assert_eq!(target(path), expected, "{path}");
        }
    }

    #[test]
    fn headers_have_the_names_and_the_order_of_go() {
        let cases: [(&[(&str, &str)], &str); 3] = [
            (&[], "Host: 10.0.0.7:8080|User-Agent: kube-probe/1|Accept: */*|Connection: close"),
            (&[("accept", ""), ("user-agent", ""), ("host", "web")], "Host: web|Connection: close"),
            (
                &[("x-b", "2"), ("X-API-KEY", " k "), ("X-B", "1"), ("Connection", "close"), ("Content-Length", "5")],
                "Host: 10.0.0.7:8080|User-Agent: kube-probe/1|Accept: */*|Connection: close|X-Api-Key: k|X-B: 2|X-B: 1",
            ),
        ];
        for (headers, expected) in cases {
            assert_eq!(with_headers(headers).head().unwrap().replace("\r\n", "|"), format!("GET / HTTP/1.1|{expected}||"));
        }
        let refused = with_headers(&[("X-A", "1\r\nX-B: 2")]).head().unwrap_err().to_string();
        assert_eq!(refused, "net/http: invalid header field value for \"X-A\"");
    }

    #[test]
    fn redirects_stay_on_the_host() {
        let first = with_headers(&[("Host", "web")]);
        for (location, expected) in [
            ("a/../b?c", Some(("http://10.0.0.7:8080/b?c", 8080, Some("web")))),
            ("https://10.0.0.7/x", Some(("https://10.0.0.7/x", 443, None))),
            ("http://web/x", None),
            ("//10.0.0.8/x", None),
        ] {
            let next = first.redirected(location).unwrap();
            let found = next.as_ref().map(|next| (next.url(), next.port, next.header("Host")));
            assert_eq!(found, expected.map(|(url, port, host)| (url.to_owned(), port, host)), "{location}");
        }
    }
}
