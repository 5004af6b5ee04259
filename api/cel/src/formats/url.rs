//! URLs as Go's `net/url` reads them. Unlike browsers and the `url` crate it normalises almost nothing.

use std::net::Ipv6Addr;

use super::quoting::quote;

#[derive(Default)]
pub(crate) struct Url {
    /// With the scheme in lower case.
    pub text: String,
    pub scheme: String,
    /// With the port.
    pub host: String,
    path: String,
    query: String,
}

#[derive(Debug, thiserror::Error)]
#[error("parse {}: {problem}", quote(.url))]
pub(crate) struct UrlError {
    url: String,
    problem: UrlProblem,
}

/// What is wrong with a URL, in Go's words.
#[derive(Debug, thiserror::Error)]
enum UrlProblem {
    #[error("net/url: invalid userinfo")]
    UserInfo,
    #[error("empty url")]
    Empty,
    #[error("net/url: invalid control character in URL")]
    ControlCharacter,
    #[error("missing protocol scheme")]
    MissingScheme,
    #[error("invalid URI for request")]
    Relative,
    #[error("invalid URL escape \"%{0}\"")]
    Escape(String),
    #[error("missing ']' in host")]
    UnclosedBracket,
    #[error("invalid IP-literal")]
    IpLiteral,
    #[error("invalid port {} after host", quote(.0))]
    Port(String),
    #[error("invalid character {} in host name", quote(&.0.to_string()))]
    HostCharacter(char),
}

fn is_unreserved_or(byte: u8, others: &str) -> bool {
    byte.is_ascii_alphanumeric() || b"-_.~".contains(&byte) || others.as_bytes().contains(&byte)
}

fn unescape(text: &str) -> Result<Vec<u8>, UrlProblem> {
    let mut parts = text.split('%');
    let mut bytes = Vec::from(parts.next().unwrap_or_default());
    for part in parts {
        let code = part.get(..2).filter(|code| !code.starts_with('+')).and_then(|code| u8::from_str_radix(code, 16).ok());
        bytes.push(code.ok_or_else(|| UrlProblem::Escape(format!("{part:.2}")))?);
        bytes.extend(part.bytes().skip(2));
    }
    Ok(bytes)
}

fn unescape_text(text: &str) -> Result<String, UrlProblem> {
    Ok(String::from_utf8_lossy(&unescape(text)?).into_owned())
}

fn is_port(text: &str) -> bool {
    text.bytes().all(|b| b.is_ascii_digit())
}

fn parse_host(scheme: &str, authority: &str) -> Result<String, UrlProblem> {
    let (user, host) = authority.rsplit_once('@').unwrap_or(("", authority));
    let port = if let Some(inner) = host.strip_prefix('[') {
        let (address, port) = inner.rsplit_once(']').ok_or(UrlProblem::UnclosedBracket)?;
        address.split("%25").next().unwrap_or(address).parse::<Ipv6Addr>().map_err(|_| UrlProblem::IpLiteral)?;
        port
    } else if host.contains('[') {
        return Err(UrlProblem::IpLiteral);
    } else {
        // Other schemes may list several hosts, each with a port.
        let colon = if matches!(scheme, "http" | "https") { host.find(':') } else { host.rfind(':') };
        colon.map_or("", |colon| &host[colon..])
    };
    if !port.is_empty() && !port.strip_prefix(':').is_some_and(is_port) {
        return Err(UrlProblem::Port(port.to_owned()));
    }
    if let Some(byte) = host.bytes().find(|b| b.is_ascii() && !is_unreserved_or(*b, "!$&'()*+,;=:[]<>\"%")) {
        return Err(UrlProblem::HostCharacter(char::from(byte)));
    }
    if let Some(ascii) = host.split('%').skip(1).find(|part| *part < "8" && !part.starts_with("25")) {
        return Err(UrlProblem::Escape(format!("{ascii:.2}")));
    }
    if !user.bytes().all(|b| is_unreserved_or(b, "!$&'()*+,;=:%@")) {
        return Err(UrlProblem::UserInfo);
    }
    unescape(user)?;
    unescape_text(host)
}

/// Reads a text without a fragment. `bare_authority` is the prefix that starts a host when there is no scheme.
fn parse_parts(text: &str, bare_authority: Option<&str>) -> Result<Url, UrlProblem> {
    match text {
        "" => return Err(UrlProblem::Empty),
        _ if text.contains(|c: char| c.is_ascii_control()) => return Err(UrlProblem::ControlCharacter),
        _ if text.starts_with(':') => return Err(UrlProblem::MissingScheme),
        _ => {}
    }
    let (scheme, rest) = text.split_once(':').filter(|(name, _)| is_scheme(name)).unwrap_or(("", text));
    let (mut path, query) = rest.split_once('?').unwrap_or((rest, ""));
    let mut url = Url { scheme: scheme.to_ascii_lowercase(), query: query.to_owned(), ..Url::default() };
    if !path.starts_with('/') && text != "*" {
        return if scheme.is_empty() { Err(UrlProblem::Relative) } else { Ok(url) };
    }
    let marker = if !scheme.is_empty() {
        Some("//")
    } else if path.starts_with("///") {
        None
    } else {
        bare_authority
    };
    if let Some(rest) = marker.and_then(|marker| path.strip_prefix(marker)) {
        let (authority, rest) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
        (url.host, path) = (parse_host(&url.scheme, authority)?, rest);
    }
    unescape(path).map(|_| Url { path: path.to_owned(), ..url })
}

fn is_scheme(name: &str) -> bool {
    name.starts_with(char::is_alphabetic) && name.bytes().all(|b| b.is_ascii_alphanumeric() || b"+-.".contains(&b))
}

impl UrlError {
    fn new(url: &str, problem: UrlProblem) -> Self {
        Self { url: url.to_owned(), problem }
    }
}

/// Go's `ParseRequestURI`, which knows no fragments.
pub(crate) fn check_request_uri(text: &str) -> Result<(), UrlError> {
    parse_parts(text, None).map(drop).map_err(|problem| UrlError::new(text, problem))
}

impl Url {
    pub fn parse(text: &str) -> Result<Url, UrlError> {
        check_request_uri(text)?;
        let (main, fragment) = text.split_once('#').unwrap_or((text, ""));
        let url =
            unescape(fragment).and_then(|_| parse_parts(main, Some("//"))).map_err(|problem| UrlError::new(text, problem))?;
        Ok(Url { text: url.scheme.clone() + &text[url.scheme.len()..], ..url })
    }

    pub fn hostname_and_port(&self) -> (&str, &str) {
        let (name, port) = self.host.rsplit_once(':').filter(|(_, port)| is_port(port)).unwrap_or((&self.host, ""));
        (name.strip_prefix('[').and_then(|inner| inner.strip_suffix(']')).unwrap_or(name), port)
    }

    /// The path as it was written if that is a valid encoding, otherwise encoded again.
    pub fn escaped_path(&self) -> String {
        if self.path.bytes().all(|b| is_unreserved_or(b, "!$&'()*+,;=:@[]%/")) {
            return self.path.clone();
        }
        unescape(&self.path).unwrap_or_default().into_iter().map(escape_path_byte).collect()
    }

    /// Leaves out malformed pairs.
    pub fn query_pairs(&self) -> impl Iterator<Item = (String, String)> {
        self.query.split('&').filter(|pair| !pair.is_empty() && !pair.contains(';')).filter_map(|pair| {
            let pair = pair.replace('+', " ");
            let (key, value) = pair.split_once('=').unwrap_or((&pair, ""));
            Some((unescape_text(key).ok()?, unescape_text(value).ok()?))
        })
    }
}

fn escape_path_byte(b: u8) -> String {
    if is_unreserved_or(b, "$&+,/:;=@") { char::from(b).to_string() } else { format!("%{b:02X}") }
}
