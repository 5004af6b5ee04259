//! IP addresses, CIDRs and URLs.

use std::{collections::BTreeMap, net::IpAddr, rc::Rc};

use trireme_primitives::ip_cidr::IpCidr;

use crate::{
    cost::Cost::{Fixed, PassOverSecond, Passes, Rewrite},
    error::{Evaluated, failed, no_overload},
    formats::{is_uri, quoting::quote, url::Url},
    meter::ENTRY_WORK,
    overload::{Call, Function},
    value::{
        Entries,
        Value::{self, Bool, Cidr, Int, Ip},
    },
};

pub(super) const FUNCTIONS: &[Function] = &[
    ("ip string -> IP", Passes(1), |c| address(&c[0]).map(Ip)),
    ("isIP string -> bool", Passes(1), |c| Ok(Bool(address(&c[0]).is_ok()))),
    ("ip.isCanonical string -> bool", Passes(2), |c| Ok(Bool(address(&c[0])?.to_string() == c.text(0)?))),
    ("IP .family -> int", Fixed(1), |c| Ok(Int(if address(&c[0])?.is_ipv4() { 4 } else { 6 }))),
    ("IP .isUnspecified -> bool", Fixed(1), |c| Ok(Bool(address(&c[0])?.is_unspecified()))),
    ("IP .isLoopback -> bool", Fixed(1), |c| Ok(Bool(address(&c[0])?.is_loopback()))),
    ("IP .isLinkLocalMulticast -> bool", Fixed(1), |c| Ok(Bool(is_link_local_multicast(address(&c[0])?)))),
    ("IP .isLinkLocalUnicast -> bool", Fixed(1), |c| Ok(Bool(is_link_local_unicast(address(&c[0])?)))),
    ("IP .isGlobalUnicast -> bool", Fixed(1), |c| Ok(Bool(is_global_unicast(address(&c[0])?)))),
    ("cidr string -> CIDR", Passes(1), |c| parse_cidr(c.text(0)?)),
    ("isCIDR string -> bool", Passes(1), |c| Ok(Bool(parse_cidr(c.text(0)?).is_ok()))),
    ("CIDR .ip -> IP", Fixed(1), |c| address(&c[0]).map(Ip)),
    ("CIDR .prefixLength -> int", Fixed(1), |c| Ok(Int(range(&c[0])?.prefix_length().into()))),
    ("CIDR .masked -> CIDR", Fixed(1), |c| range(&c[0]).map(|range| Cidr(range.first(), range.prefix_length()))),
    ("CIDR .containsIP IP -> bool", Fixed(4), contains_address),
    ("CIDR .containsIP string -> bool", PassOverSecond(4), contains_address),
    ("CIDR .containsCIDR CIDR -> bool", Fixed(7), contains_range),
    ("CIDR .containsCIDR string -> bool", PassOverSecond(7), contains_range),
    ("url string -> URL", Rewrite(1), parse_url),
    ("isURL string -> bool", Fixed(1), |c| Ok(Bool(is_uri(c.text(0)?)))),
    ("URL .getScheme -> string", Fixed(1), |c| Ok(Value::string(&*url(c)?.scheme))),
    ("URL .getHost -> string", Fixed(1), |c| Ok(Value::string(&*url(c)?.host))),
    ("URL .getHostname -> string", Fixed(1), |c| Ok(Value::string(url(c)?.hostname_and_port().0))),
    ("URL .getPort -> string", Fixed(1), |c| Ok(Value::string(url(c)?.hostname_and_port().1))),
    ("URL .getEscapedPath -> string", Fixed(1), |c| {
        c.meter.work(8 * c[0].text_bytes()).and(url(c)).map(|url| Value::string(url.escaped_path()))
    }),
    ("URL .getQuery -> map:string:list:string", Fixed(1), query),
];

fn is_link_local_multicast(address: IpAddr) -> bool {
    match address {
        IpAddr::V4(address) => matches!(address.octets(), [224, 0, 0, _]),
        IpAddr::V6(address) => address.segments()[0] & 0xff0f == 0xff02,
    }
}

fn is_link_local_unicast(address: IpAddr) -> bool {
    match address {
        IpAddr::V4(address) => address.is_link_local(),
        IpAddr::V6(address) => address.is_unicast_link_local(),
    }
}

/// Private addresses count as global, as they do in Go.
fn is_global_unicast(address: IpAddr) -> bool {
    let is_broadcast = address == IpAddr::from([255u8; 4]);
    !(is_broadcast
        || address.is_unspecified()
        || address.is_loopback()
        || address.is_multicast()
        || is_link_local_unicast(address))
}

/// Why a text is not an IP address or a CIDR.
#[derive(Debug, thiserror::Error)]
enum AddressError {
    #[error("ParseAddr({}): unable to parse IP", quote(.0))]
    Unparsable(String),
    #[error("IPv4-mapped IPv6 address {} is not allowed", quote(.0))]
    Mapped(String),
    #[error("no '/'")]
    NoSlash,
    #[error("bad bits after slash: {}", quote(.0))]
    BadLength(String),
    #[error("prefix length out of range")]
    LengthOutOfRange,
}

fn parse_address(text: &str) -> Result<IpAddr, AddressError> {
    text.parse().map_err(|_| AddressError::Unparsable(text.to_owned()))
}

fn refuse_mapped(address: IpAddr, text: &str) -> Result<IpAddr, AddressError> {
    if address.to_canonical() == address { Ok(address) } else { Err(AddressError::Mapped(text.to_owned())) }
}

fn address(value: &Value) -> Evaluated<IpAddr> {
    match value {
        Ip(address) | Cidr(address, _) => Ok(*address),
        Value::String(text) => match parse_address(text) {
            Ok(address) => refuse_mapped(address, text).map_err(failed),
            Err(_) if text.contains('%') => Err(failed(format!("IP address {} with zone value is not allowed", quote(text)))),
            Err(why) => Err(failed(format!("IP Address {} parse error during conversion from string: {why}", quote(text)))),
        },
        _ => Err(no_overload()),
    }
}

fn parse_prefix(text: &str) -> Result<(IpAddr, u8), AddressError> {
    let (address, digits) = text.rsplit_once('/').ok_or(AddressError::NoSlash)?;
    let address = parse_address(address)?;
    let bits = digits
        .parse()
        .ok()
        .filter(|bits: &u64| bits.to_string() == digits)
        .ok_or_else(|| AddressError::BadLength(digits.to_owned()))?;
    let range = bits.try_into().ok().and_then(|bits| IpCidr::new(address, bits)).ok_or(AddressError::LengthOutOfRange)?;
    Ok((address, range.prefix_length()))
}

fn parse_cidr<'a>(text: &str) -> Evaluated<Value<'a>> {
    // Kubernetes repeats this text in the message for a syntax error.
    const CONTEXT: &str = "network address parse error during conversion from string";
    let (address, bits) =
        parse_prefix(text).map_err(|why| failed(format!("{CONTEXT}: {CONTEXT}: netip.ParsePrefix({}): {why}", quote(text))))?;
    let address = refuse_mapped(address, text).map_err(|why| failed(format!("{CONTEXT}: {why}")))?;
    Ok(Cidr(address, bits))
}

fn range(value: &Value) -> Evaluated<IpCidr> {
    match value {
        Cidr(address, bits) => IpCidr::new(*address, *bits).ok_or_else(no_overload),
        Value::String(text) => range(&parse_cidr(text)?),
        _ => Err(no_overload()),
    }
}

fn contains_address<'a>(call: &Call<'_, 'a>) -> Evaluated<Value<'a>> {
    Ok(Bool(range(&call[0])?.contains(address(&call[1]).map_err(|_| no_overload())?)))
}

fn contains_range<'a>(call: &Call<'_, 'a>) -> Evaluated<Value<'a>> {
    Ok(Bool(range(&call[0])?.contains_range(range(&call[1])?)))
}

fn parse_url<'a>(call: &Call<'_, 'a>) -> Evaluated<Value<'a>> {
    call.meter.work(size_of::<Url>())?;
    let url = Url::parse(call.text(0)?).map_err(|why| failed(format!("URL parse error during conversion from string: {why}")))?;
    Ok(Value::Url(Rc::new(url)))
}

fn url<'c>(call: &'c Call) -> Evaluated<&'c Url> {
    if let Value::Url(url) = &call[0] { Ok(url) } else { Err(no_overload()) }
}

fn query<'a>(call: &Call<'_, 'a>) -> Evaluated<Value<'a>> {
    let mut grouped: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for (key, value) in url(call)?.query_pairs() {
        call.meter.work(ENTRY_WORK)?;
        grouped.entry(key).or_default().push(value);
    }
    let mut entries = Entries::default();
    for (key, values) in grouped {
        entries.insert(Value::string(key), Value::strings(values, call.meter)?, call.meter)?;
    }
    entries.finish()
}
