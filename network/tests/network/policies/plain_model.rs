//! The rules of NetworkPolicies as Kubernetes' reference states them, on JSON. It shares no code with the product.

use std::net::IpAddr;

use serde_json::Value;

pub struct End<'a> {
    pub address: IpAddr,
    /// Null outside of the cluster.
    pub pod: &'a Value,
    pub namespace_labels: &'a Value,
}

fn list(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

fn selects(selector: &Value, labels: &Value) -> bool {
    let has_labels = selector["matchLabels"].as_object().into_iter().flatten().all(|(key, value)| labels[key] == *value);
    has_labels
        && list(&selector["matchExpressions"]).iter().all(|expression| {
            let label = &labels[expression["key"].as_str().unwrap()];
            match expression["operator"].as_str().unwrap() {
                "In" => list(&expression["values"]).contains(label),
                "NotIn" => !list(&expression["values"]).contains(label),
                "Exists" => !label.is_null(),
                _ => label.is_null(),
            }
        })
}

fn is_in(address: IpAddr, cidr: &Value) -> bool {
    let bits = |address: IpAddr| match address {
        IpAddr::V4(address) => format!("4{:032b}", address.to_bits()),
        IpAddr::V6(address) => format!("6{:0128b}", address.to_bits()),
    };
    let (base, length) = cidr.as_str().unwrap().split_once('/').unwrap();
    bits(address).starts_with(&bits(base.parse().unwrap())[..=length.parse().unwrap()])
}

fn has_peer(peer: &Value, namespace: &Value, end: &End<'_>) -> bool {
    let block = &peer["ipBlock"];
    if !block.is_null() {
        return is_in(end.address, &block["cidr"]) && !list(&block["except"]).iter().any(|cidr| is_in(end.address, cidr));
    }
    let has_namespace = match &peer["namespaceSelector"] {
        Value::Null => end.pod["metadata"]["namespace"] == *namespace,
        selector => selects(selector, end.namespace_labels),
    };
    !end.pod.is_null() && has_namespace && selects(&peer["podSelector"], &end.pod["metadata"]["labels"])
}

fn has_port(listed: &Value, target: &Value, protocol: &str, port: u64) -> bool {
    let is_named = |own: &Value| own["name"] == listed["port"] && own["protocol"] == protocol && own["containerPort"] == port;
    listed["protocol"] == protocol
        && match &listed["port"] {
            Value::Null => true,
            Value::String(_) => list(&target["spec"]["containers"][0]["ports"]).iter().any(is_named),
            first => (first.as_u64().unwrap()..=listed["endPort"].as_u64().or(first.as_u64()).unwrap()).contains(&port),
        }
}

pub fn allows(policies: &[Value], from: &End<'_>, to: &End<'_>, protocol: &str, port: u16) -> bool {
    [("Egress", "egress", "to", from, to), ("Ingress", "ingress", "from", to, from)].iter().all(
        |(type_, rules, peers, own, other)| {
            let mut isolating = policies.iter().filter(|policy| {
                policy["metadata"]["namespace"] == own.pod["metadata"]["namespace"]
                    && selects(&policy["spec"]["podSelector"], &own.pod["metadata"]["labels"])
                    && list(&policy["spec"]["policyTypes"]).contains(&(*type_).into())
            });
            isolating.clone().next().is_none()
                || isolating.any(|policy| {
                    list(&policy["spec"][rules]).iter().any(|rule| {
                        let (peers, ports) = (list(&rule[peers]), list(&rule["ports"]));
                        (peers.is_empty() || peers.iter().any(|peer| has_peer(peer, &policy["metadata"]["namespace"], other)))
                            && (ports.is_empty() || ports.iter().any(|listed| has_port(listed, to.pod, protocol, port.into())))
                    })
                })
        },
    )
}
