//! What must hold for devices, whatever happens in whichever order.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use http::{Method, Request, StatusCode};
use kube::client::Body;
use proptest::{collection::vec, prelude::*, sample::select};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use trireme_controlloop::testing::{FakeApi, Stall};
use trireme_scheduler::{cluster::Cluster, node::NodeSpec, pod::PodInfo, schedule::ScheduleAlgorithm};

use super::objects::{consumers, object, results, start_scheduler};
use crate::ranking::plugin_results;

/// The pool `shared` has one device that two claims can use. All other devices are for one.
const PLACES: usize = 5;

#[derive(Clone, Debug)]
enum Event {
    /// Pods with the same number share their claim.
    PodWithClaim(usize),
    PodWithExtendedResource,
    DeletePod(usize),
    HoldWatch(&'static str),
    ReleaseWatches,
    Refuse(Method, &'static str, u16),
    /// The next writes of claims take effect, and their responses are lost.
    LoseResponses(usize),
    LeaderChange,
    /// Lets the scheduler run for some yields, so that the next event hits it in the middle of its writes.
    Yields(usize),
    Seconds(u64),
}

fn event() -> impl Strategy<Value = Event> {
    let requests = vec![
        (Method::PUT, "/status"),
        (Method::PUT, "resourceclaims"),
        (Method::GET, "resourceclaims/"),
        (Method::POST, "/binding"),
    ];
    prop_oneof![
        8 => (0..8_usize).prop_map(Event::PodWithClaim),
        2 => Just(Event::PodWithExtendedResource),
        3 => (0..20_usize).prop_map(Event::DeletePod),
        3 => select(vec!["resourceclaims", "resourceclaims", "pods"]).prop_map(Event::HoldWatch),
        1 => Just(Event::ReleaseWatches),
        3 => (select(requests), select(vec![403, 500, 504])).prop_map(|((method, path), code)| Event::Refuse(method, path, code)),
        2 => (1..4_usize).prop_map(Event::LoseResponses),
        1 => Just(Event::LeaderChange),
        5 => (1..12_usize).prop_map(Event::Yields),
        4 => (1..4_u64).prop_map(Event::Seconds),
    ]
}

fn lossy_client(api: &FakeApi, to_lose: &Arc<AtomicUsize>) -> kube::Client {
    let inner = api.client();
    let to_lose = Arc::clone(to_lose);
    let service = tower::service_fn(move |request: Request<Body>| {
        let inner = inner.clone();
        let is_claim_write = request.method() != Method::GET && request.uri().path().contains("resourceclaims");
        let is_lost = is_claim_write && to_lose.load(Ordering::Relaxed) > 0;
        to_lose.fetch_sub(is_lost.into(), Ordering::Relaxed);
        async move {
            tokio::task::yield_now().await;
            let mut response = inner.send(request).await?;
            if is_lost {
                let status =
                    json!({ "kind": "Status", "status": "Failure", "code": 504, "reason": "Timeout", "message": "lost" });
                *response.status_mut() = StatusCode::GATEWAY_TIMEOUT;
                *response.body_mut() = status.to_string().into_bytes().into();
            }
            Ok::<_, kube::Error>(response)
        }
    });
    kube::Client::new(service, "default")
}

fn name(object: &Value) -> &str {
    object["metadata"]["name"].as_str().unwrap()
}

/// What the claims' controller does: it removes the reservations of deleted pods, and deallocates a claim with the last one.
fn release_deleted_pods(api: &FakeApi) {
    for claim in api.list("resourceclaims") {
        let mut kept = claim["status"]["reservedFor"].as_array().cloned().unwrap_or_default();
        kept.retain(|consumer| api.get("pods", consumer["name"].as_str().unwrap()).is_some());
        if kept.len() < consumers(&claim).len() {
            let status = if kept.is_empty() {
                json!({})
            } else {
                json!({ "allocation": claim["status"]["allocation"], "reservedFor": kept })
            };
            api.edit("resourceclaims", name(&claim), |claim| claim["status"] = status);
        }
    }
}

/// Replays all states that claims have had. Returns how many places are taken in the end.
fn check_history(api: &FakeApi) -> usize {
    let requests = api.requests();
    let paths = requests.iter().filter_map(|request| request.strip_prefix("PUT ")?.strip_suffix("/status"));
    let states = paths.flat_map(|path| api.history(path));
    let version = |state: &Value| state["metadata"]["resourceVersion"].as_str().unwrap().parse::<u64>().unwrap();
    let states: BTreeMap<u64, Value> = states.map(|state| (version(&state), state)).collect();
    let mut claims = BTreeMap::new();
    for state in states.values() {
        claims.insert(name(state), state);
        let mut users = BTreeMap::new();
        for result in claims.values().flat_map(|claim| results(claim)) {
            let count = users.entry(format!("{}/{}", result["pool"], result["device"])).or_insert(0);
            *count += 1;
            assert!(*count <= if result["pool"] == "shared" { 2 } else { 1 }, "{result} is given too often: {claims:#?}");
        }
    }
    claims.values().map(|claim| results(claim).count()).sum()
}

#[tokio::test(start_paused = true)]
async fn a_claim_whose_release_failed_is_not_forgotten_while_the_watch_lags() {
    run_events(vec![
        Event::ReleaseWatches,
        Event::LeaderChange,
        Event::LeaderChange,
        Event::Refuse(Method::GET, "resourceclaims/", 403),
        Event::HoldWatch("resourceclaims"),
        Event::Refuse(Method::POST, "/binding", 403),
        Event::PodWithExtendedResource,
        Event::PodWithClaim(0),
        Event::DeletePod(1),
        Event::Seconds(1),
        Event::PodWithClaim(0),
    ])
    .await;
}

async fn run_events(events: Vec<Event>) {
    let api = FakeApi::default();
    let shareable = json!({ "allowMultipleAllocations": true, "capacity": { "rate": { "value": "2", "requestPolicy": { "default": "1" } } } });
    for (id, short) in [
        ("node/a", json!({})),
        ("node/b", json!({})),
        ("class/gpu", json!({})),
        ("slice/a", json!({ "devices": 2 })),
        ("slice/b", json!({ "devices": 1 })),
        ("slice/shared", json!({ "nodeName": "b", "devices": [shareable] })),
    ] {
        api.put(object(id, &short));
    }
    (0..8).for_each(|number| api.put(object(&format!("claim/c{number}"), &json!({}))));
    let to_lose = Arc::new(AtomicUsize::new(0));
    let mut scheduler = start_scheduler(lossy_client(&api, &to_lose), 0);
    tokio::time::sleep(Duration::from_secs(1)).await;
    for (number, event) in events.into_iter().chain([Event::ReleaseWatches, Event::Seconds(100)]).enumerate() {
        let add_pod = |short: Value| api.put(object(&format!("pod/p{number}"), &short));
        match event {
            Event::PodWithClaim(claim) => add_pod(json!({ "claims": [format!("c{claim}")] })),
            Event::PodWithExtendedResource => add_pod(json!({ "requests": { "deviceclass.resource.kubernetes.io/gpu": "1" } })),
            Event::DeletePod(which) => {
                if let Some(pod) = api.list("pods").iter().cycle().nth(which) {
                    api.delete("pods", name(pod), "Background");
                }
            }
            Event::HoldWatch(plural) => api.stall(plural, Stall::Hold),
            Event::ReleaseWatches => ["resourceclaims", "pods"].iter().for_each(|plural| api.stall(plural, Stall::Flow)),
            Event::Refuse(method, path, code) => api.fail(method, path, code, 1),
            Event::LoseResponses(count) => to_lose.store(count, Ordering::Relaxed),
            Event::LeaderChange => {
                // The API server refuses the writes of an earlier leader. Here they have ended before the next one lists.
                scheduler.abort();
                tokio::time::sleep(Duration::from_millis(1)).await;
                scheduler = start_scheduler(lossy_client(&api, &to_lose), number as u64);
            }
            Event::Yields(yields) => {
                for _ in 0..yields {
                    tokio::task::yield_now().await;
                }
            }
            Event::Seconds(seconds) => tokio::time::sleep(Duration::from_secs(seconds)).await,
        }
        release_deleted_pods(&api);
    }
    // Shorter than the time after which the scheduler retries a pod without an event.
    tokio::time::sleep(Duration::from_secs(100)).await;
    let taken = check_history(&api);
    let claims = api.list("resourceclaims");
    for pod in api.list("pods") {
        let reserved: Vec<&Value> = claims.iter().filter(|claim| consumers(claim).contains(&name(&pod))).collect();
        match pod["spec"]["nodeName"].as_str() {
            Some(node) => {
                let [claim] = reserved[..] else { panic!("{pod} has the claims {reserved:?}") };
                assert_eq!(
                    results(claim).map(|result| result["pool"] == "a").collect::<Vec<_>>(),
                    [node == "a"],
                    "{pod} {claim}"
                );
            }
            None => assert!(taken == PLACES && reserved.is_empty(), "{pod} waits, with {taken} places taken: {claims:#?}"),
        }
    }
}

fn parse<K: DeserializeOwned>(id: &str, short: Value) -> K {
    serde_json::from_value(object(id, &short)).unwrap()
}

/// Changes a slice, or the use of a device.
fn change_cluster(cluster: &mut Cluster, (kind, node, amount): (u8, usize, usize)) {
    let pool = format!("n{node}");
    if kind == 0 {
        let devices: Value = (0..amount).map(|number| json!({ "attributes": { "fast": { "bool": number == 1 } } })).collect();
        // The last pool has no node of its own.
        let short = if node == 4 { json!({ "devices": devices, "allNodes": true }) } else { json!({ "devices": devices }) };
        let slice: k8s_openapi::api::resource::v1::ResourceSlice = parse(&format!("slice/{pool}"), short);
        cluster.change_devices(|view| view.inventory.set_slice(&pool, &slice.spec));
    } else {
        let result = json!({ "request": "r0", "driver": "example.com", "pool": pool, "device": format!("d{amount}") });
        let status = json!({ "allocation": { "devices": { "results": [result] } } });
        let claim = parse(&format!("claim/other{kind}"), json!({ "status": status }));
        cluster.change_devices(|view| view.observe_claim(Arc::new(claim)));
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn no_device_is_given_twice_and_none_is_lost(events in vec(event(), 10..50)) {
        tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build().unwrap().block_on(run_events(events));
    }

    #[test]
    fn a_ranking_follows_the_devices(changes in vec((select(vec![0, 0, 1, 2, 3]), 0..5_usize, 0..4_usize), 1..25)) {
        let mut cluster = Cluster::new();
        for node in ["n0", "n1", "n2", "n3"] {
            cluster.set_node(node, Arc::new(NodeSpec::new(&parse(&format!("node/{node}"), json!({})))));
        }
        cluster.set_device_class("gpu", Some(parse("class/gpu", json!({}))));
        let fast = json!({ "cel": "device.attributes['example.com'].fast" });
        let mut pods = Vec::new();
        for (name, request) in [("fast", fast.clone()), ("list", json!([fast, { "count": 2 }, {}]))] {
            let mut claim = object(&format!("claim/{name}"), &json!({ "requests": [request] }));
            claim["metadata"]["uid"] = json!(name);
            cluster.change_devices(|view| view.observe_claim(Arc::new(serde_json::from_value(claim).unwrap())));
            pods.push(Arc::new(PodInfo::new(&parse(&format!("pod/{name}"), json!({ "claims": [name] })), &Arc::default()).unwrap()));
        }
        let mut algorithm = ScheduleAlgorithm::new(0);
        let mut has_shared_pool = false;
        for change in changes {
            has_shared_pool |= (change.0, change.1) == (0, 4);
            change_cluster(&mut cluster, change);
            for pod in &pods {
                let Some(ranking) = algorithm.ranking(pod, &cluster) else {
                    prop_assert!(has_shared_pool);
                    continue;
                };
                let mut results = ranking.results();
                results.sort();
                prop_assert_eq!(results, plugin_results(pod, &cluster));
            }
        }
    }
}
