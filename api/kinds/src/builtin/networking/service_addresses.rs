//! ServiceCIDR and IPAddress: the ranges of cluster IPs, and the addresses that are in use.

use serde_json::{Value, json};
use trireme_primitives::names;
use trireme_schema::json::Json;

use crate::{
    cells,
    kind::Kind,
    registry::Context,
    validation::{Field, ip},
};

pub fn service_cidr() -> Kind {
    Kind::new("networking.k8s.io/v1", "ServiceCIDR").status_keeps_metadata().validate(validate_ranges).columns([
        cells::name(),
        cells::column("CIDRs", "One range for each address family.", |object| cells::joined(object.at("spec.cidrs").texts())),
        cells::age(),
    ])
}

pub fn ip_address() -> Kind {
    Kind::new("networking.k8s.io/v1", "IPAddress")
        .name_rule(ip::is_canonical_ip)
        .validate(validate_address)
        .columns([cells::name(), cells::column("ParentRef", "The object that has the address.", parent_text)])
}

fn validate_ranges(object: &Field, old: Option<&Value>, _: &Context) {
    let ranges = object.at("spec.cidrs");
    let count = ranges.items().len();
    if let Some(old) = old.map(|old| old.at("spec.cidrs").items()) {
        // The only allowed change is to add a second family.
        if !(old.len()..=2).contains(&count) {
            return ranges.invalid("field is immutable");
        }
        for (new, _) in ranges.each().zip(old).filter(|(new, old)| new.value() != *old) {
            new.invalid("field is immutable");
        }
    }
    match count {
        0 => ranges.missing("at least one CIDR required"),
        1 | 2 => {
            for range in ranges.each() {
                range.syntax(ip::is_canonical_cidr);
            }
        }
        _ => ranges.invalid_value(json!({ "CIDRs": *ranges }), "may only hold up to 2 values"),
    }
    if count == 2 && ranges.texts().all(|range| ip::is_cidr(range).is_empty()) && !ip::is_dual_stack(ranges.texts()) {
        ranges.invalid("may specify no more than one IP for each IP family, i.e 192.168.0.0/24 and 2001:db8::/64");
    }
}

fn validate_address(address: &Field, old: Option<&Value>, _: &Context) {
    if let Some(old) = old {
        address.immutable(old, &["spec.parentRef"]);
    }
    let parent = address.at("spec.parentRef");
    if parent.is_null() {
        return parent.missing("");
    }
    parent.at("group").optional_syntax(names::is_dns1123_subdomain);
    parent.at("resource").required_syntax(names::is_path_segment_name);
    parent.at("name").required_syntax(names::is_path_segment_name);
    parent.at("namespace").optional_syntax(names::is_path_segment_name);
}

/// `resource.group/namespace/name`
fn parent_text(address: &Value) -> String {
    let parent = address.at("spec.parentRef");
    let parts = [(".", "group"), ("/", "namespace"), ("/", "name")].into_iter().filter(|(_, name)| parent.has(name));
    parts.fold(parent["resource"].text().to_lowercase(), |text, (separator, name)| text + separator + parent[name].text())
}
