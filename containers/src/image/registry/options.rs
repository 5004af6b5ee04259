//! How this machine reaches registries.

use std::{collections::BTreeMap, path::PathBuf};

use hyper_util::client::proxy::matcher::Matcher;
use reqwest::{ClientBuilder, NoProxy, Proxy};
use url::Url;

/// Where containerd and Docker have a folder of settings for each registry.
pub const CONFIG_FOLDERS: [&str; 2] = ["/etc/containerd/certs.d", "/etc/docker/certs.d"];
/// Go never sends these through a proxy.
const LOOPBACK: &str = "localhost,127.0.0.0/8,::1";

/// How to reach registries. The default reads nothing from the machine except its authorities.
#[derive(Clone, Debug, Default)]
pub struct RegistryOptions {
    /// Registries (`host` or `host:port`) that are reached with HTTPS without verification, or else with plain HTTP. Those on
    /// loopback addresses always are.
    pub insecure: Vec<String>,
    /// The mirrors of each registry. They are tried first.
    pub mirrors: BTreeMap<String, Vec<String>>,
    /// Folders such as [`CONFIG_FOLDERS`]. They are read for each pull.
    pub config_folders: Vec<PathBuf>,
    pub proxies: Proxies,
    /// The file of the network namespace in which pulls connect and look up names, instead of this process's.
    pub network_namespace: Option<PathBuf>,
}

/// The values of the variables `HTTP_PROXY`, `HTTPS_PROXY` and `NO_PROXY`.
#[derive(Clone, Default)]
pub struct Proxies {
    pub http: String,
    pub https: String,
    pub exceptions: String,
}

impl Proxies {
    /// Reads the variables in upper case, or else in lower case.
    pub fn from_environment() -> Proxies {
        let read = |name: &str| {
            let values = [name.to_owned(), name.to_lowercase()].into_iter().filter_map(|name| std::env::var(name).ok());
            values.into_iter().find(|value| !value.is_empty()).unwrap_or_default()
        };
        Proxies { http: read("HTTP_PROXY"), https: read("HTTPS_PROXY"), exceptions: read("NO_PROXY") }
    }

    /// Makes a client use these proxies and no others.
    pub(super) fn configure(&self, mut client: ClientBuilder) -> Result<ClientBuilder, String> {
        client = client.no_proxy();
        for (name, address, proxy) in
            [("HTTP_PROXY", &self.http, Proxy::http(&self.http)), ("HTTPS_PROXY", &self.https, Proxy::https(&self.https))]
        {
            if address.is_empty() {
                continue;
            }
            // The address may have a password, so the message does not repeat it.
            let proxy = proxy.ok().filter(|_| !address.starts_with("socks"));
            let proxy = proxy.ok_or_else(|| format!("{name} is not the URL of an HTTP proxy, such as http://proxy:3128"))?;
            client = client.proxy(proxy.no_proxy(NoProxy::from_string(&self.exception_list())));
        }
        Ok(client)
    }

    /// The host and port of the proxy for a URL.
    pub(super) fn proxy_for(&self, url: &Url) -> Option<String> {
        let matcher = Matcher::builder().http(self.http.clone()).https(self.https.clone()).no(self.exception_list()).build();
        Some(matcher.intercept(&url.as_str().parse().ok()?)?.uri().authority()?.to_string())
    }

    /// Translates the forms that Go knows and reqwest does not. An entry with a port counts for all ports.
    fn exception_list(&self) -> String {
        let entries = self.exceptions.split(',').map(str::trim).filter(|entry| !entry.is_empty()).map(|entry| {
            if entry == "*" {
                return "*,0.0.0.0/0,::/0";
            }
            let has_port = entry.matches(':').count() == 1 || entry.contains("]:");
            let host = entry.rsplit_once(':').filter(|_| has_port).map_or(entry, |(host, _)| host);
            host.trim_start_matches('*').trim_matches(['[', ']'])
        });
        entries.chain([LOOPBACK]).collect::<Vec<_>>().join(",")
    }
}

impl std::fmt::Debug for Proxies {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("Proxies").field("exceptions", &self.exceptions).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exceptions_have_the_forms_that_go_knows() {
        for (exceptions, url, is_proxied) in [
            ("", "https://r.example", true),
            ("", "http://r.example", false),
            ("", "https://localhost:5000", false),
            ("", "https://127.0.0.2:5000", false),
            ("", "https://[::1]:5000", false),
            ("example", "https://r.example", false),
            ("a.test, *.example", "https://r.example", false),
            (".example", "https://example.org", true),
            ("r.example:5000", "https://r.example:5000", false),
            ("192.0.2.0/24", "https://192.0.2.7:5000", false),
            ("[2001:db8::1]:5000", "https://[2001:db8::1]:5000", false),
            ("*", "https://192.0.2.7", false),
        ] {
            let https = "http://user:secret@proxy.test:3128".to_owned();
            let proxies = Proxies { http: String::new(), https, exceptions: exceptions.to_owned() };
            let expected = is_proxied.then_some("proxy.test:3128");
            assert_eq!(proxies.proxy_for(&url.parse().unwrap()).as_deref(), expected, "{exceptions} {url}");
        }
    }
}
