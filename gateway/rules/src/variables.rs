//! Texts with nginx's variables, such as `https://$host$request_uri`. The leader checks them, and the proxy fills them in.

use crate::error::ValueError;

/// The variables that differ between the paths of an Ingress. A rule that uses them has their values.
pub const OF_ENTRY: [&str; 3] = ["service_name", "service_port", "location_path"];

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TemplatePart {
    Text(String),
    /// A group of the path's expression.
    Group(usize),
    Variable(Variable),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Variable {
    /// In lower case, without a port.
    Hostname,
    /// As the client has written it, or as a trusted proxy reports it.
    ClientHost,
    /// Of the connection to the gateway.
    Scheme,
    /// As a trusted proxy reports it.
    ClientScheme,
    ClientPort,
    /// That port after a colon, unless it is 80 or 443.
    ClientPortSuffix,
    ClientAddress,
    ForwardedFor,
    Method,
    Protocol,
    Path,
    Query,
    /// `?` if there is a query.
    QueryMark,
    PathAndQuery,
    EscapedPathAndQuery,
    User,
    RequestId,
    /// Seconds since 1970, with milliseconds.
    Time,
    Namespace,
    IngressName,
    /// One of [`OF_ENTRY`].
    OfEntry(&'static str),
    CertificateSubject,
    CertificateIssuer,
    CertificateVerdict,
    EscapedCertificate,
    Header(String),
    Cookie(String),
    Parameter(String),
}

pub fn parse(template: &str) -> Result<Vec<TemplatePart>, ValueError> {
    let mut parts = Vec::new();
    let mut rest = template;
    while let Some((text, after)) = rest.split_once('$') {
        if !text.is_empty() {
            parts.push(TemplatePart::Text(text.to_owned()));
        }
        let name;
        (name, rest) = split_name(after);
        parts.push(part(name).ok_or_else(|| ValueError::UnknownVariable(name.to_owned()))?);
    }
    if !rest.is_empty() {
        parts.push(TemplatePart::Text(rest.to_owned()));
    }
    Ok(parts)
}

/// Splits what follows a `$` into a name and the rest. The number of a group has one digit.
fn split_name(text: &str) -> (&str, &str) {
    if let Some(braced) = text.strip_prefix('{').and_then(|text| text.split_once('}')) {
        return braced;
    }
    if text.starts_with(|first: char| first.is_ascii_digit()) {
        return text.split_at(1);
    }
    text.split_at(text.find(|next: char| !next.is_ascii_alphanumeric() && next != '_').unwrap_or(text.len()))
}

fn part(name: &str) -> Option<TemplatePart> {
    if let Ok(group @ 1..=9) = name.parse() {
        return Some(TemplatePart::Group(group));
    }
    if let Some(known) = OF_ENTRY.into_iter().find(|known| *known == name) {
        return Some(TemplatePart::Variable(Variable::OfEntry(known)));
    }
    let variable = match name.to_ascii_lowercase().as_str() {
        "literal_dollar" => return Some(TemplatePart::Text("$".to_owned())),
        "host" | "server_name" => Variable::Hostname,
        "best_http_host" => Variable::ClientHost,
        "scheme" => Variable::Scheme,
        "pass_access_scheme" => Variable::ClientScheme,
        "server_port" | "pass_port" | "pass_server_port" => Variable::ClientPort,
        "pass_port_suffix" => Variable::ClientPortSuffix,
        "remote_addr" | "binary_remote_addr" | "the_real_ip" | "proxy_protocol_addr" => Variable::ClientAddress,
        "proxy_add_x_forwarded_for" | "full_x_forwarded_for" => Variable::ForwardedFor,
        "request_method" => Variable::Method,
        "server_protocol" => Variable::Protocol,
        "uri" | "document_uri" => Variable::Path,
        "args" | "query_string" => Variable::Query,
        "is_args" => Variable::QueryMark,
        "request_uri" => Variable::PathAndQuery,
        "escaped_request_uri" => Variable::EscapedPathAndQuery,
        "remote_user" => Variable::User,
        "req_id" | "request_id" => Variable::RequestId,
        "msec" => Variable::Time,
        "namespace" => Variable::Namespace,
        "ingress_name" => Variable::IngressName,
        "ssl_client_s_dn" => Variable::CertificateSubject,
        "ssl_client_i_dn" => Variable::CertificateIssuer,
        "ssl_client_verify" => Variable::CertificateVerdict,
        "ssl_client_escaped_cert" => Variable::EscapedCertificate,
        other => match other.split_once('_').filter(|(_, suffix)| !suffix.is_empty())? {
            ("http", header) => Variable::Header(header.replace('_', "-")),
            ("cookie", cookie) => Variable::Cookie(cookie.to_owned()),
            ("arg", parameter) => Variable::Parameter(parameter.to_owned()),
            _ => return None,
        },
    };
    Some(TemplatePart::Variable(variable))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_ends_where_nginx_ends_it() {
        let text = |text: &str| TemplatePart::Text(text.to_owned());
        assert_eq!(parse("/$12").unwrap(), [text("/"), TemplatePart::Group(1), text("2")]);
        assert_eq!(parse("${HOST}x$host-y").unwrap()[1..], [text("x"), TemplatePart::Variable(Variable::Hostname), text("-y")]);
        assert_eq!(parse("$http_x_a").unwrap(), [TemplatePart::Variable(Variable::Header("x-a".to_owned()))]);
        for unknown in ["$", "$hostx", "${host", "$0", "$http_", "$ä"] {
            assert!(matches!(parse(unknown), Err(ValueError::UnknownVariable(_))), "{unknown}");
        }
    }
}
