//! Where a master serves the etcd API.

use anyhow::{Result, bail};

/// The port of an endpoint that names none.
const DEFAULT_PORT: u16 = 2379;

/// One master's etcd API.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Endpoint {
    /// What messages call the master: its name in a local cluster, else its address.
    pub name: String,
    /// `host:port`.
    pub address: String,
}

impl Endpoint {
    /// Parses `https://host:port`, or any other form that etcdctl accepts.
    pub fn parse(text: &str) -> Result<Self> {
        if text.starts_with("http://") {
            bail!("`{text}` cannot be used: masters speak TLS only; it must be of the form https://host:2379");
        }
        let address = text.strip_prefix("https://").unwrap_or(text).trim_end_matches('/');
        let (host, port) = match address.rsplit_once(':') {
            // The last colon of an IPv6 address without a port is inside the brackets.
            Some((host, port)) if !port.ends_with(']') => (host, port.parse::<u16>().ok().filter(|port| *port > 0)),
            _ => (address, Some(DEFAULT_PORT)),
        };
        let is_bracketed = host.starts_with('[') && host.ends_with(']') && host.len() > 2;
        let is_name = !host.is_empty() && !host.contains(['/', ':', '[', ']']);
        match port {
            Some(port) if is_bracketed || is_name => {
                let address = format!("{host}:{port}");
                Ok(Self { name: address.clone(), address })
            }
            _ => bail!("`{text}` is not an endpoint; it must be of the form https://host:2379"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_form_that_etcdctl_accepts_is_parsed() {
        for (text, expected) in [
            ("10.0.0.1:2379", "10.0.0.1:2379"),
            ("https://10.0.0.1:2379", "10.0.0.1:2379"),
            ("https://m1:6744/", "m1:6744"),
            ("https://m1.example/", "m1.example:2379"),
            ("m1", "m1:2379"),
            ("[::1]:6744", "[::1]:6744"),
            ("https://[::1]", "[::1]:2379"),
        ] {
            assert_eq!(Endpoint::parse(text).unwrap().address, expected);
        }
        for bad in
            ["http://m1:2379", "https://:2379", "m1:x", "m1:0", "m1:70000", "::1", "[]:1", "https://", "m1/path", "ftp://m1", ""]
        {
            assert!(Endpoint::parse(bad).unwrap_err().to_string().contains("https://host:2379"), "{bad}");
        }
    }
}
