//! Parses containerd's `hosts.toml` (`docs/hosts.md` in containerd). No I/O.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    time::Duration,
};

use http::{HeaderMap, HeaderName, HeaderValue};
use serde::Deserialize;
use url::Url;

use super::host::{Capabilities, ClientCertificate, Host, TlsSettings};

#[derive(Debug, thiserror::Error)]
pub(super) enum HostsFileError {
    #[error("line {line}: {}", .cause.message())]
    Syntax { line: usize, cause: toml::de::Error },
    #[error("host {address:?}: {}", .cause.message())]
    HostSettings { address: String, cause: Box<toml::de::Error> },
    #[error("{address:?} is not an HTTP or HTTPS URL")]
    InvalidUrl { address: String },
    #[error("{name:?} is not a capability; use \"pull\" and \"resolve\"")]
    UnknownCapability { name: String },
    #[error("each entry of `client` must be one file, or a certificate and its key")]
    InvalidClient,
    #[error("the header {name:?} has a character that HTTP does not allow")]
    InvalidHeader { name: String },
    #[error("dial_timeout {text:?} is not a duration, such as \"5s\"")]
    InvalidDialTimeout { text: String },
}

#[derive(Deserialize)]
struct HostsFile {
    server: Option<String>,
    /// The mirrors by their URLs, in the order of the file.
    #[serde(default)]
    host: toml::Table,
    #[serde(flatten)]
    settings: HostSettings,
}

#[derive(Deserialize)]
struct HostSettings {
    #[serde(default)]
    capabilities: Vec<String>,
    ca: Option<OneOrMany<PathBuf>>,
    client: Option<OneOrMany<OneOrMany<PathBuf>>>,
    #[serde(default)]
    skip_verify: bool,
    #[serde(default)]
    header: BTreeMap<String, OneOrMany<String>>,
    #[serde(default)]
    override_path: bool,
    dial_timeout: Option<String>,
    #[serde(flatten)]
    unknown: BTreeMap<String, toml::Value>,
}

#[derive(Deserialize)]
#[serde(untagged, expecting = "expected a string or a list")]
enum OneOrMany<T> {
    Many(Vec<T>),
    One(T),
}

impl<T> OneOrMany<T> {
    fn into_vec(self) -> Vec<T> {
        match self {
            OneOrMany::Many(values) => values,
            OneOrMany::One(value) => vec![value],
        }
    }
}

/// Returns the mirrors and then the server, which has no roots if the file names none. Relative paths start at `dir`.
pub(super) fn parse(text: &str, dir: &Path) -> Result<Vec<Host>, HostsFileError> {
    let file: HostsFile = toml::from_str(text).map_err(|error| {
        let line = error.span().map_or(0, |span| text.bytes().take(span.start).filter(|byte| *byte == b'\n').count());
        HostsFileError::Syntax { line: line + 1, cause: error }
    })?;
    let mut hosts = Vec::new();
    for (address, settings) in file.host {
        let settings: HostSettings = settings
            .try_into()
            .map_err(|cause| HostsFileError::HostSettings { address: address.clone(), cause: Box::new(cause) })?;
        hosts.push(settings.into_host(Some(&address), dir)?);
    }
    hosts.push(file.settings.into_host(file.server.as_deref().filter(|server| !server.is_empty()), dir)?);
    Ok(hosts)
}

impl HostSettings {
    fn into_host(self, address: Option<&str>, dir: &Path) -> Result<Host, HostsFileError> {
        // containerd skips them too, and a newer one may know them.
        for key in self.unknown.keys() {
            tracing::warn!(dir = %dir.display(), key, "hosts.toml has an unknown key; ignoring it");
        }
        let ca_certificates = self.ca.into_iter().flat_map(OneOrMany::into_vec).map(|file| dir.join(file)).collect();
        let clients = self.client.into_iter().flat_map(OneOrMany::into_vec);
        let client_certificates = clients.map(|files| client_certificate(&files.into_vec(), dir)).collect::<Result<_, _>>()?;
        Ok(Host {
            roots: address.map(|address| root(address, self.override_path)).into_iter().collect::<Result<_, _>>()?,
            capabilities: capabilities(&self.capabilities)?,
            tls: TlsSettings { ca_certificates, client_certificates, skip_verify: self.skip_verify },
            headers: headers(self.header)?,
            connect_timeout: self.dial_timeout.as_deref().map(duration).transpose()?.filter(|timeout| !timeout.is_zero()),
        })
    }
}

fn root(address: &str, override_path: bool) -> Result<Url, HostsFileError> {
    let whole = if address.contains("://") { address.to_owned() } else { format!("https://{address}") };
    let url = Url::parse(&whole).ok().filter(|url| matches!(url.scheme(), "http" | "https"));
    let mut url = url.ok_or_else(|| HostsFileError::InvalidUrl { address: address.to_owned() })?;
    let path = url.path().trim_end_matches('/').to_owned();
    url.set_path(&if override_path || path.ends_with("/v2") { path } else { format!("{path}/v2") });
    Ok(url)
}

fn capabilities(names: &[String]) -> Result<Capabilities, HostsFileError> {
    let mut capabilities = Capabilities { pull: names.is_empty(), resolve: names.is_empty() };
    for name in names {
        match name.to_lowercase().as_str() {
            "pull" => capabilities.pull = true,
            "resolve" => capabilities.resolve = true,
            "push" | "referrers" => {}
            _ => return Err(HostsFileError::UnknownCapability { name: name.clone() }),
        }
    }
    Ok(capabilities)
}

fn client_certificate(files: &[PathBuf], dir: &Path) -> Result<ClientCertificate, HostsFileError> {
    let (certificate, key) = match files {
        [both] => (both, both),
        [both, none] if none.as_os_str().is_empty() => (both, both),
        [certificate, key] => (certificate, key),
        _ => return Err(HostsFileError::InvalidClient),
    };
    Ok(ClientCertificate { certificate: dir.join(certificate), key: dir.join(key) })
}

fn headers(table: BTreeMap<String, OneOrMany<String>>) -> Result<HeaderMap, HostsFileError> {
    let mut headers = HeaderMap::new();
    for (name, values) in table {
        for value in values.into_vec() {
            let (Ok(name), Ok(value)) = (HeaderName::try_from(&name), HeaderValue::try_from(value)) else {
                return Err(HostsFileError::InvalidHeader { name });
            };
            headers.append(name, value);
        }
    }
    Ok(headers)
}

fn duration(text: &str) -> Result<Duration, HostsFileError> {
    let parsed = text.parse::<jiff::SignedDuration>().ok().and_then(|duration| Duration::try_from(duration).ok());
    parsed.ok_or_else(|| HostsFileError::InvalidDialTimeout { text: text.to_owned() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mirrors_keep_their_order_and_the_server_comes_last() {
        let text = r#"
            server = "r.example"
            ca = "ca.crt"
            client = [["a.crt", "a.key"], ["/b.pem", ""], "c.pem"]
            [host."http://z.example:5000/cache/"]
            capabilities = ["pull"]
            dial_timeout = "1m30s"
            [host."https://a.example/v2/hub"]
            override_path = true
            skip_verify = true
            header = { x-team = ["a", "b"] }"#;
        let hosts = parse(text, Path::new("/certs")).unwrap();
        let roots: Vec<&str> = hosts.iter().map(|host| host.roots[0].as_str()).collect();
        assert_eq!(roots, ["http://z.example:5000/cache/v2", "https://a.example/v2/hub", "https://r.example/v2"]);
        assert_eq!(hosts[0].capabilities, Capabilities { pull: true, resolve: false });
        assert_eq!(hosts[0].connect_timeout, Some(Duration::from_secs(90)));
        assert_eq!(hosts[1].tls, TlsSettings { skip_verify: true, ..TlsSettings::default() });
        assert_eq!(hosts[1].headers.get_all("x-team").iter().collect::<Vec<_>>(), ["a", "b"]);
        assert_eq!(hosts[2].tls.ca_certificates, [Path::new("/certs/ca.crt")]);
        let keys: Vec<_> = hosts[2].tls.client_certificates.iter().map(|client| client.key.to_str().unwrap()).collect();
        assert_eq!(keys, ["/certs/a.key", "/b.pem", "/certs/c.pem"]);
    }

    #[test]
    fn mistakes_are_named_in_one_line() {
        for (text, expected) in [
            ("\nserver = https://r.example", "line 2: "),
            ("server = 'ftp://r.example'", "is not an HTTP or HTTPS URL"),
            ("[host.'m.example']\nskip_verify = 'yes'", "host \"m.example\": invalid type"),
            ("capabilities = ['get']", "\"get\" is not a capability"),
            ("dial_timeout = '5'", "is not a duration"),
            ("header = { x = \"a\\nb\" }", "the header \"x\""),
        ] {
            let error = parse(text, Path::new("/")).unwrap_err().to_string();
            assert!(error.contains(expected) && !error.contains('\n'), "{text}: {error}");
        }
    }
}
