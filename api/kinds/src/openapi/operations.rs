//! The paths, methods, parameters and bodies of the API, independent of the version of the document.

use serde_json::Value;

use super::{
    dialect::{capitalized, group_version_kind},
    parameters::{CONNECT, DELETE, DELETE_COLLECTION, LIST, LOG, PATCH, READ, WRITE},
    schemas::Model,
};
use crate::registry::{Resource, Scope, Subresource};

/// One method of one path.
#[derive(Clone, Default)]
pub struct Operation<'a> {
    pub path: String,
    pub method: &'static str,
    pub id: String,
    pub tag: String,
    pub description: String,
    /// Empty for discovery.
    pub action: &'static str,
    pub kind: Value,
    pub is_custom: bool,
    pub query: &'static str,
    pub body: Option<Model<'a>>,
    /// `None` for text.
    pub response: Option<Model<'a>>,
}

/// The verb in discovery, the action, the method, the first word of the operation's ID, and the query.
type Action = (&'static str, &'static str, &'static str, &'static str, &'static str);

const ACTIONS: &[Action] = &[
    ("create", "post", "post", "create", WRITE),
    ("delete", "delete", "delete", "delete", DELETE),
    ("deletecollection", "deletecollection", "delete", "delete", DELETE_COLLECTION),
    ("get", "get", "get", "read", READ),
    ("list", "list", "get", "list", LIST),
    ("patch", "patch", "patch", "patch", PATCH),
    ("update", "put", "put", "replace", WRITE),
    ("watch", "watch", "get", "watch", LIST),
    ("watch", "watchlist", "get", "watch", LIST),
];

pub fn of_discovery(path: &str) -> Operation<'static> {
    let (id, tag, response) = match path.split('/').collect::<Vec<_>>()[..] {
        ["api"] => ("CoreAPIVersions".to_owned(), "core".to_owned(), Model::meta("APIVersions")),
        ["apis"] => ("APIVersions".to_owned(), "apis".to_owned(), Model::meta("APIGroupList")),
        ["apis", group] => (capitalized(&group_word(group)) + "APIGroup", group_word(group), Model::meta("APIGroup")),
        [_, ref group @ .., version] => {
            let (prefix, tag) = prefix_and_tag(&group.concat(), version);
            (prefix + "APIResources", tag, Model::meta("APIResourceList"))
        }
        _ => ("CodeVersion".to_owned(), "version".to_owned(), Some(Model::VersionInfo)),
    };
    let description = format!("get the description of /{path}");
    let path = format!("/{path}/");
    Operation { path, method: "get", id: format!("get{id}"), tag, description, response, ..Operation::default() }
}

/// `rbacAuthorization` for `rbac.authorization.k8s.io`.
fn group_word(group: &str) -> String {
    let mut words = group.trim_end_matches(".k8s.io").split(['.', '-']).filter(|word| !word.is_empty());
    let first = words.next().unwrap_or("core").to_owned();
    words.fold(first, |text, word| text + &capitalized(word))
}

/// `AppsV1` and `apps_v1`.
fn prefix_and_tag(group: &str, version: &str) -> (String, String) {
    let group = group_word(group);
    (capitalized(&group) + &capitalized(version), format!("{group}_{version}"))
}

/// `base` is the path of the group version: `apis/apps/v1`.
pub fn of_resource<'a>(base: &str, resource: &'a Resource) -> Vec<Operation<'a>> {
    let (prefix, tag) = prefix_and_tag(&resource.group, &resource.version);
    let (namespace, scope) =
        if resource.scope == Scope::Namespaced { ("/namespaces/{namespace}", "Namespaced") } else { ("", "") };
    let builder = Builder { resource, base: base.to_owned(), prefix, tag, namespace, scope };
    // Kubernetes does not publish the deprecated watch paths of custom kinds.
    let is_published = |(verb, ..): &&Action| resource.verbs.contains(verb) && !(resource.is_custom() && *verb == "watch");
    let main = ACTIONS.iter().filter(is_published).flat_map(|action| builder.main(action));
    main.chain(resource.subresources.iter().flat_map(|subresource| builder.subresource(subresource))).collect()
}

struct Builder<'a> {
    resource: &'a Resource,
    base: String,
    prefix: String,
    tag: String,
    /// The scope in paths and in IDs.
    namespace: &'static str,
    scope: &'static str,
}

impl<'a> Builder<'a> {
    /// An operation without its path and ID.
    fn operation(&self, (_, action, method, word, query): &Action, object: Option<Model<'a>>) -> Operation<'a> {
        let resource = self.resource;
        let (body, response) = match *action {
            "post" | "put" => (object.clone(), object),
            "patch" => (Model::meta("Patch"), object),
            "delete" if resource.policy.delete_returns_object => (Model::meta("DeleteOptions"), object),
            "delete" | "deletecollection" => (Model::meta("DeleteOptions"), Model::meta("Status")),
            "list" => (None, Some(Model::List(resource))),
            "watch" | "watchlist" => (None, Model::meta("WatchEvent")),
            _ => (None, object),
        };
        Operation {
            method,
            tag: self.tag.clone(),
            description: format!("{word} {}", resource.plural),
            action,
            kind: group_version_kind(&resource.group, &resource.version, &resource.kind),
            is_custom: resource.is_custom(),
            query,
            body,
            response,
            ..Operation::default()
        }
    }

    fn main(&self, action @ (verb, name, _, word, _): &Action) -> Vec<Operation<'a>> {
        let Self { resource: Resource { plural, kind, .. }, base, prefix, namespace, scope, .. } = self;
        let watch = if *verb == "watch" { "/watch" } else { "" };
        let (item, before_kind, after_kind) = match *name {
            "post" | "list" => ("", "", ""),
            "deletecollection" => ("", "Collection", ""),
            "watchlist" => ("", "", "List"),
            _ => ("/{name}", "", ""),
        };
        let at = |path, id| Operation { path, id, ..self.operation(action, Model::object(self.resource)) };
        let id = format!("{word}{prefix}{before_kind}{scope}{kind}{after_kind}");
        let mut operations = vec![at(format!("/{base}{watch}{namespace}/{plural}{item}"), id)];
        if !namespace.is_empty() && name.ends_with("list") {
            operations.push(at(format!("/{base}{watch}/{plural}"), format!("{word}{prefix}{kind}{after_kind}ForAllNamespaces")));
        }
        operations
    }

    fn subresource(&self, subresource: &Subresource) -> Vec<Operation<'a>> {
        let Self { resource: Resource { plural, kind, .. }, base, prefix, namespace, scope, .. } = self;
        let name = subresource.name;
        let make = |action @ (_, _, _, word, _): &Action, object, [id_method, path_end, id_end]: [&str; 3]| Operation {
            path: format!("/{base}{namespace}/{plural}/{{name}}/{name}{path_end}"),
            id: format!("{word}{prefix}{}{scope}{kind}{}{id_end}", capitalized(id_method), capitalized(name)),
            description: format!("{word} {plural}/{name}"),
            kind: group_version_kind(&subresource.group, &subresource.version, &subresource.kind),
            ..self.operation(action, object)
        };
        if name == "log" {
            return vec![make(&("get", "get", "get", "read", LOG), None, [""; 3])];
        }
        let Some((_, query)) = CONNECT.iter().find(|(known, _)| *known == name) else {
            let actions = ACTIONS.iter().filter(|(verb, ..)| subresource.verbs.contains(verb));
            return actions.map(|action| make(action, Model::subresource(self.resource, subresource), [""; 3])).collect();
        };
        let connect =
            |method, path_end, id_end| make(&("", "connect", method, "connect", query), None, [method, path_end, id_end]);
        if name != "proxy" {
            return vec![connect("get", "", ""), connect("post", "", "")];
        }
        let methods = ["delete", "get", "head", "options", "patch", "post", "put"];
        methods.into_iter().flat_map(|method| [connect(method, "", ""), connect(method, "/{path}", "WithPath")]).collect()
    }
}
