//! The warnings about pods and templates, which the side-by-side tests do not compare.

use serde_json::Value;
use trireme_kinds::{
    features::FeatureGates,
    registry::{Context, Part},
    validation::Findings,
};
use trireme_schema::json::Json;

use super::support::{created, now, resource, yaml};

fn warnings(plural: &str, new: &Value, old: Option<&Value>, part: Part) -> String {
    let (findings, gates) = (Findings::default(), FeatureGates::default());
    let context = Context { part, api_version: "v1", now: now(), gates: &gates, user: "test", groups: &[] };
    resource("", plural).behaviour.validate(&findings.root(new), old, &context);
    findings.into_result().unwrap().join("\n")
}

const DOUBTFUL: &str = "
metadata:
  name: a.b
  annotations: {seccomp.security.alpha.kubernetes.io/pod: unconfined}
spec:
  nodeSelector: {beta.kubernetes.io/os: linux}
  topologySpreadConstraints: [{maxSkew: 1, topologyKey: beta.kubernetes.io/arch, whenUnsatisfiable: DoNotSchedule}]
  volumes: [{name: v, gitRepo: {repository: r}}]
  imagePullSecrets: [{name: a}, {name: a}, {}]
  containers:
  - name: c
    image: i
    resources: {requests: {memory: 100m}}
    env: [{name: A}, {name: A, value: '$(A):b'}, {name: A, value: c}]
    ports: [{name: p, containerPort: 1}, {containerPort: 1, hostIP: 1.1.1.1}]
  - {name: d, image: i, ports: [{name: p, containerPort: 1}]}
";

#[test]
fn a_doubtful_pod_gets_warnings_when_it_is_created() {
    let pod = created("", "pods", DOUBTFUL);
    insta::assert_snapshot!(warnings("pods", &pod, None, Part::Main));
    assert_eq!(warnings("pods", &pod, Some(&pod), Part::Main), "");
}

#[test]
fn the_warnings_of_a_template_have_its_path() {
    let template =
        created("", "podtemplates", "template: {spec: {terminationGracePeriodSeconds: -1, containers: [{name: c, image: i}]}}");
    assert_eq!(
        warnings("podtemplates", &template, None, Part::Main),
        "template.spec.terminationGracePeriodSeconds: must be >= 0; negative values are invalid and will be treated as 1"
    );
}

#[test]
fn a_resize_has_no_warning() {
    let mut pod = created("", "pods", DOUBTFUL);
    assert_eq!(warnings("pods", &pod, Some(&pod), Part::Resize), "");
    pod.push("status.containerStatuses", yaml("{name: c, resources: {}, state: {running: {}}}"));
    assert_eq!(warnings("pods", &pod, Some(&pod), Part::Resize), "");
}
