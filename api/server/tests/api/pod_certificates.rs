//! The times of an issued pod certificate depend on the clock, so recorded answers cannot cover them.

use base64::{Engine, engine::general_purpose::STANDARD};
use jiff::Timestamp;
use rcgen::{CertificateParams, KeyPair, date_time_ymd};
use serde_json::json;
use trireme_primitives::clock::Clock;

use crate::support::TestServer;

const REQUESTS: &str = "/apis/certificates.k8s.io/v1beta1/namespaces/default/podcertificaterequests";

#[tokio::test]
async fn an_issued_certificate_starts_now_and_is_refreshed_in_time() {
    let (server, key, mut parameters) =
        (TestServer::with_all_kinds().await, KeyPair::generate().unwrap(), CertificateParams::default());
    let midnight = |day: u8| format!("2100-01-0{day}T00:00:00Z");
    server.clock.advance(midnight(1).parse::<Timestamp>().unwrap().as_second() - server.clock.now().as_second());
    let spec = json!({
        "signerName": "example.com/a", "podName": "a", "podUID": "a", "serviceAccountName": "a", "serviceAccountUID": "a",
        "nodeName": "a", "nodeUID": "a", "maxExpirationSeconds": 2 * 86_400,
        "stubPKCS10Request": STANDARD.encode(parameters.serialize_request(&key).unwrap().der()),
    });
    assert_eq!(server.post(REQUESTS, &json!({ "metadata": { "name": "a" }, "spec": spec })).await.code, 201);
    for (start, refresh, end, wrong_field) in [
        (2, 3, 4, Some("status.notBefore")),
        (1, 1, 1, Some("status.certificateChain")),
        (1, 2, 4, Some("status.certificateChain")),
        (1, 1, 3, Some("status.beginRefreshAt")),
        (1, 3, 3, Some("status.beginRefreshAt")),
        (1, 2, 3, None),
    ] {
        (parameters.not_before, parameters.not_after) = (date_time_ymd(2100, 1, start), date_time_ymd(2100, 1, end));
        let mut request = server.get(&format!("{REQUESTS}/a")).await.json();
        request["status"] = json!({
            "conditions": [{ "type": "Issued", "status": "True", "reason": "Signed", "lastTransitionTime": midnight(1) }],
            "certificateChain": parameters.self_signed(&key).unwrap().pem(),
            "notBefore": midnight(start), "beginRefreshAt": midnight(refresh), "notAfter": midnight(end),
        });
        let reply = server.put(&format!("{REQUESTS}/a/status"), &request).await;
        assert_eq!(reply.json()["details"]["causes"][0]["field"].as_str(), wrong_field, "{start} {refresh} {end}");
        assert_eq!(reply.code == 200, wrong_field.is_none());
    }
}
