//! Plug-ins that are switched on and off.

use http_body_util::BodyExt;
use serde_json::{Value, json};
use trireme_apiserver::{AdmissionSettings, PluginSwitches, WatchedFiles};
use trireme_schema::json::Json;

use super::{GROUP, MAPS, named, rules};
use crate::support::{
    TestServer, empty_store,
    http::{respond, serve},
    webhook::Webhook,
};

#[tokio::test]
async fn a_disabled_plugin_does_not_act_and_says_so() {
    let switches = PluginSwitches::new(&[], &["ValidatingAdmissionWebhook".into(), "DefaultTolerationSeconds".into()]).unwrap();
    let server = TestServer::configured(empty_store(), |config| config.security.admission.switches = switches).await;
    let mut entry = Webhook::start().await.entry("a", "deny");
    entry.set("rules", rules("*"));
    let configuration = json!({ "metadata": { "name": "a" }, "webhooks": [entry] });
    let created = server.post(&format!("{GROUP}/validatingwebhookconfigurations"), &configuration).await;
    assert!(created.headers["warning"].to_str().unwrap().contains("the plugin ValidatingAdmissionWebhook is disabled"));
    assert_eq!(server.post(MAPS, &named("a")).await.code, 201);
    let pod = json!({ "metadata": { "name": "a" }, "spec": { "containers": [{ "name": "a", "image": "i" }] } });
    let pod = server.post("/api/v1/namespaces/default/pods", &pod).await;
    assert_eq!((pod.code, pod.json().has("spec.tolerations")), (201, false));
}

#[tokio::test]
async fn an_image_policy_judges_pods_and_needs_both_its_switch_and_its_settings() {
    let address = serve(None, |request| async {
        let mut review: Value = serde_json::from_slice(&request.into_body().collect().await.unwrap().to_bytes()).unwrap();
        match review["spec"]["containers"][0]["image"].text().to_owned().as_str() {
            "unknown" => return respond(400, "no idea"),
            image => review.set("status", json!({ "allowed": image == "signed", "reason": "not signed" })),
        }
        respond(200, review.to_string())
    })
    .await;
    let dir = tempfile::tempdir().unwrap();
    let kubeconfig = format!(
        "{{clusters: [{{name: a, cluster: {{server: 'http://{address}'}}}}], users: [{{name: a, user: {{}}}}], contexts: [{{name: a, context: {{cluster: a, user: a}}}}], current-context: a}}"
    );
    std::fs::write(dir.path().join("kubeconfig"), kubeconfig).unwrap();
    let path = dir.path().join("admission");
    let plugin = "{name: ImagePolicyWebhook, configuration: {imagePolicy: {kubeConfigFile: kubeconfig}}}";
    std::fs::write(
        &path,
        format!("{{apiVersion: apiserver.config.k8s.io/v1, kind: AdmissionConfiguration, plugins: [{plugin}]}}"),
    )
    .unwrap();
    let on = PluginSwitches::new(&["ImagePolicyWebhook".into()], &[]).unwrap();
    let load = |switches: &PluginSwitches, path| AdmissionSettings::load(switches.clone(), &WatchedFiles::default(), path);
    assert!(load(&on, None).err().unwrap().to_string().contains("needs settings"));
    assert!(load(&PluginSwitches::default(), Some(&path)).err().unwrap().to_string().contains("which is disabled"));

    let server =
        TestServer::configured(empty_store(), |config| config.security.admission = load(&on, Some(&path)).unwrap()).await;
    for (image, code, message) in [("signed", 201, ""), ("other", 403, "not signed"), ("unknown", 403, "cannot be reached")] {
        let pod = json!({ "metadata": { "name": image }, "spec": { "containers": [{ "name": "a", "image": image }] } });
        let reply = server.post("/api/v1/namespaces/default/pods", &pod).await;
        assert!(reply.code == code && reply.message().contains(message), "{image}: {}", reply.message());
    }
}
