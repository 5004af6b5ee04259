//! Certificates that OpenSSL makes, and handshakes with OpenSSL's client.

use std::{path::Path, process::Stdio};

use serde_json::{Value, json};
use tokio::{io::AsyncWriteExt, process::Command};

use crate::lab::Lab;

async fn shell(dir: &Path, script: &str) -> String {
    let output = Command::new("sh").args(["-ec", script]).current_dir(dir).output().await.unwrap();
    assert!(output.status.success(), "{script}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

fn secret(dir: &Path, name: &str, files: &[(&str, &str)]) -> Value {
    let texts = files.iter().map(|(key, file)| ((*key).to_owned(), json!(std::fs::read_to_string(dir.join(file)).unwrap())));
    json!({ "Secret": name, "texts": Value::Object(texts.collect()) })
}

/// All that `openssl s_client` prints for one request.
async fn handshake(lab: &Lab, host: &str, arguments: &str) -> String {
    let mut command = Command::new("openssl");
    command.args(["s_client", "-ign_eof", "-servername", host, "-connect", &lab.address("ingress", 443).unwrap().to_string()]);
    command.args(arguments.split_whitespace()).current_dir(lab.dir.path());
    let mut client = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null()).spawn().unwrap();
    let request = format!("GET / HTTP/1.1\r\nhost: {host}\r\nconnection: close\r\n\r\n");
    drop(client.stdin.take().unwrap().write_all(request.as_bytes()).await);
    String::from_utf8_lossy(&client.wait_with_output().await.unwrap().stdout).into_owned()
}

#[tokio::test]
async fn every_certificate_that_nginx_serves_is_served() {
    let mut lab = Lab::with(&Value::Null).await;
    let dir = lab.dir.path().to_owned();
    let self_signed = "openssl req -x509 -key tls.key -subj /CN=a.test -out tls.crt";
    let version_1 = "openssl req -new -key tls.key -subj /CN=a.test | openssl x509 -req -signkey tls.key -out tls.crt";
    for (key, certificate) in [
        ("openssl genrsa -out tls.key 2048", version_1),
        ("openssl genrsa -traditional -out tls.key 2048", self_signed),
        // Like a key with 8,192 bits, which takes much longer to make, it is more than ring signs with.
        ("openssl genrsa -out tls.key 4160", self_signed),
        ("openssl genrsa -3 -traditional -out tls.key 2048", self_signed),
        ("openssl ecparam -genkey -name secp521r1 -out tls.key", self_signed),
        ("openssl genpkey -algorithm ec -pkeyopt ec_paramgen_curve:P-521 -out tls.key", version_1),
        ("openssl ecparam -genkey -name secp384r1 -out tls.key", self_signed),
        ("openssl genpkey -algorithm ed25519 -out tls.key", self_signed),
    ] {
        shell(&dir, &format!("{key}; {certificate}")).await;
        let ingress = json!({ "Ingress": "i", "paths": ["a.test/ Prefix v1"], "tls": [{ "secretName": "own" }] });
        lab.apply(&json!([secret(&dir, "own", &[("tls.crt", "tls.crt"), ("tls.key", "tls.key")]), ingress])).await;
        for version in ["-tls1_2", "-tls1_3"] {
            let printed = handshake(&lab, "a.test", &format!("{version} -CAfile tls.crt -verify_return_error")).await;
            assert!(printed.contains("backend v1"), "{key} {version}: {}\n{printed}", lab.report);
        }
    }
    shell(&dir, "openssl ecparam -genkey -name secp521r1 -out tls.key").await;
    lab.apply(&json!([secret(&dir, "own", &[("tls.crt", "tls.crt"), ("tls.key", "tls.key")])])).await;
    assert!(lab.report.contains("its key does not belong to its first certificate"), "{}", lab.report);
}

/// ingress-nginx's manual makes client certificates in this way, which yields version 1.
#[tokio::test]
async fn clients_with_certificates_of_version_1_get_in_until_they_are_revoked() {
    let mut lab = Lab::with(&Value::Null).await;
    let dir = lab.dir.path().to_owned();
    let subject = shell(
        &dir,
        r#"for ca in ca stranger; do openssl req -x509 -newkey rsa:2048 -nodes -keyout $ca.key -out $ca.crt -subj /CN=CA; done
        issue() { openssl x509 -req -in client.csr -CA $1.crt -CAkey $1.key -set_serial $2 -days $3 -out $4.crt; }
        openssl req -new -utf8 -newkey rsa:2048 -nodes -keyout client.key -out client.csr -subj '/C=DE/O=Büro, Inc./OU=a/CN=Ann/emailAddress=a@b.test'
        issue ca 1 1 valid; issue ca 2 1 revoked; issue ca 3 -1 expired; issue stranger 4 1 foreign
        printf '[ca]\ndefault_ca=own\n[own]\ndatabase=index\ndefault_md=sha256\ndefault_crl_days=1\n' >ca.conf; : >index
        for step in '-revoke revoked.crt' '-gencrl -out ca.crl'; do openssl ca -config ca.conf -cert ca.crt -keyfile ca.key $step; done
        openssl x509 -in valid.crt -noout -subject -nameopt RFC2253"#,
    )
    .await;
    let ingress = json!({ "Ingress": "i", "paths": ["a.test/ Prefix v1"], "annotations": { "auth-tls-secret": "infra/ca" } });
    lab.apply(&json!([secret(&dir, "ca", &[("ca.crt", "ca.crt"), ("ca.crl", "ca.crl")]), ingress])).await;
    let header = format!("got ssl-client-subject-dn: {}", subject.strip_prefix("subject=").unwrap());
    for version in ["-tls1_2", "-tls1_3"] {
        for (name, expected) in [("valid", &header[..]), ("revoked", "1.1 400"), ("expired", "1.1 400"), ("foreign", "1.1 400")] {
            let printed = handshake(&lab, "a.test", &format!("{version} -cert {name}.crt -key client.key")).await;
            assert!(printed.contains(expected), "{version} {name}: {expected} in {printed}");
        }
    }
}

#[tokio::test]
async fn versions_and_ciphers_are_those_that_the_settings_allow() {
    let annotations = json!({ "ssl-ciphers": "ECDHE-ECDSA-CHACHA20-POLY1305:AES128", "ssl-prefer-server-ciphers": true });
    let ingresses = json!([
        { "Ingress": "a", "paths": ["a.test/ Prefix v1"], "annotations": annotations },
        { "Ingress": "b", "paths": ["b.test/ Prefix v1"] },
    ]);
    let mut lab = Lab::with(&ingresses).await;
    assert!(
        handshake(&lab, "a.test", "-tls1_2 -cipher AES128:CHACHA20").await.contains("Cipher is ECDHE-ECDSA-CHACHA20-POLY1305")
    );
    assert!(!handshake(&lab, "a.test", "-tls1_2 -cipher AES256").await.contains("backend v1"));
    assert!(handshake(&lab, "b.test", "-tls1_2 -cipher AES256").await.contains("backend v1"));
    lab.configure(&json!({ "ssl-protocols": "TLSv1.3" })).await;
    lab.apply(&json!([])).await;
    assert!(!handshake(&lab, "b.test", "-tls1_2").await.contains("backend v1"));
    assert!(handshake(&lab, "b.test", "-tls1_3").await.contains("backend v1"));
}
