//! Links in the responses of a server behind the proxy. The server does not know that its paths have a prefix for the client.

/// Where the client and this server see the server behind the proxy.
#[derive(Clone, Debug)]
pub struct Links {
    /// The path of the proxy, without a slash at the end: `/api/v1/namespaces/a/pods/p/proxy`.
    pub prefix: String,
    /// The host of the client's request.
    pub client_host: String,
    /// The address and the port of the server.
    pub server_host: String,
}

impl Links {
    /// The link for the client. `None` if it works as it is: because it is relative, has the prefix already, or leads elsewhere.
    pub fn rewrite(&self, link: &str) -> Option<String> {
        let (scheme, rest) = match link.find("//") {
            Some(0) => ("", &link[2..]),
            Some(at) if matches!(&link[..at], "http:" | "https:") => (&link[..at], &link[at + 2..]),
            _ => return self.path(link),
        };
        let (host, path) = rest.split_at(rest.find(['/', '?', '#']).unwrap_or(rest.len()));
        // The client can reach its own host, but not the server's host.
        if host == self.client_host {
            self.path(path).map(|path| format!("{scheme}//{host}{path}"))
        } else if host == self.server_host && path.starts_with('/') {
            Some(self.path(path).unwrap_or_else(|| path.to_owned()))
        } else {
            None
        }
    }

    fn path(&self, path: &str) -> Option<String> {
        let is_rewritten = path.starts_with('/') && !path.starts_with(&self.prefix);
        is_rewritten.then(|| format!("{}{path}", self.prefix))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn links_lead_through_the_proxy() {
        let links = Links { prefix: "/p/proxy".into(), client_host: "localhost:8001".into(), server_host: "10.1.0.7:80".into() };
        let cases = [
            ("/a/b?c=d#e", Some("/p/proxy/a/b?c=d#e")),
            ("/", Some("/p/proxy/")),
            ("http://10.1.0.7:80/a//b", Some("/p/proxy/a//b")),
            ("//10.1.0.7:80/a", Some("/p/proxy/a")),
            ("https://localhost:8001/a", Some("https://localhost:8001/p/proxy/a")),
            ("http://localhost:8001/p/proxy/a", None),
            ("http://10.1.0.7:80/p/proxy/a", Some("/p/proxy/a")),
            ("http://10.1.0.7/a", None),
            ("https://example.com/a", None),
            ("/p/proxy/a", None),
            ("a/b", None),
            ("a?next=http://10.1.0.7:80/", None),
            ("?c", None),
            ("#e", None),
            ("", None),
            ("mailto:a@b", None),
        ];
        for (link, expected) in cases {
            assert_eq!(links.rewrite(link).as_deref(), expected, "{link}");
        }
    }
}
