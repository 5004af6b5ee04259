//! StorageVersionMigrations.

use serde_json::{Value, json};
use trireme_schema::json::Json;
use trireme_storage::{
    model::{KeyRange, RangeRequest},
    store::Store,
};

use crate::support::TestServer;

const MIGRATIONS: &str = "/apis/storagemigration.k8s.io/v1/storageversionmigrations";
const WIDGETS: &str = "/apis/example.com/v1/namespaces/default/widgets";

/// Returns the condition with which the migration has ended.
async fn migrate(server: &TestServer, resource: &str) -> Value {
    let spec = json!({ "resource": { "group": "example.com", "resource": resource } });
    assert_eq!(server.post(MIGRATIONS, &json!({ "metadata": { "name": resource }, "spec": spec })).await.code, 201);
    let path = format!("{MIGRATIONS}/{resource}");
    server.until(&path, |migration| migration.at("status.conditions").items().len() == 2).await;
    server.get(&path).await.json().at("status.conditions")[1].clone()
}

async fn stored_widgets(server: &TestServer) -> Vec<Value> {
    let all = server.store.range(RangeRequest::new(KeyRange::prefix("/registry/"))).await.unwrap().key_values;
    let objects = all.iter().filter_map(|stored| serde_json::from_slice::<Value>(&stored.value).ok());
    objects.filter(|object| object["kind"] == "Widget").map(|widget| widget["apiVersion"].clone()).collect()
}

#[tokio::test]
async fn a_migration_stores_all_objects_in_the_storage_version() {
    let server = TestServer::start().await.leading();
    let crd = server.define_widgets(json!({ "type": "object" }), &["v1", "v2"]).await;
    for name in ["a", "b"] {
        assert_eq!(
            server
                .post(WIDGETS, &json!({ "apiVersion": "example.com/v1", "kind": "Widget", "metadata": { "name": name } }))
                .await
                .code,
            201
        );
    }
    let store_as = |position: usize, is_stored: bool| json!({ "op": "replace", "path": format!("/spec/versions/{position}/storage"), "value": is_stored });
    assert_eq!(server.patch(&crd, "json", &json!([store_as(0, false), store_as(1, true)])).await.code, 200);
    assert_eq!(stored_widgets(&server).await, ["example.com/v1"; 2]);

    assert_eq!(migrate(&server, "widgets").await["type"], "Succeeded");
    assert_eq!(stored_widgets(&server).await, ["example.com/v2"; 2]);
    assert_eq!(server.get(&crd).await.json().at("status.storedVersions"), &json!(["v2"]));
}

#[tokio::test]
async fn the_migration_of_an_unknown_resource_fails() {
    let server = TestServer::start().await.leading();
    let ended = migrate(&server, "gadgets").await;
    assert_eq!(ended["type"], "Failed");
    assert!(ended["message"].text().contains("gadgets.example.com is not served"));
}
