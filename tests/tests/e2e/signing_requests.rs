//! A person gets a certificate as `docs/operations/certificates.md` describes it: request, approve, use, expire.

use std::{fs, process::Command, time::Duration};

use serde_json::json;
use trireme_tests::{
    cluster::{Cluster, Pods},
    wait::until,
};

const TIMEOUT: Duration = Duration::from_secs(30);

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

fn openssl(cluster: &Cluster, line: &str) -> String {
    let output = Command::new("openssl").args(words(line)).current_dir(cluster.dir()).output().expect("openssl is installed");
    assert!(output.status.success(), "{line}: {output:?}");
    String::from_utf8_lossy(&output.stdout).trim().to_owned()
}

#[tokio::test]
async fn a_requested_certificate_works_until_it_expires() {
    let cluster = Cluster::start_with(Pods::Hollow, 1, &["--cluster-signing-duration", "8s"]);
    let (kubectl, dir) = (cluster.kubectl(), cluster.dir().display());
    let run = |line: &str| kubectl.ok(&words(line));
    openssl(&cluster, "req -new -newkey rsa:2048 -nodes -keyout ann.key -out ann.csr -subj /CN=ann/O=dev/O=readers");
    let spec = json!({
        "signerName": "kubernetes.io/kube-apiserver-client", "usages": ["client auth"],
        "request": openssl(&cluster, "base64 -A -in ann.csr"),
    });
    let request = json!({
        "apiVersion": "certificates.k8s.io/v1", "kind": "CertificateSigningRequest", "metadata": { "name": "ann" }, "spec": spec,
    });
    kubectl.ok_with_input(&words("create -f -"), &request.to_string());
    run("create rolebinding readers --clusterrole view --group readers");
    run(&format!("config set-credentials ann --client-key {dir}/ann.key --client-certificate {dir}/ann.crt"));

    run("certificate approve ann");
    run("wait csr/ann --for jsonpath={.status.certificate}");
    fs::write(format!("{dir}/ann.crt"), run("get csr ann -o go-template={{.status.certificate|base64decode}}")).unwrap();

    run("--user ann get pods");
    let refusal = || kubectl.refused(&words("--user ann get secrets"), "");
    assert!(refusal().contains(r#"User "ann" cannot list resource "secrets""#));

    until("the certificate has expired", TIMEOUT, || async {
        let why = refusal();
        if why.contains("expired") || why.contains("Unauthorized") { Ok(()) } else { Err(why) }
    })
    .await;
    run("wait csr/ann --for delete");
}
