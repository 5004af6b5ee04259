//! ReplicationController, ReplicaSet, Deployment, ControllerRevision and PodTemplate.

use serde_json::{Value, json};
use trireme_kinds::registry::Part;

use super::support::{create, created, errors, table, update, yaml};

const DEPLOYMENT: &str = "
metadata: {name: a, namespace: ns}
spec:
  selector: {matchLabels: {app: a}}
  template: {metadata: {labels: {app: a}}, spec: {containers: [{name: c, image: nginx}]}}
";

#[test]
fn a_deployment_is_filled_in() {
    insta::assert_json_snapshot!(created("apps", "deployments", DEPLOYMENT));
}

/// A typed client omits zeros when it reads an object and writes it back. That must not count as a change.
#[test]
fn an_object_without_its_zeros_is_unchanged() {
    let spec = "
selector: {matchLabels: {app: a}}
template:
  metadata: {labels: {app: a}}
  spec:
    hostNetwork: false
    containers:
    - {name: c, image: nginx, tty: false, env: [{name: A, value: ''}], securityContext: {privileged: false}}
    volumes:
    - {name: v, ephemeral: {volumeClaimTemplate: {spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1}}}}}}
";
    let deployment = format!("metadata: {{name: a, namespace: ns}}\nspec: {}", spec.replace('\n', "\n  "));
    let stored = created("apps", "deployments", &deployment);
    let container = &stored["spec"]["template"]["spec"]["containers"][0];
    assert_eq!((container.get("tty"), &container["env"]), (None, &json!([{ "name": "A" }])));
    assert_eq!(container["securityContext"], json!({ "privileged": false }), "a pointer in Go, which is written if it is set");
    let claim = &stored["spec"]["template"]["spec"]["volumes"][0]["ephemeral"]["volumeClaimTemplate"];
    assert_eq!((&claim["metadata"], &container["resources"]), (&json!({}), &json!({})), "Go always writes these");
    // Earlier versions of the server stored zeros.
    let mut old = stored.clone();
    old["spec"]["paused"] = json!(false);
    old["spec"]["template"]["spec"]["containers"][0]["tty"] = json!(false);
    for (new, old) in [(&stored, &old), (&old, &stored), (&old, &old)] {
        assert_eq!(update("apps", "deployments", new.clone(), old, Part::Main).unwrap(), stored, "the generation stays");
    }
}

#[test]
fn a_replication_controller_gets_its_labels_from_the_template() {
    let text = "metadata: {name: a}\nspec: {template: {metadata: {labels: {app: a}}, spec: {containers: [{name: c, image: x}]}}}";
    let stored = created("", "replicationcontrollers", text);
    assert_eq!(stored["spec"]["selector"], json!({ "app": "a" }));
    assert_eq!(stored["metadata"]["labels"], json!({ "app": "a" }));
    assert_eq!(stored["spec"]["replicas"], 1);
    assert_eq!(stored["status"], json!({ "replicas": 0 }));
}

#[test]
fn invalid_deployments_are_refused() {
    let template = "template: {metadata: {labels: {app: a}}, spec: {containers: [{name: c, image: x}]}}";
    let good = format!("selector: {{matchLabels: {{app: a}}}}, {template}");
    let cases = [
        (
            format!("{{{template}}}"),
            "spec.selector: Required value\nspec.template.metadata.labels: Invalid value: {\"app\":\"a\"}: `selector` does not match \
             template `labels`",
        ),
        (
            format!("{{selector: {{matchLabels: {{app: b}}}}, {template}}}"),
            "spec.template.metadata.labels: Invalid value: {\"app\":\"a\"}: `selector` does not match template `labels`",
        ),
        (
            format!("{{replicas: -1, {good}}}"),
            "spec.replicas: Invalid value: -1: must be greater than or equal to 0",
        ),
        (
            format!("{{strategy: {{type: Recreate, rollingUpdate: {{maxSurge: 1}}}}, {good}}}"),
            "spec.strategy.rollingUpdate: Forbidden: may not be specified when strategy `type` is 'Recreate'",
        ),
        (
            format!("{{strategy: {{type: Slowly}}, {good}}}"),
            "spec.strategy: Unsupported value: {\"type\":\"Slowly\"}: supported values: \"Recreate\", \"RollingUpdate\"",
        ),
        (
            format!("{{strategy: {{rollingUpdate: {{maxSurge: 0, maxUnavailable: 0%}}}}, {good}}}"),
            "spec.strategy.rollingUpdate.maxUnavailable: Invalid value: \"0%\": may not be 0 when `maxSurge` is 0",
        ),
        (
            format!("{{minReadySeconds: 700, {good}}}"),
            "spec.progressDeadlineSeconds: Invalid value: 600: must be greater than minReadySeconds",
        ),
        (
            "{selector: {matchLabels: {app: a}}, template: {metadata: {labels: {app: a}}, spec: {restartPolicy: Never, containers: \
             [{name: c, image: x}]}}}"
                .to_owned(),
            "spec.template.spec.restartPolicy: Unsupported value: \"Never\": supported values: \"Always\"",
        ),
        (
            "{replicas: three}".to_owned(),
            "json: cannot unmarshal string into Go struct field \
             DeploymentSpec.spec.replicas of type int32",
        ),
    ];
    for (spec, expected) in cases {
        assert_eq!(errors(create("apps", "deployments", &format!("metadata: {{name: a}}\nspec: {spec}"))), expected, "{spec}");
    }
}

#[test]
fn generations_and_parts() {
    let old = created("apps", "deployments", DEPLOYMENT);
    let change = |path: &str, value: Value, part: Part| {
        let mut new = old.clone();
        let (parent, field) = path.rsplit_once('/').unwrap();
        new.pointer_mut(parent).unwrap()[field] = value;
        update("apps", "deployments", new, &old, part)
    };
    let generation = |stored: Value| stored["metadata"]["generation"].clone();
    assert_eq!(generation(change("/spec/replicas", json!(2), Part::Main).unwrap()), 2);
    assert_eq!(generation(change("/metadata/annotations", json!({ "a": "b" }), Part::Main).unwrap()), 2);
    assert_eq!(generation(change("/metadata/labels", json!({ "a": "b" }), Part::Main).unwrap()), 1);
    assert_eq!(change("/status/replicas", json!(2), Part::Main).unwrap(), old);
    let status = change("/status", json!({ "replicas": 2, "conditions": [] }), Part::Status).unwrap();
    assert_eq!(status["status"], json!({ "replicas": 2 }));
    assert_eq!(change("/spec/replicas", json!(2), Part::Status).unwrap(), old);
    assert_eq!(
        errors(change("/spec/selector", json!({ "matchLabels": { "app": "b" } }), Part::Main)),
        "spec.template.metadata.labels: Invalid value: {\"app\":\"a\"}: `selector` does not match template `labels`\n\
         spec.selector: Invalid value: {\"matchLabels\":{\"app\":\"b\"}}: field is immutable"
    );
    assert_eq!(
        errors(change("/status", json!({ "replicas": 1, "readyReplicas": 2 }), Part::Status)),
        "status.readyReplicas: Invalid value: 2: cannot be greater than status.replicas"
    );
}

#[test]
fn rows_of_workloads() {
    let metadata = "{name: a, creationTimestamp: '2026-01-01T23:57:30Z'}";
    let template = "{spec: {containers: [{name: c, image: nginx}, {name: d, image: 'busybox:1'}]}}";
    let set = yaml(&format!(
        "metadata: {metadata}\nspec: {{replicas: 3, selector: {{matchLabels: {{app: a}}, matchExpressions: [{{key: tier, operator: In, \
         values: [z, x]}}, {{key: old, operator: DoesNotExist}}]}}, template: {template}}}\nstatus: {{replicas: 2, readyReplicas: 1, updatedReplicas: 2, availableReplicas: 1}}"
    ));
    let controller = yaml(&format!(
        "metadata: {metadata}\nspec: {{replicas: 3, selector: {{b: x, a: z}}, template: {template}}}\nstatus: {{replicas: 2, readyReplicas: 1}}"
    ));
    let revision = yaml(
        "metadata: {name: a-1, ownerReferences: [{apiVersion: apps/v1, kind: StatefulSet, name: a, uid: u, controller: true}]}\nrevision: 4",
    );
    let shown = [
        table("apps", "replicasets", std::slice::from_ref(&set)),
        table("apps", "deployments", &[set]),
        table("", "replicationcontrollers", &[controller]),
        table("apps", "controllerrevisions", &[revision]),
    ];
    insta::assert_snapshot!(shown.join("\n\n"));
}

#[test]
fn a_pod_template_has_the_rules_of_pods_and_not_those_of_controllers() {
    let template = "{metadata: {labels: {app: a}}, spec: {restartPolicy: Never, containers: [{name: c, image: nginx}]}}";
    let stored = created("", "podtemplates", &format!("metadata: {{name: a}}\ntemplate: {template}"));
    assert_eq!(stored["template"]["spec"]["dnsPolicy"], "ClusterFirst");
    assert_eq!(table("", "podtemplates", &[stored]), "NAME | CONTAINERS | IMAGES | POD LABELS\na | c | nginx | app=a");
    assert_eq!(errors(create("", "podtemplates", "metadata: {name: a}")), "template.spec.containers: Required value");
}

#[test]
fn a_template_from_before_a_stricter_rule_can_be_scaled_down() {
    let mut old = created("apps", "replicasets", DEPLOYMENT);
    old["spec"]["template"]["spec"]["dnsPolicy"] = json!("NoLongerValid");
    let mut new = old.clone();
    new["spec"]["replicas"] = json!(0);
    assert_eq!(errors(update("apps", "replicasets", new, &old, Part::Main)), "none");
}

#[test]
fn the_replica_set_of_a_deployment_keeps_fields_whose_gates_are_off() {
    let gated = DEPLOYMENT.replace("spec: {containers", "spec: {schedulingGroup: {podGroupName: g}, containers");
    let owned = gated.replace("namespace: ns", "ownerReferences: [{apiVersion: apps/v1, kind: Deployment, name: a, uid: u}]");
    let has_group = |text: &str| created("apps", "replicasets", text).pointer("/spec/template/spec/schedulingGroup").is_some();
    assert!(has_group(&owned) && !has_group(&gated));
}
