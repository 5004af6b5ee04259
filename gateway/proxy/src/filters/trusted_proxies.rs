//! Reads what the proxies in front of the gateway say about a client.

use std::net::{IpAddr, SocketAddr};

use http::{HeaderMap, HeaderName, HeaderValue, uri::Authority};
use trireme_gateway_rules::table;
use trireme_primitives::ip_cidr::IpCidr;

use super::{
    forwarded::{FORWARDED_FOR, FORWARDED_HOST, FORWARDED_PORT, FORWARDED_PROTO, Forwarded, address_text},
    headers::items,
};

#[derive(Debug, Default)]
pub struct TrustedProxies {
    ranges: Vec<IpCidr>,
    sends_proxy_protocol: bool,
    address_header: Option<HeaderName>,
    sends_origin: bool,
    extends_list: bool,
}

impl TrustedProxies {
    pub fn new(proxies: &table::TrustedProxies) -> TrustedProxies {
        TrustedProxies {
            ranges: proxies.ranges.iter().filter_map(|range| range.parse().ok()).collect(),
            sends_proxy_protocol: proxies.sends_proxy_protocol,
            address_header: proxies.address_header.as_ref().and_then(|name| name.parse().ok()),
            sends_origin: proxies.sends_origin,
            extends_list: proxies.extends_list,
        }
    }

    fn trusts(&self, address: IpAddr) -> bool {
        self.ranges.iter().any(|range| range.contains(address))
    }

    pub fn expects_proxy_protocol(&self, peer: IpAddr) -> bool {
        self.sends_proxy_protocol && self.trusts(peer)
    }

    /// `None` if the request's connection does not come from a trusted proxy.
    pub fn report(&self, connection: &Forwarded, headers: &HeaderMap) -> Option<Forwarded> {
        let header = self.address_header.as_ref()?;
        if !self.trusts(connection.address) {
            return None;
        }
        let address = self.client(connection.address, headers, header);
        let mut reported = Forwarded { address, client: address_text(address), ..connection.clone() };
        if self.extends_list {
            let list: Vec<&str> = items(headers, &FORWARDED_FOR, ',').chain(connection.client.to_str().ok()).collect();
            reported.list = HeaderValue::try_from(list.join(", ")).ok();
        }
        if self.sends_origin {
            add_origin(&mut reported, headers);
        }
        Some(reported)
    }

    /// As in nginx's `real_ip_recursive`: the last address that is not trusted. A client can put anything before its own.
    fn client(&self, peer: IpAddr, headers: &HeaderMap, header: &HeaderName) -> IpAddr {
        let lines = headers.get_all(header).into_iter().rev();
        let listed = lines.flat_map(|line| line.as_bytes().rsplit(|byte| b", ".contains(byte))).filter(|item| !item.is_empty());
        let mut client = peer;
        for item in listed {
            let text = std::str::from_utf8(item).unwrap_or_default();
            let Ok(address) = text.parse::<IpAddr>().or_else(|_| text.parse::<SocketAddr>().map(|it| it.ip())) else { break };
            client = address.to_canonical();
            if !self.trusts(client) {
                break;
            }
        }
        client
    }
}

fn first_item<'a>(headers: &'a HeaderMap, name: &HeaderName) -> Option<&'a str> {
    items(headers, name, ',').next().filter(|value| !value.is_empty())
}

fn add_origin(reported: &mut Forwarded, headers: &HeaderMap) {
    reported.is_reported = true;
    if let Some(scheme) = first_item(headers, &FORWARDED_PROTO) {
        let is_secure = scheme.eq_ignore_ascii_case("https") || scheme.eq_ignore_ascii_case("wss");
        if is_secure != reported.is_secure {
            reported.port = if is_secure { 443 } else { 80 }.into();
        }
        reported.is_secure = is_secure;
    }
    if let Some(port) = first_item(headers, &FORWARDED_PORT).and_then(|port| port.parse::<u16>().ok()) {
        reported.port = port.into();
    }
    let host = first_item(headers, &FORWARDED_HOST).filter(|host| !host.contains('@') && Authority::try_from(*host).is_ok());
    reported.host = host.and_then(|host| HeaderValue::try_from(host).ok());
}
