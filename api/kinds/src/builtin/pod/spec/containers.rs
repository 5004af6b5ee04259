//! The three lists of containers.

use std::collections::HashSet;

use trireme_primitives::names;
use trireme_schema::json::Json;

use super::{environment, mounts, network, probes, resources, scope::Scope, security};
use crate::{builtin::pod::amounts::is_sidecar, features::Gate, validation::Field};

const NOT_FOR_EPHEMERAL: &[&str] = &[
    "ports",
    "resources",
    "resizePolicy",
    "restartPolicy",
    "restartPolicyRules",
    "livenessProbe",
    "readinessProbe",
    "startupProbe",
    "lifecycle",
];

pub fn validate(spec: &Field, scope: &Scope) {
    let containers = spec.at("containers");
    let mut names = HashSet::new();
    containers.require();
    for container in containers.each() {
        common(&container, scope);
        container.at("name").unique_in(&mut names);
        probes::validate(&container, scope.spec);
        match container.given("restartPolicy") {
            Some(policy) if !scope.gates.is_on(Gate::ContainerRestartRules) => {
                policy.forbidden("may not be set for non-init containers")
            }
            _ => restart_policy(&container, scope),
        }
    }
    network::unique_host_ports(containers.each());
    let init_containers = spec.at("initContainers");
    for container in init_containers.each() {
        common(&container, scope);
        restart_policy(&container, scope);
        container.at("name").unique_in(&mut names);
        // Init containers run one after the other, so they can use the same ports.
        network::unique_host_ports([init_containers.index(0).with(container.value())]);
        if is_sidecar(&container) { probes::validate(&container, scope.spec) } else { runs_once(&container) }
    }
    let Some(ephemeral_containers) = spec.given("ephemeralContainers") else { return };
    let targets = names.clone();
    for container in ephemeral_containers.each() {
        common(&container, scope);
        trimmed_image(&container);
        container.at("name").unique_in(&mut names);
        ephemeral(&container, &targets);
    }
}

fn common(container: &Field, scope: &Scope) {
    container.at("name").required_syntax(names::is_dns1123_label);
    container.at("image").require();
    container.at("terminationMessagePolicy").one_of(&["File", "FallbackToLogsOnError"]);
    network::ports(&container.at("ports"));
    environment::validate(container);
    mounts::validate(container, scope);
    container.at("imagePullPolicy").one_of(&["Always", "IfNotPresent", "Never"]);
    resources::of_container(container, scope);
    if let Some(context) = container.given("securityContext") {
        security::of_container(&context, scope.spec);
    }
}

pub fn trimmed_image(container: &Field) {
    let image = container["image"].text();
    if image.trim() != image {
        container.at("image").invalid("must not have leading or trailing whitespace");
    }
}

fn runs_once(container: &Field) {
    for field in container.each_given(&["lifecycle", "livenessProbe", "readinessProbe", "startupProbe"]) {
        field.forbidden("may not be set for init containers without restartPolicy=Always");
    }
    for policy in container.at("resizePolicy").each().filter(|policy| policy["restartPolicy"] == "RestartContainer") {
        policy.at("restartPolicy").invalid("must not be set to 'RestartContainer' for non-sidecar initContainers");
    }
}

fn ephemeral(container: &Field, targets: &HashSet<&str>) {
    if let Some(name) = container.given("targetContainerName")
        && !targets.contains(name.text())
    {
        name.not_found();
    }
    // `resources` is always written.
    let names = NOT_FOR_EPHEMERAL.iter().filter(|name| **name != "resources" || !container["resources"].is_zero());
    let sub_paths = container.at("volumeMounts").each().flat_map(|mount| mount.each_given(&["subPath", "subPathExpr"]));
    for field in names.filter_map(|name| container.given(name)).chain(sub_paths) {
        field.forbidden("cannot be set for an Ephemeral Container");
    }
}

fn restart_policy(container: &Field, scope: &Scope) {
    let policy = container.at("restartPolicy");
    let rules = container.at("restartPolicyRules");
    match (policy.is_null(), rules.is_null()) {
        (true, true) => return,
        (true, false) => policy.missing("must specify restartPolicy when restart rules are used"),
        (false, _) if scope.gates.is_on(Gate::ContainerRestartRules) => policy.one_of(&["Always", "Never", "OnFailure"]),
        (false, _) => policy.one_of(&["Always"]),
    }
    rules.max_items(20);
    let can_restart_all = scope.gates.is_on(Gate::RestartAllContainersOnContainerExits);
    for rule in rules.each() {
        rule.at("action").one_of(if can_restart_all { &["Restart", "RestartAllContainers"] } else { &["Restart"] });
        let codes = rule.at("exitCodes");
        if codes.is_null() {
            codes.missing("must be specified")
        } else {
            codes.at("operator").one_of(&["In", "NotIn"])
        }
        codes.at("values").max_items(255);
    }
}
