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

/// Reads the URL of a proxy, which may contain a user and a password.
pub fn parse(proxy_url: &str) -> Option<Intercept> {
    Matcher::builder().all(with_encoded_password(proxy_url)).build().intercept(&Uri::from_static("https://server"))
}

/// Go ends the user and the password at the last `@`, and hyper at the first.
fn with_encoded_password(proxy_url: &str) -> String {
    proxy_url.replacen('@', "%40", proxy_url.matches('@').count().saturating_sub(1))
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

    /// The URL of the proxy for `url`, as the variable has it. `None` if the server is reached directly.
    pub fn variable_for(&self, url: &Uri) -> Option<&str> {
        self.for_url(url)?;
        Some(if url.scheme_str() == Some("http") { &self.http } else { &self.https })
    }

    /// `None` if the server is reached directly.
    pub fn for_url(&self, url: &Uri) -> Option<Intercept> {
        let [http, https] = [&self.http, &self.https].map(|proxy_url| with_encoded_password(proxy_url));
        Matcher::builder().http(http).https(https).no(self.exception_list()).build().intercept(url)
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
            let host = match entry.rsplit_once(':') {
                Some((host, _port)) if has_port => host,
                _ => entry,
            };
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
    fn a_password_may_contain_an_at_sign() {
        let [plain, encoded] =
            ["p@ss", "p%40ss"].map(|password| parse(&format!("http://ann:{password}@proxy.test:3128")).unwrap());
        assert_eq!((plain.uri(), plain.basic_auth()), (encoded.uri(), encoded.basic_auth()));
    }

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
