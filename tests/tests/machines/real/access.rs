//! Access that is taken back: join tokens, and the certificates of removed machines.

use serde_json::Value;

use super::{
    lab::{Host, Lab, join_line},
    until_succeeds,
};

const KUBECTL: &str = "kubectl --kubeconfig /etc/trireme/admin.kubeconfig";

fn token_ids(master: &Host) -> Vec<String> {
    let listed: Vec<Value> = serde_json::from_str(&master.run("trireme token list -o json")).unwrap();
    listed.iter().map(|token| token["id"].as_str().unwrap().to_owned()).collect()
}

/// A command that prints the HTTP status of a request to the master.
fn status_code(credentials: &str, path: &str) -> String {
    format!(
        "curl -s --noproxy '*' --cacert /etc/trireme/pki/ca.crt {credentials} -o /dev/null -w '%{{http_code}}' https://192.0.2.11:6443{path}"
    )
}

#[tokio::test]
#[ignore = "needs root"]
async fn a_revoked_token_and_a_removed_machine_stay_out() {
    let lab = Lab::enter();
    let [m1, mut m2, m3] = [1, 2, 3].map(|number| lab.machine(number));
    let leaked = join_line(&m1.run("trireme init --zone a --role master"), "b");
    let [id] = token_ids(&m1).try_into().unwrap();
    assert!(m1.run(&format!("trireme token revoke {id}")).contains("rotate-authority"));
    assert!(m2.refused(&leaked).contains("the token is wrong or revoked"));
    assert!(m1.refused(&format!("trireme token revoke {id}")).contains("no such token"));

    let line = join_line(&m1.run("trireme token --nodes-only"), "b");
    m2.run(&line);
    m2.run("cp /etc/trireme/pki/node.crt old.crt; cp /etc/trireme/pki/node.key old.key");
    let with_old_certificate = status_code("--cert old.crt --key old.key", "/api/v1/nodes/m2");
    assert_eq!(m1.run(&with_old_certificate), "200");
    m1.run(&format!(
        "({} || true; touch watch-ended) >/dev/null 2>&1 &",
        status_code("--cert old.crt --key old.key", "'/api/v1/nodes?watch=1'")
    ));
    m2.power_off();
    m1.run("test ! -e watch-ended; trireme node remove m2 --force");
    until_succeeds(&m1, "test -e watch-ended").await;
    assert_eq!(m1.run(&with_old_certificate), "401");

    m2.power_on();
    m2.run("trireme node --config /etc/trireme/node.yaml > returned.log 2>&1 &");
    until_succeeds(&m2, "grep -i unauthorized returned.log").await;
    assert_eq!(m1.run(&format!("{KUBECTL} get nodes -o name")), "");
    m2.power_off();

    // Another machine takes the name, and the old one still stays out.
    m3.run(&format!("{line} --name m2"));
    assert_eq!(m1.run(&with_old_certificate), "401");
    m1.run(&format!("trireme token revoke {}", line.split(' ').nth(4).unwrap()));
    m1.run("trireme token; trireme token revoke --all");
    assert_eq!(token_ids(&m1), Vec::<String>::new());

    // Every role is not enough to replace a binary, or to make a token.
    m1.run(&format!("{KUBECTL} create serviceaccount all"));
    m1.run(&format!("{KUBECTL} create clusterrolebinding all --clusterrole cluster-admin --serviceaccount default:all"));
    let account = format!("-H 'Authorization: Bearer {}'", m1.run(&format!("{KUBECTL} create token all")));
    let impersonating = format!("{account} -H 'Impersonate-User: admin' -H 'Impersonate-Group: system:masters'");
    assert_eq!(m1.run(&status_code(&impersonating, "/api/v1/secrets")), "200");
    for path in ["/trireme/v1/machine/status", "/trireme/v1/machines", "/trireme/v1/tokens"] {
        assert_eq!(m1.run(&status_code(&impersonating, path)), "403", "{path}");
        assert_eq!(m1.run(&status_code("--cert /etc/trireme/pki/admin.crt --key /etc/trireme/pki/admin.key", path)), "200");
    }
}
