//! Whatever happens to Services, the table in the kernel is the same as if it had been written at once.

use std::fmt::Debug;

use k8s_openapi::api::core::v1::Service;
use proptest::{
    collection::vec,
    prelude::*,
    sample::{select, subsequence},
};
use serde_json::{Value, json};

use super::{
    kernel_model::KernelModel,
    plan_tests::{node, slices},
    ruleset::Ruleset,
    script::{Choices, Existing, change, delete_chains, replace_all},
    service_plan::{ServicePlan, plan},
};

const SERVICES: usize = 4;
/// External addresses that Services may share. The first ones are cluster IPs of others.
const SHARED_ADDRESSES: [&str; 5] = ["10.96.0.0", "10.96.0.1", "fd00:96::1", "203.0.113.9", "172.30.0.1"];
const ENDPOINTS: [&str; 7] = [
    "10.1.0.2 on here",
    "10.1.0.3 on here",
    "10.1.0.4 on here, draining",
    "10.1.1.2 on other",
    "10.1.1.3 on other",
    "fd00:1::2 on here",
    "fd00:1::3 on other",
];

fn some_of(values: &'static [&'static str]) -> impl Strategy<Value = Vec<&'static str>> {
    subsequence(values, 0..=values.len()).prop_shuffle()
}

fn one_of<T: Clone + Debug + 'static>(values: impl Into<Vec<T>>) -> impl Strategy<Value = T> {
    select(values.into())
}

/// The number of a Service, and what it becomes; sometimes it is deleted.
fn service_change() -> impl Strategy<Value = (usize, ServicePlan)> {
    let affinity = one_of([json!({}), json!({ "timeoutSeconds": 5 }), json!({ "timeoutSeconds": 6 }), Value::Null]);
    let policies = (one_of(["Cluster", "Local"]), one_of(["Cluster", "Local"]));
    let ranges = some_of(&["10.0.0.0/8", "10.9.0.0/16", "192.0.2.0/24", "2001:db8::/32"]);
    let addresses = (some_of(&SHARED_ADDRESSES), some_of(&SHARED_ADDRESSES), ranges);
    let parts =
        (0..SERVICES, prop::bool::weighted(0.9), one_of(["TCP", "UDP"]), policies, affinity, addresses, some_of(&ENDPOINTS));
    parts.prop_map(|(number, exists, protocol, (internal, external), affinity, (external_ips, balancer, ranges), endpoints)| {
        let spec = json!({
            "type": "LoadBalancer",
            "clusterIPs": [format!("10.96.0.{number}"), format!("fd00:96::{number}")],
            "ports": [{ "name": "a", "port": 80, "nodePort": 30080, "protocol": protocol }, { "name": "b", "port": 81 + number }],
            "internalTrafficPolicy": internal,
            "externalTrafficPolicy": external,
            "sessionAffinity": if affinity.is_null() { "None" } else { "ClientIP" },
            "sessionAffinityConfig": { "clientIP": affinity },
            "externalIPs": external_ips,
            "loadBalancerSourceRanges": ranges,
        });
        let ingress: Vec<Value> = balancer.iter().map(|address| json!({ "ip": address })).collect();
        let status = json!({ "loadBalancer": { "ingress": ingress } });
        let service: Service = serde_json::from_value(json!({ "metadata": {}, "spec": spec, "status": status })).unwrap();
        let current = plan(&service, slices(&service, &endpoints).iter(), &node());
        (number, if exists { current } else { ServicePlan::default() })
    })
}

/// The kernel after a process has written everything.
fn written_at_once(kernel: &KernelModel, ruleset: &Ruleset) -> KernelModel {
    let mut kernel = kernel.clone();
    let script = replace_all(&node(), &[true, false], &kernel.existing(), ruleset.all(), &mut Choices::default());
    kernel.run(&script.text);
    kernel.run(&delete_chains(script.unused_chains.iter()));
    kernel.without_unused_chains()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(200))]

    #[test]
    fn differences_lead_to_the_same_table_as_writing_it_at_once(transactions in vec(vec(service_change(), 1..4), 1..8)) {
        let mut ruleset = Ruleset::default();
        let mut kernel = KernelModel::default();
        let mut choices = Choices::default();
        let first = replace_all(&node(), &[true, false], &Existing::default(), ruleset.all(), &mut choices);
        kernel.run(&first.text);
        for services in transactions {
            let changes = ruleset.update(services.into_iter().map(|(number, plan)| (format!("default/{number}"), plan)));
            kernel.run(&change(&changes, &mut choices).text);

            let mut same = Ruleset::default();
            same.update(ruleset.plans().map(|(service, plan)| (service.to_owned(), plan.clone())));
            prop_assert_eq!(ruleset.all().collect::<Vec<_>>(), same.all().collect::<Vec<_>>());
            let actual = kernel.clone().without_unused_chains();
            prop_assert_eq!(&actual, &written_at_once(&KernelModel::default(), &ruleset), "a new table");
            prop_assert_eq!(&actual, &written_at_once(&kernel, &ruleset), "after a restart");
        }
    }
}
