//! The settings that say which proxies in front of the gateway are trusted.

use http::HeaderName;

use crate::{annotations::Annotations, table::TrustedProxies};

/// The default of ingress-nginx.
const EVERYBODY: [&str; 2] = ["0.0.0.0/0", "::/0"];

pub fn read(settings: &mut Annotations<'_>) -> TrustedProxies {
    let sends_origin = settings.is_on("use-forwarded-headers");
    let sends_proxy_protocol = settings.is_on("use-proxy-protocol");
    // With the PROXY protocol alone, the header is the client's own.
    let sends_header = (settings.is_on("enable-real-ip") && !sends_proxy_protocol) || sends_origin;
    let header = settings.read("forwarded-for-header", "the name of a header", |text| HeaderName::try_from(text).ok());
    let extends_list = settings.is_on("compute-full-forwarded-for") && sends_origin;
    let ranges = settings.ranges("proxy-real-ip-cidr");
    if !sends_header && !sends_proxy_protocol {
        if ranges.is_some() {
            settings.unused("proxy-real-ip-cidr", "it needs use-forwarded-headers, enable-real-ip or use-proxy-protocol");
        }
        return TrustedProxies::default();
    }
    TrustedProxies {
        ranges: ranges.unwrap_or_else(|| EVERYBODY.map(str::to_owned).into()),
        sends_proxy_protocol,
        address_header: sends_header.then(|| header.as_ref().map_or("x-forwarded-for", HeaderName::as_str).to_owned()),
        sends_origin,
        extends_list,
    }
}
