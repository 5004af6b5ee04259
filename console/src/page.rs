//! The responses that anybody gets: the page with its content security policy, its files, and its settings.

use std::{collections::BTreeMap, io::Read, net::SocketAddr};

use bytes::Bytes;
use flate2::read::GzDecoder;
use http::{Response, header};
use serde_json::json;
use trireme_kinds::status::Status;
use url::Url;

use crate::bundle::Bundle;

const NONCE_PLACEHOLDER: &str = "__CSP_NONCE__";

/// The servers that the page may call beside its own.
pub struct Settings<'a> {
    pub master: &'a str,
    pub masters: Vec<SocketAddr>,
    /// The client of each OpenID Connect provider, by its URL.
    pub providers: BTreeMap<String, String>,
}

/// `path` is what follows `/console`. Each view has an address, so all unknown ones get the page.
pub fn respond(bundle: &Bundle, settings: &Settings<'_>, path: &str, accepts_gzip: bool) -> Result<Response<Bytes>, Status> {
    let response = Response::builder().header(header::X_CONTENT_TYPE_OPTIONS, "nosniff");
    let response = if let Some(name) = path.strip_prefix("/assets/") {
        let compressed = bundle.compressed_asset(name).ok_or_else(Status::unknown_path)?;
        let response = response
            .header(header::CONTENT_TYPE, content_type(name))
            .header(header::VARY, "Accept-Encoding")
            // The name has a hash of the content.
            .header(header::CACHE_CONTROL, "public, max-age=31536000, immutable");
        if accepts_gzip {
            response.header(header::CONTENT_ENCODING, "gzip").body(compressed)
        } else {
            let mut plain = Vec::new();
            GzDecoder::new(&compressed[..]).read_to_end(&mut plain).map_err(Status::internal_error)?;
            response.body(plain.into())
        }
    } else if path == "/api/config" {
        response
            .header(header::CONTENT_TYPE, "application/json")
            .header(header::CACHE_CONTROL, "no-store")
            .body(settings.to_json())
    } else {
        let nonce = uuid::Uuid::new_v4().simple().to_string();
        let index =
            bundle.index().ok_or_else(|| Status::internal("TRIREME_CONSOLE_BUNDLE has no index.html; run `make console`"))?;
        response
            .header(header::CONTENT_TYPE, "text/html; charset=utf-8")
            .header(header::CACHE_CONTROL, "no-store")
            .header(header::CONTENT_SECURITY_POLICY, settings.policy(&nonce))
            .header(header::REFERRER_POLICY, "no-referrer")
            .header("cross-origin-opener-policy", "same-origin")
            .body(index.replace(NONCE_PLACEHOLDER, &nonce).into())
    };
    response.map_err(Status::internal_error)
}

fn content_type(name: &str) -> &'static str {
    match name.rsplit('.').next() {
        Some("js") => "text/javascript; charset=utf-8",
        Some("css") => "text/css; charset=utf-8",
        Some("svg") => "image/svg+xml",
        Some("woff2") => "font/woff2",
        _ => "application/octet-stream",
    }
}

/// As a browser writes it in the header `Origin`.
pub fn origin(master: SocketAddr) -> String {
    let url = format!("https://{master}");
    url.strip_suffix(":443").unwrap_or(&url).to_owned()
}

impl Settings<'_> {
    fn to_json(&self) -> Bytes {
        let masters: Vec<String> = self.masters.iter().copied().map(origin).collect();
        let issuers: Vec<_> = self.providers.iter().map(|(url, client)| json!({ "url": url, "clientId": client })).collect();
        json!({ "master": self.master, "masters": masters, "issuers": issuers }).to_string().into()
    }

    /// Scripts are not allowed by their origin, since pods can serve some there through the API's `proxy`.
    fn policy(&self, nonce: &str) -> String {
        // A policy has no way to name an IPv6 address.
        let masters =
            self.masters.iter().filter(|master| master.is_ipv4()).map(|master| format!(" https://{master} wss://{master}"));
        let providers = self.providers.keys().filter_map(|url| Url::parse(url).ok());
        let servers: String = masters.chain(providers.map(|url| format!(" {}", url.origin().ascii_serialization()))).collect();
        format!(
            "default-src 'none'; script-src 'nonce-{nonce}' 'strict-dynamic'; style-src 'self' 'nonce-{nonce}'; img-src 'self' data:; \
             font-src 'self'; connect-src 'self'{servers}; base-uri 'none'; form-action 'none'; frame-ancestors 'none'"
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn get(path: &str, accepts_gzip: bool) -> Result<Response<Bytes>, Status> {
        let masters = ["192.0.2.1:6443", "[2001:db8::1]:443"].map(|master| master.parse().unwrap()).to_vec();
        let providers = [("https://id.example.com/realms/a".to_owned(), "console".to_owned())].into();
        respond(&Bundle::Embedded, &Settings { master: "m1", masters, providers }, path, accepts_gzip)
    }

    #[test]
    fn the_page_has_a_new_nonce_each_time_and_its_files_are_there() {
        let [page, other] = ["", "/pods/web"].map(|path| get(path, true).unwrap());
        assert_ne!(page.body(), other.body());
        let html = String::from_utf8_lossy(page.body());
        let policy = page.headers()[header::CONTENT_SECURITY_POLICY].to_str().unwrap();
        let nonce = policy.split("'nonce-").nth(1).and_then(|rest| rest.split('\'').next()).unwrap();
        assert!(html.contains(nonce) && !html.contains(NONCE_PLACEHOLDER), "{html}");
        assert!(
            policy.contains("connect-src 'self' https://192.0.2.1:6443 wss://192.0.2.1:6443 https://id.example.com;"),
            "{policy}"
        );

        let files: Vec<&str> = html.split("\"/console").skip(1).filter_map(|rest| rest.split('"').next()).collect();
        assert!(!files.is_empty(), "{html}");
        for file in files {
            let [compressed, plain] = [true, false].map(|accepts_gzip| get(file, accepts_gzip).unwrap());
            assert_eq!(compressed.headers()[header::CONTENT_ENCODING], "gzip");
            assert!(str::from_utf8(plain.body()).is_ok() && !plain.headers().contains_key(header::CONTENT_ENCODING), "{file}");
        }
        assert_eq!(get("/assets/../index.html", true).unwrap_err().code, 404);
    }

    #[test]
    fn the_settings_name_masters_as_browsers_do() {
        let settings: serde_json::Value = serde_json::from_slice(get("/api/config", true).unwrap().body()).unwrap();
        assert_eq!(settings["masters"], json!(["https://192.0.2.1:6443", "https://[2001:db8::1]"]));
        assert_eq!(settings["issuers"], json!([{ "url": "https://id.example.com/realms/a", "clientId": "console" }]));
    }
}
