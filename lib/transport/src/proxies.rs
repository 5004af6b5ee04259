//! The HTTP proxies through which a machine reaches servers outside the cluster.

use std::{future::ready, io};

use http::Uri;
pub use hyper_util::client::proxy::matcher::Intercept;
use hyper_util::{
    client::{legacy::connect::proxy::Tunnel, proxy::matcher::Matcher},
    rt::TokioIo,
};
use tower::{ServiceExt, service_fn};

use crate::tcp::TcpConnection;

/// Go never sends these through a proxy.
const LOOPBACK: &str = "localhost,127.0.0.0/8,::1";

/// Asks `proxy`, to which `stream` leads, to connect it to the server of `url`.
///
/// # Errors
/// When the proxy refuses.
pub async fn tunnel(stream: TcpConnection, proxy: &Intercept, url: &Uri) -> io::Result<TcpConnection> {
    let mut stream = Some(TokioIo::new(stream));
    let connected = service_fn(move |_| ready(stream.take().ok_or(io::Error::from(io::ErrorKind::NotConnected))));
    let mut tunnel = Tunnel::new(proxy.uri().clone(), connected);
    if let Some(credentials) = proxy.basic_auth() {
        tunnel = tunnel.with_auth(credentials.clone());
    }
    tunnel.oneshot(url.clone()).await.map(TokioIo::into_inner).map_err(io::Error::other)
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

    /// `None` if the server is reached directly.
    pub fn for_url(&self, url: &Uri) -> Option<Intercept> {
        Matcher::builder().http(self.http.clone()).https(self.https.clone()).no(self.exception_list()).build().intercept(url)
    }

    /// The host and port of the proxy for a URL.
    pub fn address_for(&self, url: &str) -> Option<String> {
        Some(self.for_url(&url.parse().ok()?)?.uri().authority()?.to_string())
    }

    /// Translates the forms that Go knows and hyper does not. An entry with a port counts for all ports.
    pub fn exception_list(&self) -> String {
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
            assert_eq!(proxies.address_for(url).as_deref(), expected, "{exceptions} {url}");
        }
    }
}
