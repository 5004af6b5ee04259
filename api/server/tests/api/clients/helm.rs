//! Helm takes a release of `chart/`, which brings its own kind, through its life.

use crate::support::program::Program;

/// Commands, and after each the kinds that exist and their replicas. Helm keeps a Secret for each revision.
const STEPS: [(&str, &str); 4] = [
    ("install shop clients/chart --create-namespace", "Banner StatefulSet Service Secret/1 1"),
    ("upgrade shop clients/chart --set replicas=3", "Banner StatefulSet Service PodDisruptionBudget Secret Secret/3 3"),
    ("rollback shop 1", "Banner StatefulSet Service Secret Secret Secret/1 1"),
    ("uninstall shop", "/"),
];

#[tokio::test]
async fn helm_installs_upgrades_rolls_back_and_uninstalls() {
    let kubectl = Program::kubectl().await;
    for (command, expected) in STEPS {
        kubectl.helm().run(&format!("{command} --namespace shop")).await;
        let found =
            kubectl.run("get -n shop banners,sts,svc,pdb,secrets -o jsonpath={.items[*].kind}/{.items[*].spec.replicas}").await;
        assert_eq!(found, expected, "after {command}");
    }
}
