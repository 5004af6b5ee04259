//! Claims, volumes and attribute classes outlive their deletion while they are in use.

use std::time::Duration;

use serde_json::json;
use trireme_schema::parse::parse_yaml;

use crate::support::TestServer;

/// Each object uses the next one.
const CHAIN: [(&str, &str); 4] = [
    (
        "/api/v1/namespaces/default/pods",
        "spec: { nodeName: one, containers: [{ name: c, image: i }], volumes: [{ name: v, persistentVolumeClaim: { claimName: x } }] }",
    ),
    (
        "/api/v1/namespaces/default/persistentvolumeclaims",
        "spec: { volumeName: x, accessModes: [ReadWriteOnce], resources: { requests: { storage: 1Gi } } }",
    ),
    (
        "/api/v1/persistentvolumes",
        "spec: { volumeAttributesClassName: x, accessModes: [ReadWriteOnce], capacity: { storage: 1Gi }, \
         csi: { driver: d, volumeHandle: h } }",
    ),
    ("/apis/storage.k8s.io/v1/volumeattributesclasses", "{ driverName: d, parameters: { a: b } }"),
];

#[tokio::test]
async fn deleted_objects_stay_until_their_last_user_is_gone() {
    let server = TestServer::start().await.leading();
    for (path, text) in CHAIN {
        let mut object = parse_yaml(text.as_bytes()).expect("YAML").value;
        object["metadata"] = json!({ "name": "x" });
        assert_eq!(server.post(path, &object).await.code, 201, "{path}");
    }
    let [pod, protected @ ..] = CHAIN.map(|(path, _)| format!("{path}/x"));
    let volume_status = format!("{}/status", protected[1]);
    server.patch(&volume_status, "merge", &json!({ "status": { "phase": "Bound" } })).await;
    for path in &protected {
        assert_eq!(server.delete(path).await.code, 200);
    }
    tokio::time::sleep(Duration::from_millis(600)).await;
    for path in &protected {
        assert_eq!(server.get(path).await.code, 200, "{path}");
    }
    server.delete(&format!("{pod}?gracePeriodSeconds=0")).await;
    server.until(&protected[0], |response| response["code"] == 404).await;
    assert_eq!(server.patch(&volume_status, "merge", &json!({ "status": { "phase": "Released" } })).await.code, 200);
    for path in &protected {
        server.until(path, |response| response["code"] == 404).await;
    }
}
