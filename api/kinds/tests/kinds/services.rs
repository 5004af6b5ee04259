//! Service, Endpoints and EndpointSlice.

use serde_json::{Value, json};
use trireme_kinds::registry::Part;

use crate::support::{create, created, errors, table, update, yaml};

#[test]
fn defaults_of_services() {
    let cases = [
        (
            "{ports: [{port: 80}], selector: {app: a}}",
            json!({
                "type": "ClusterIP", "sessionAffinity": "None", "internalTrafficPolicy": "Cluster", "selector": { "app": "a" },
                "ports": [{ "port": 80, "protocol": "TCP", "targetPort": 80 }]
            }),
        ),
        (
            "{type: LoadBalancer, ports: [{port: 80, targetPort: web}], sessionAffinity: ClientIP, clusterIP: 10.0.0.9}",
            json!({
                "type": "LoadBalancer", "sessionAffinity": "ClientIP", "internalTrafficPolicy": "Cluster",
                "externalTrafficPolicy": "Cluster", "allocateLoadBalancerNodePorts": true, "clusterIP": "10.0.0.9",
                "clusterIPs": ["10.0.0.9"],
                "sessionAffinityConfig": { "clientIP": { "timeoutSeconds": 10800 } },
                "ports": [{ "port": 80, "protocol": "TCP", "targetPort": "web" }]
            }),
        ),
        (
            "{type: ExternalName, externalName: example.com}",
            json!({ "type": "ExternalName", "sessionAffinity": "None", "externalName": "example.com" }),
        ),
    ];
    for (spec, expected) in cases {
        let stored = created("", "services", &format!("metadata: {{name: a}}\nspec: {spec}"));
        assert_eq!(stored["spec"], expected, "{spec}");
        assert_eq!(stored["status"], json!({ "loadBalancer": {} }));
    }
}

#[test]
fn invalid_services_are_refused() {
    let cases = [
        ("{}", "spec.ports: Required value"),
        (
            "{ports: [{port: 80}, {port: 80, name: b}]}",
            "spec.ports[0].name: Required value\n\
             spec.ports[1]: Duplicate value: {\"port\":80,\"protocol\":\"TCP\",\"targetPort\":0}",
        ),
        (
            "{ports: [{port: 0, nodePort: 30000}]}",
            "spec.ports[0].port: Invalid value: 0: must be between 1 and 65535, inclusive\n\
             spec.ports[0].targetPort: Invalid value: 0: must be between 1 and 65535, inclusive\n\
             spec.ports[0].nodePort: Forbidden: may not be used when `type` is 'ClusterIP'",
        ),
        (
            "{type: Magic, ports: [{port: 80}]}",
            "spec.type: Unsupported value: \"Magic\": supported values: \"ClusterIP\", \"ExternalName\", \"LoadBalancer\", \"NodePort\"",
        ),
        ("{type: ExternalName}", "spec.externalName: Required value"),
        (
            "{clusterIP: nowhere, ports: [{port: 80}]}",
            "spec.clusterIPs[0]: Invalid value: \"nowhere\": must be a valid IP address, (e.g. 10.9.8.7 or 2001:db8::ffff)",
        ),
        (
            "{clusterIP: None, type: NodePort, ports: [{port: 80}]}",
            "spec.clusterIPs[0]: Invalid value: \"None\": may not be set to 'None' for NodePort services",
        ),
        (
            "{clusterIP: 10.0.0.1, clusterIPs: [10.0.0.1, 10.0.0.2], ports: [{port: 80}]}",
            "spec.clusterIPs: Invalid value: [\"10.0.0.1\",\"10.0.0.2\"]: may specify no more than one IP for each IP family",
        ),
        (
            "{clusterIPs: [10.0.0.1], ipFamilies: [IPv6], ports: [{port: 80}]}",
            "spec.clusterIPs: Invalid value: [\"10.0.0.1\"]: must be empty when `clusterIP` is not specified\n\
             spec.clusterIPs[0]: Invalid value: \"10.0.0.1\": expected an IPv6 value as indicated by `ipFamilies[0]`",
        ),
        (
            "{ports: [{port: 80}], trafficDistribution: Near, loadBalancerClass: a/b, externalIPs: [127.0.0.1]}",
            "spec.loadBalancerClass: Forbidden: may only be used when `type` is 'LoadBalancer'\n\
             spec.externalIPs[0]: Invalid value: \"127.0.0.1\": may not be in the loopback range (127.0.0.0/8, ::1/128)\n\
             spec.trafficDistribution: Unsupported value: \"Near\": supported values: \"PreferClose\", \"PreferSameZone\", \"PreferSameNode\"",
        ),
        (
            "{type: LoadBalancer, ports: [{port: 80}], loadBalancerSourceRanges: [10.0.0.0/8, 10.0.0.0/33]}",
            "spec.LoadBalancerSourceRanges[1]: Invalid value: \"10.0.0.0/33\": must be a valid CIDR value, (e.g. 10.9.8.0/24 or 2001:db8::/64)",
        ),
    ];
    for (spec, expected) in cases {
        assert_eq!(errors(create("", "services", &format!("metadata: {{name: a}}\nspec: {spec}"))), expected, "{spec}");
    }
}

#[test]
fn an_update_keeps_allocated_values() {
    let old = created(
        "",
        "services",
        "metadata: {name: a}\nspec: {type: NodePort, clusterIP: 10.0.0.9, ports: [{port: 80, nodePort: 30080}]}",
    );
    let with_spec = |spec: &str| yaml(&format!("metadata: {{name: a}}\nspec: {spec}"));
    let same = update("", "services", with_spec("{type: NodePort, ports: [{port: 80}, {name: b, port: 81}]}"), &old, Part::Main);
    assert_eq!(errors(same), "spec.ports[0].name: Required value");
    let kept = update("", "services", with_spec("{type: NodePort, ports: [{port: 80}]}"), &old, Part::Main).unwrap();
    assert_eq!(kept["spec"], old["spec"]);
    let mut changed = old.clone();
    changed["spec"]["type"] = json!("ClusterIP");
    let changed = update("", "services", changed, &old, Part::Main).unwrap();
    assert_eq!(changed["spec"]["ports"], json!([{ "port": 80, "protocol": "TCP", "targetPort": 80 }]));
    assert_eq!(changed["spec"]["externalTrafficPolicy"], Value::Null);
    let mut external = old.clone();
    external["spec"]["type"] = json!("ExternalName");
    external["spec"]["externalName"] = json!("example.com");
    let external = update("", "services", external, &old, Part::Main).unwrap();
    assert_eq!(external["spec"]["clusterIP"], Value::Null);
    let moved = with_spec("{type: NodePort, clusterIP: 10.0.0.10, ports: [{port: 80}]}");
    assert_eq!(
        errors(update("", "services", moved, &old, Part::Main)),
        "spec.clusterIPs[0]: Invalid value: [\"10.0.0.10\"]: may not change once set"
    );
}

/// What stays of a Service with every allocated value, after a client changes its type and nothing else.
#[test]
fn a_new_type_releases_what_it_does_not_use() {
    let balancer = "{type: LoadBalancer, clusterIP: 10.0.0.9, externalTrafficPolicy: Local, healthCheckNodePort: 30001, \
                    loadBalancerClass: a/b, externalName: example.com, ports: [{port: 80, nodePort: 30080}]}";
    let mut old = created("", "services", &format!("metadata: {{name: a}}\nspec: {balancer}"));
    old["status"]["loadBalancer"] = json!({ "ingress": [{ "ip": "192.0.2.1", "ipMode": "VIP" }] });
    let fields = ["clusterIP", "clusterIPs", "externalTrafficPolicy", "healthCheckNodePort", "loadBalancerClass"];
    let cases = [
        ("LoadBalancer", &fields[..], true),
        ("NodePort", &fields[..3], true),
        ("ClusterIP", &fields[..2], false),
        ("ExternalName", &[][..], false),
    ];
    for (kind, kept, has_node_port) in cases {
        let mut new = old.clone();
        new["spec"]["type"] = json!(kind);
        let new = update("", "services", new, &old, Part::Main).unwrap();
        let left: Vec<&str> = fields.into_iter().filter(|field| !new["spec"][*field].is_null()).collect();
        assert_eq!(left, kept, "{kind}");
        assert_eq!(new["spec"]["ports"][0]["nodePort"].is_number(), has_node_port, "{kind}");
        assert_eq!(new["status"]["loadBalancer"]["ingress"].is_array(), kind == "LoadBalancer");
    }
}

#[test]
fn only_load_balancers_have_external_addresses() {
    let status = |kind: &str, ingress: &str| {
        let service = created("", "services", &format!("metadata: {{name: a}}\nspec: {{type: {kind}, ports: [{{port: 80}}]}}"));
        let mut changed = service.clone();
        changed["status"]["loadBalancer"]["ingress"] = yaml(ingress);
        update("", "services", changed, &service, Part::Status)
    };
    assert_eq!(
        status("LoadBalancer", "[{ip: 192.0.2.1}]").unwrap()["status"]["loadBalancer"]["ingress"],
        json!([{ "ip": "192.0.2.1", "ipMode": "VIP" }])
    );
    assert_eq!(
        errors(status("NodePort", "[{ip: 192.0.2.1}]")),
        "status.loadBalancer.ingress: Forbidden: may only be used when `spec.type` is 'LoadBalancer'"
    );
    assert_eq!(
        errors(status("LoadBalancer", "[{ip: x}, {hostname: 192.0.2.1}]")),
        "status.loadBalancer.ingress[0].ip: Invalid value: \"x\": must be a valid IP address, (e.g. 10.9.8.7 or 2001:db8::ffff)\n\
         status.loadBalancer.ingress[1].hostname: Invalid value: \"192.0.2.1\": must be a DNS name, not an IP address"
    );
}

/// Kubernetes does not validate these conditions, and clients in Go write an unset time as `null`.
#[test]
fn a_condition_needs_no_time() {
    let service = created("", "services", "metadata: {name: a}\nspec: {ports: [{port: 80}]}");
    for time in ["", ", lastTransitionTime: null"] {
        let mut changed = service.clone();
        changed["status"]["conditions"] = yaml(&format!("[{{type: Ready, status: 'True', reason: A, message: m{time}}}]"));
        let stored = update("", "services", changed, &service, Part::Status).unwrap();
        // Go's zero time. With a `null` here, typed clients in Rust could not decode the whole list.
        assert_eq!(stored["status"]["conditions"][0]["lastTransitionTime"], "0001-01-01T00:00:00Z");
    }
}

#[test]
fn invalid_addresses_are_refused() {
    let slice = "metadata: {name: a}\naddressType: IPv4\nendpoints: [{addresses: [127.0.0.1, 'a::b']}, {addresses: []}]\nports: [{port: 1}, {port: 2}]";
    assert_eq!(
        errors(create("discovery.k8s.io", "endpointslices", slice)),
        "ports[1].name: Duplicate value: \"\"\n\
         endpoints[0].addresses[0]: Invalid value: \"127.0.0.1\": may not be in the loopback range (127.0.0.0/8, ::1/128)\n\
         endpoints[0].addresses: Invalid value: \"a::b\": must be an IPv4 address\n\
         endpoints[1].addresses: Required value: must contain at least 1 address"
    );
    let endpoints = "metadata: {name: a}\nsubsets: [{ports: [{port: 80}]}, {addresses: [{ip: 10.0.0.1}], ports: [{port: 0}]}]";
    assert_eq!(
        errors(create("", "endpoints", endpoints)),
        "subsets[0]: Required value: must specify `addresses` or `notReadyAddresses`\n\
         subsets[1].ports[0].port: Invalid value: 0: must be between 1 and 65535, inclusive"
    );
}

#[test]
fn rows_of_services() {
    let service =
        |name: &str, spec: &str| yaml(&format!("metadata: {{name: {name}}}\nspec: {spec}\nstatus: {{loadBalancer: {{}}}}"));
    let services = [
        service(
            "inner",
            "{type: ClusterIP, clusterIP: 10.0.0.1, ports: [{port: 80, protocol: TCP}, {port: 53, protocol: UDP}], selector: {b: x, a: z}}",
        ),
        service("headless", "{type: ClusterIP, clusterIP: None}"),
        service("node", "{type: NodePort, clusterIP: 10.0.0.2, ports: [{port: 80, protocol: TCP, nodePort: 30080}]}"),
        service("balanced", "{type: LoadBalancer, clusterIP: 10.0.0.3, ports: [{port: 80, protocol: TCP}]}"),
        service("external", "{type: ExternalName, externalName: example.com}"),
    ];
    let endpoints = yaml(
        "metadata: {name: e}\nsubsets: [{addresses: [{ip: 10.0.0.1}, {ip: 10.0.0.2}], ports: [{port: 80, protocol: TCP}, {port: 81, protocol: TCP}]}]",
    );
    let slice = yaml(
        "metadata: {name: s}\naddressType: IPv4\nports: [{port: 80}]\nendpoints: [{addresses: [10.0.0.1]}, {addresses: [10.0.0.2]}]",
    );
    let empty = yaml("metadata: {name: t}\naddressType: IPv4\nendpoints: []");
    let shown = [
        table("", "services", &services),
        table("", "endpoints", &[endpoints, yaml("metadata: {name: f}")]),
        table("discovery.k8s.io", "endpointslices", &[slice, empty]),
    ];
    insta::assert_snapshot!(shown.join("\n\n"));
}
