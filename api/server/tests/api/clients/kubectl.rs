//! An old and a current kubectl take the same steps. The old one reads OpenAPI v2 in protobuf, and validates objects itself.

use crate::support::program::Program;

/// Commands, and a part of what each prints, with single spaces between words.
const STEPS: &[(&str, &str)] = &[
    ("apply -f clients/kinds.yaml -f examples/operator/shop.yaml", "website.example.com/shop created"),
    ("apply -f clients/kinds.yaml", "job.batch/once unchanged"),
    ("get sc", "fast example.com/disks Delete Immediate false"),
    ("get jobs", "once Running 0/1"),
    ("get netpol", "web app=web"),
    ("get pvc", "data Pending"),
    ("create role reader --verb=get --resource=websites.example.com", "role.rbac.authorization.k8s.io/reader created"),
    ("create ingress web --rule=example.com/=web:80", "ingress.networking.k8s.io/web created"),
    ("scale site shop --replicas=2", "website.example.com/shop scaled"),
    ("get site", "NAME REPLICAS URL shop 2"),
    ("describe site shop", "Image: busybox"),
    ("apply --server-side -f examples/operator/shop.yaml", "website.example.com/shop serverside-applied"),
    ("api-resources --api-group=example.com", "websites site example.com/v1 true Website"),
    ("explain website.spec", "html <string> -required- The content of the page."),
    ("explain job.spec.template.spec", "containers <[]"),
    ("explain storageclass", "provisioner <string> -required-"),
    ("delete site shop --dry-run=server", "(server dry run)"),
    ("delete site shop", "\"shop\" deleted"),
];

/// Objects without metadata, each with the field `colour`, which their kind does not have.
const MISSPELLED: [&str; 2] = [
    "apiVersion: storage.k8s.io/v1\nkind: StorageClass\nprovisioner: p\ncolour: red",
    "apiVersion: example.com/v1\nkind: Website\nspec: {html: h, colour: red}",
];

async fn refusal(kubectl: &Program, object: &str) -> String {
    kubectl.file("bad.yaml", &format!("metadata: {{name: bad}}\n{object}"));
    kubectl.fail("create -f bad.yaml").await
}

async fn take_steps(kubectl: Program) {
    kubectl.define("operator").await;
    for (command, expected) in STEPS {
        let printed = kubectl.run(command).await;
        assert!(printed.split_whitespace().collect::<Vec<_>>().join(" ").contains(expected), "{command}: {printed}");
    }
    // Since 1.25, kubectl leaves validation to the server.
    let version: serde_json::Value = serde_json::from_str(&kubectl.run("version --client -o json").await).unwrap();
    let validator =
        if version["clientVersion"]["minor"].as_str() < Some("25") { "ValidationError(" } else { "strict decoding error" };
    for object in MISSPELLED {
        let error = refusal(&kubectl, object).await;
        assert!(error.contains(validator) && error.contains("colour\""), "{error}");
    }
    let error = refusal(&kubectl, "apiVersion: example.com/v1\nkind: Website\nspec: {html: <blink>}").await;
    assert!(error.contains("pages must not blink"), "{error}");
}

#[tokio::test]
async fn the_installed_kubectl_handles_built_in_and_custom_kinds() {
    take_steps(Program::kubectl().await).await;
}

#[tokio::test]
async fn an_old_kubectl_handles_built_in_and_custom_kinds() {
    take_steps(Program::kubectl().await.old_kubectl()).await;
}

#[tokio::test]
async fn kubectl_auth_shows_and_reconciles_permissions() {
    let kubectl = Program::kubectl().await;
    for (command, expected) in [
        ("auth whoami --as=ann --as-group=dev --as-uid=7", "Username ann UID 7 Groups [dev system:authenticated]"),
        ("create role logs --verb=list --resource=pods", "created"),
        ("auth can-i list pods --as=ann", "no"),
        ("auth reconcile -f clients/roles.yaml", "rolebinding.rbac.authorization.k8s.io/logs reconciled"),
        ("auth can-i list pods --as=ann", "yes"),
        ("auth can-i list pods --as=ann --all-namespaces", "no"),
        ("auth can-i get pods/web --subresource=log --as=ann", "yes"),
        ("auth can-i get /metrics --as=ann", "no"),
        ("auth can-i --list --as=ann", "pods/log [] [] [get]"),
        ("auth can-i --list --as=ann", "[/version] [] [get]"),
        ("auth reconcile -f clients/roles.yaml --remove-extra-permissions", "reconciled"),
        ("auth can-i list pods --as=ann", "no"),
    ] {
        let output = kubectl.output(command).await;
        let printed = String::from_utf8_lossy(&output.stdout).split_whitespace().collect::<Vec<_>>().join(" ");
        assert!(printed.contains(expected) && output.status.success() == (expected != "no"), "{command}: {output:?}");
    }
}
