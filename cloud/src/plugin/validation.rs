//! Refuses a response as a whole if any part of it could not be written into a Node or a Service.

use std::{collections::HashSet, net::IpAddr};

use anyhow::{Context, Result, ensure};
use trireme_primitives::names::{is_dns1123_subdomain, is_label_value};

use super::messages::{Answer, Machine, OFF, ON};

pub fn check(response: &Answer) -> Result<()> {
    check_power(&response.power)?;
    let mut names = HashSet::new();
    for machine in &response.machines {
        ensure!(is_name(&machine.name), "{:?} is not the name of a node", machine.name);
        ensure!(names.insert(&machine.name), "two machines are called {}", machine.name);
        check_machine(machine).with_context(|| format!("the machine {}", machine.name))?;
    }
    for ingress in &response.ingress {
        ensure!(!ingress.ip.is_empty() || !ingress.hostname.is_empty(), "an ingress has neither ip nor hostname");
        ensure!(ingress.ip.is_empty() || is_ip(&ingress.ip), "{:?} is not an IP address", ingress.ip);
        ensure!(ingress.hostname.is_empty() || is_name(&ingress.hostname), "{:?} is not a host name", ingress.hostname);
    }
    Ok(())
}

fn check_machine(machine: &Machine) -> Result<()> {
    check_power(&machine.power)?;
    for place in [&machine.zone, &machine.region] {
        ensure!(is_label_value(place).is_empty(), "{place:?} is not a label value");
    }
    for address in &machine.addresses {
        let is_valid = match address.r#type.as_str() {
            "InternalIP" | "ExternalIP" => is_ip(&address.address),
            "InternalDNS" | "ExternalDNS" | "Hostname" => is_name(&address.address),
            _ => false,
        };
        ensure!(is_valid, "{:?} is not an address of the type {:?}", address.address, address.r#type);
    }
    Ok(())
}

fn check_power(power: &str) -> Result<()> {
    ensure!(["", ON, OFF].contains(&power), "the power {power:?} is neither on nor off");
    Ok(())
}

fn is_name(text: &str) -> bool {
    is_dns1123_subdomain(text).is_empty()
}

fn is_ip(text: &str) -> bool {
    text.parse::<IpAddr>().is_ok()
}
