//! Pod certificates and trust bundles, judged by OpenSSL.

use std::process::Command;

use serde_json::json;
use trireme_tests::{cluster::Cluster, image::BUSYBOX};

use crate::workloads::namespace::{Namespace, eventually, require};

const CHECKS: &str = "
    for file in p521.pem chain; do
        openssl verify -x509_strict -CAfile ca.crt -purpose sslserver -verify_hostname shop.identity.svc $file
        openssl verify -CAfile ca.crt -purpose sslclient $file
    done
    [ \"$(openssl pkey -pubout -in p521.pem)\" = \"$(openssl x509 -noout -pubkey -in p521.pem)\" ]
    [ \"$(openssl pkey -pubout -in key)\" = \"$(openssl x509 -noout -pubkey -in chain)\" ]";

pub async fn a_pod_gets_certificates_and_follows_a_trust_bundle(cluster: &Cluster) {
    let namespace =
        Namespace::with(cluster, "identity", &include_str!("manifests/identified.yaml").replace("IMAGE", BUSYBOX)).await;
    namespace.wait_for("pods/identified", "/status/phase", "Running").await;
    let read = async |file: &str| namespace.exec("identified", &format!("cat /tls/{file}")).await;
    let copies = tempfile::tempdir().unwrap();
    for file in ["p521.pem", "key", "chain", "ca.crt"] {
        std::fs::write(copies.path().join(file), read(file).await.unwrap()).unwrap();
    }
    let checked = Command::new("sh").args(["-exc", CHECKS]).current_dir(&copies).output().unwrap();
    assert!(checked.status.success(), "{}", String::from_utf8_lossy(&checked.stderr));

    assert_eq!(read("late.crt").await.as_deref(), Ok(""));
    let roots = read("ca.crt").await.unwrap();
    let bundle = json!({
        "apiVersion": "certificates.k8s.io/v1", "kind": "ClusterTrustBundle", "metadata": { "name": "late" }, "spec": { "trustBundle": roots },
    });
    namespace.apply(&bundle.to_string()).await;
    eventually("the pod has the new bundle", async || require(read("late.crt").await?, |mounted| *mounted == roots)).await;
}
