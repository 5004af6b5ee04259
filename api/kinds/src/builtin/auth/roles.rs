//! Role, ClusterRole and their bindings: who may do what.

use serde_json::Value;
use trireme_primitives::names;
use trireme_schema::json::Json;

use crate::{cells, kind::Kind, registry::Context, validation::Field};

const GROUP: &str = "rbac.authorization.k8s.io";

pub fn kinds() -> [Kind; 4] {
    [
        kind("Role").validate(validate_role),
        kind("ClusterRole").validate(validate_role),
        binding("RoleBinding"),
        binding("ClusterRoleBinding"),
    ]
}

fn kind(name: &'static str) -> Kind {
    Kind::new("rbac.authorization.k8s.io/v1", name).name_rule(names::is_path_segment_name).put_creates()
}

fn binding(name: &'static str) -> Kind {
    kind(name).defaults(set_binding_defaults).validate(validate_binding).columns([
        cells::name(),
        cells::column("Role", "The role that the subjects get.", role_cell),
        cells::age(),
        subjects_column("User"),
        subjects_column("Group"),
        subjects_column("ServiceAccount"),
    ])
}

fn role_cell(binding: &Value) -> String {
    format!("{}/{}", binding.at("roleRef.kind").text(), binding.at("roleRef.name").text())
}

fn subjects_column(kind: &'static str) -> cells::TableColumn {
    let name = move |subject: &Value| match kind {
        "ServiceAccount" => format!("{}/{}", subject["namespace"].text(), subject["name"].text()),
        _ => subject["name"].text().to_owned(),
    };
    let cell = move |binding: &Value| {
        binding["subjects"].items().iter().filter(|subject| subject["kind"] == kind).map(name).collect::<Vec<_>>().join(", ")
    };
    cells::column(&format!("{kind}s"), &format!("The subjects of the kind {kind}."), cell).wide()
}

fn set_binding_defaults(binding: &mut Value) {
    binding.set_if_zero("roleRef.apiGroup", GROUP);
    for subject in binding.items_mut("subjects").iter_mut().filter(|subject| matches!(subject["kind"].text(), "User" | "Group")) {
        subject.set_default("apiGroup", GROUP);
    }
}

fn validate_role(role: &Field, _: Option<&Value>, _: &Context) {
    for rule in role.at("rules").each() {
        rule.at("verbs").require_because("verbs must contain at least one value");
        let Some(urls) = rule.given("nonResourceURLs") else {
            rule.at("apiGroups").require_because("resource rules must supply at least one api group");
            rule.at("resources").require_because("resource rules must supply at least one resource");
            continue;
        };
        if role["kind"] == "Role" {
            urls.invalid("namespaced rules cannot apply to non-resource URLs");
        }
        if ["apiGroups", "resources", "resourceNames"].iter().any(|name| rule.has(name)) {
            urls.invalid("rules cannot apply to both regular resources and non-resource URLs");
        }
    }
    if let Some(selectors) = role.given("aggregationRule").map(|rule| rule.at("clusterRoleSelectors")) {
        selectors.require_because("at least one clusterRoleSelector required if aggregationRule is non-nil");
        for selector in selectors.each() {
            let errors = selector.error_count();
            selector.label_selector();
            if selector.error_count() > errors {
                selector.invalid_value(Value::Null, "invalid label selector.");
            }
        }
    }
}

fn validate_binding(binding: &Field, old: Option<&Value>, _: &Context) {
    let role = binding.at("roleRef");
    let is_namespaced = binding["kind"] == "RoleBinding";
    role.at("apiGroup").one_of(&[GROUP]);
    role.at("kind").one_of(if is_namespaced { &["Role", "ClusterRole"] } else { &["ClusterRole"] });
    role.at("name").required_syntax(names::is_path_segment_name);
    for subject in binding.at("subjects").each() {
        if subject["kind"] == "ServiceAccount" {
            subject.at("name").required_syntax(names::is_dns1123_subdomain);
            subject.at("apiGroup").one_of(&[""]);
            if !is_namespaced {
                subject.at("namespace").require();
            }
        } else {
            subject.at("name").require();
            match subject["kind"].text() {
                "User" | "Group" => subject.at("apiGroup").one_of(&[GROUP]),
                _ => subject.at("kind").one_of(&["ServiceAccount", "User", "Group"]),
            }
        }
    }
    if old.is_some_and(|old| old["roleRef"] != *role) {
        role.invalid("cannot change roleRef");
    }
}
