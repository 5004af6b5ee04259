//! FlowSchemas and priority levels decide who waits.

use http::Method;
use serde_json::{Value, json};
use trireme_apiserver::RequestContext;
use trireme_kinds::cells::condition;
use trireme_schema::json::Json;

use crate::support::{Reply, TestServer};

const SCHEMAS: &str = "/apis/flowcontrol.apiserver.k8s.io/v1/flowschemas";
const LEVELS: &str = "/apis/flowcontrol.apiserver.k8s.io/v1/prioritylevelconfigurations";

async fn get(server: &TestServer, who: &RequestContext, path: &str) -> Reply {
    server.send_as(who.clone(), Method::GET, path, &[], "").await
}

async fn uid(server: &TestServer, collection: &str, name: &str) -> String {
    let path = format!("{collection}/{name}");
    server.until(&path, |object| object.has("metadata.uid")).await;
    server.get(&path).await.json().at("metadata.uid").text().to_owned()
}

fn jail(subject: Value, rule: (&str, Value)) -> Value {
    let rule = json!({ "subjects": [subject], rule.0: [rule.1] });
    json!({ "metadata": { "name": "a-jail" }, "spec": { "priorityLevelConfiguration": { "name": "jail" }, "matchingPrecedence": 2, "rules": [rule] } })
}

#[tokio::test]
async fn the_headers_name_the_default_schema_and_level_of_each_caller() {
    let server = TestServer::start().await.leading();
    let account = |namespace: &str| {
        RequestContext::authenticated(format!("system:serviceaccount:{namespace}:a"), ["system:serviceaccounts".into()])
    };
    let node = RequestContext::authenticated("system:node:n", ["system:nodes".into()]);
    for (who, path, schema, level) in [
        (&RequestContext::master("admin"), "/version", "exempt", "exempt"),
        (&RequestContext::anonymous(), "/readyz", "probes", "exempt"),
        (&RequestContext::authenticated("ann", []), "/apis", "global-default", "global-default"),
        (&account("default"), "/apis", "service-accounts", "workload-low"),
        (&account("kube-system"), "/apis", "kube-system-service-accounts", "workload-high"),
        (&node, "/api/v1/services", "system-nodes", "system"),
        (&node, "/api/v1/nodes/n", "system-node-high", "node-high"),
        (&node, "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases/n", "system-node-heartbeats", "node-heartbeats"),
    ] {
        let expected = [uid(&server, SCHEMAS, schema).await, uid(&server, LEVELS, level).await];
        let headers = get(&server, who, path).await.headers;
        assert_eq!(
            ["flowschema", "prioritylevel"].map(|kind| headers[format!("x-kubernetes-pf-{kind}-uid")].to_str().unwrap()),
            expected,
            "{schema}"
        );
    }
}

#[tokio::test]
async fn a_schema_acts_once_its_level_exists_and_never_on_administrators() {
    let server = TestServer::start().await.leading();
    server.grant_rules("ann", &["get,list core configmaps,pods,pods/status"]).await;
    let ann = RequestContext::authenticated("ann", []);
    let requests =
        json!({ "verbs": ["get"], "apiGroups": [""], "resources": ["configmaps", "pods/status"], "namespaces": ["default"] });
    let created =
        server.post(SCHEMAS, &jail(json!({ "kind": "User", "user": { "name": "*" } }), ("resourceRules", requests))).await;
    assert_eq!((created.code, created.headers.get("warning")), (201, None), "{}", created.message());
    let schema = format!("{SCHEMAS}/a-jail");
    server.until(&schema, |schema| condition(schema, "Dangling")["reason"] == "NotFound").await;
    assert_eq!(get(&server, &ann, "/api/v1/namespaces/default/configmaps/a").await.code, 404);

    let limited = json!({ "nominalConcurrencyShares": 0, "borrowingLimitPercent": 0, "limitResponse": { "type": "Reject" } });
    server.post(LEVELS, &json!({ "metadata": { "name": "jail" }, "spec": { "type": "Limited", "limited": limited } })).await;
    for (path, code) in [
        ("default/configmaps/a", 429),
        ("default/pods/a/status", 429),
        ("default/pods/a", 404),
        ("default/configmaps", 200),
        ("other/configmaps/a", 404),
    ] {
        let reply = get(&server, &ann, &format!("/api/v1/namespaces/{path}")).await;
        assert_eq!((reply.code, reply.headers.contains_key("retry-after")), (code, code == 429), "{path}");
    }
    assert_eq!(server.get("/api/v1/namespaces/default/configmaps/a").await.code, 404);
    server.until(&schema, |schema| condition(schema, "Dangling")["status"] == "False").await;
    let rejected = r#"apiserver_flowcontrol_rejected_requests_total{flow_schema="a-jail",priority_level="jail",reason="concurrency-limit"} 2"#;
    server.until_metric(rejected).await;
    server.until_metric(r#"apiserver_flowcontrol_nominal_limit_seats{priority_level="node-heartbeats"} 600"#).await;

    // Such a rule is stored with `namespaces: null`.
    let cluster_wide = json!({ "verbs": ["list"], "apiGroups": [""], "resources": ["pods"], "clusterScope": true });
    let changed = jail(json!({ "kind": "User", "user": { "name": "ann" } }), ("resourceRules", cluster_wide));
    assert_eq!(server.patch(&schema, "merge", &changed).await.code, 200);
    assert_eq!(get(&server, &ann, "/api/v1/pods").await.code, 429);
    assert_eq!(get(&server, &ann, "/api/v1/namespaces/default/pods").await.code, 200);

    let paths = json!({ "verbs": ["*"], "nonResourceURLs": ["/apis/*"] });
    let changed = jail(json!({ "kind": "Group", "group": { "name": "system:authenticated" } }), ("nonResourceRules", paths));
    assert_eq!(server.patch(&schema, "merge", &changed).await.code, 200);
    assert_eq!([get(&server, &ann, "/apis/apps").await.code, get(&server, &ann, "/apis").await.code], [429, 200]);
}
