//! Compiles the expressions of admission policies and of match conditions, with the variables that Kubernetes gives them.

use std::sync::LazyLock;

use serde_json::Value;
use trireme_cel::{CompileError, ComputedField, Field, ListKind, Program, Type};
use trireme_schema::json::Json;

/// What an expression is for. That decides its variables and the type of its result.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// A match condition or a validation.
    Condition,
    Message,
    AuditValue,
    Variable,
    ApplyConfiguration,
    JsonPatch,
}

impl Role {
    /// Empty if any is allowed.
    fn result_types(self) -> &'static [&'static str] {
        match self {
            Self::Condition => &["bool"],
            Self::Message => &["string"],
            Self::AuditValue => &["string", "null_type"],
            Self::Variable => &[],
            Self::ApplyConfiguration => &["Object"],
            Self::JsonPatch => &["list(JSONPatch)"],
        }
    }
}

/// Programs take their inputs in this order: `object`, `oldObject`, `params`, `request`, `namespaceObject`, `authorizer`,
/// `authorizer.requestResource`, `variables`.
pub struct Compiler {
    object: Type,
    params: Option<Type>,
    /// `None` where `variables` is not declared.
    variables: Option<Vec<Field>>,
}

impl Compiler {
    /// For the match conditions of a webhook or of a policy's spec.
    pub fn for_conditions(spec: &Value) -> Self {
        Self { object: Type::dynamic(), params: spec.has("paramKind").then(Type::dynamic), variables: None }
    }

    /// For the other expressions of a policy's spec. Its variables are still to be added.
    pub fn for_policy(spec: &Value) -> Self {
        Self { variables: (spec.has("variables") || spec.has("mutations")).then(Vec::new), ..Self::for_conditions(spec) }
    }

    /// With known types in place of `dyn`. `params` is ignored if the policy has no `paramKind`.
    pub(super) fn typed(spec: &Value, object: Type, params: Type) -> Self {
        Self { object, params: spec.has("paramKind").then_some(params), variables: Some(Vec::new()) }
    }

    /// Compiles an entry of `variables`, and declares it for the following expressions.
    pub fn add_variable(&mut self, variable: &Value) -> ComputedField {
        let name = variable["name"].text().to_owned();
        let program = self.compile(variable["expression"].text(), Role::Variable);
        let of = program.as_ref().map_or_else(|_| Type::dynamic(), Program::computed_type);
        self.variables.get_or_insert_default().push(Field { name: name.clone(), of, required: false });
        ComputedField { name, program }
    }

    /// # Errors
    /// Kubernetes' message.
    pub fn compile(&self, source: &str, role: Role) -> Result<Program, String> {
        let program = self.compile_any(source, role).map_err(|error| match error {
            CompileError::Invalid(why) => format!("compilation failed: {why}"),
            CompileError::Instantiation(why) => format!("program instantiation failed: {why}"),
        })?;
        let actual = program.result_name();
        match role.result_types() {
            allowed if allowed.is_empty() || allowed.contains(&actual.as_str()) => Ok(program),
            [expected] => Err(format!("must evaluate to {expected} but got {actual}")),
            allowed => Err(format!("must evaluate to one of [{}] but got {actual}", allowed.join(" "))),
        }
    }

    /// Whatever the type of the result is.
    pub(super) fn compile_any(&self, source: &str, role: Role) -> Result<Program, CompileError> {
        // No expression can name a variable without a name, but it keeps its place among the inputs.
        let declared = |name, of: Option<Type>| of.map_or_else(|| ("", Type::dynamic()), |of| (name, of));
        let has_authorizer = role != Role::Message;
        let variables = [
            ("object", self.object.clone()),
            ("oldObject", self.object.clone()),
            declared("params", self.params.clone()),
            ("request", REQUEST.clone()),
            ("namespaceObject", NAMESPACE.clone()),
            declared("authorizer", has_authorizer.then(Type::authorizer)),
            declared("authorizer.requestResource", has_authorizer.then(Type::resource_check)),
            declared("variables", self.variables.clone().map(|fields| Type::named_object("kubernetes.variables", fields))),
        ];
        match role {
            Role::ApplyConfiguration | Role::JsonPatch => trireme_cel::compile_patch(source, &variables),
            _ => trireme_cel::compile(source, &variables),
        }
    }
}

fn text() -> Type {
    Type::string("", None, &[])
}

fn list(items: Type) -> Type {
    Type::list(items, ListKind::Atomic, None)
}

/// An object type with the string fields `texts`, and `others`.
fn object(type_name: &'static str, texts: &[&'static str], others: Vec<(&'static str, Type)>) -> Type {
    let fields = texts.iter().map(|name| (*name, text())).chain(others);
    Type::named_object(type_name, fields.map(|(name, of)| Field { name: name.to_owned(), of, required: false }))
}

static REQUEST: LazyLock<Type> = LazyLock::new(|| {
    let kind = object("kubernetes.GroupVersionKind", &["group", "version", "kind"], Vec::new());
    let resource = object("kubernetes.GroupVersionResource", &["group", "version", "resource"], Vec::new());
    let memberships = vec![("groups", list(text())), ("extra", Type::map(list(text()), None))];
    let others = vec![
        ("kind", kind.clone()),
        ("resource", resource.clone()),
        ("requestKind", kind),
        ("requestResource", resource),
        ("userInfo", object("kubernetes.UserInfo", &["username", "uid"], memberships)),
        ("dryRun", Type::boolean()),
        ("options", Type::dynamic()),
    ];
    object("kubernetes.AdmissionRequest", &["subResource", "requestSubResource", "name", "namespace", "operation"], others)
});

static NAMESPACE: LazyLock<Type> = LazyLock::new(|| {
    let time = || Type::string("date-time", None, &[]);
    let of_metadata = vec![
        ("labels", Type::map(text(), None)),
        ("annotations", Type::map(text(), None)),
        ("creationTimestamp", time()),
        ("deletionTimestamp", time()),
        ("deletionGracePeriodSeconds", Type::integer()),
        ("generation", Type::integer()),
        ("finalizers", list(text())),
    ];
    let names = ["name", "generateName", "namespace", "UID", "resourceVersion"];
    let of_condition = ["status", "type", "message", "reason"];
    let condition = object("kubernetes.NamespaceCondition", &of_condition, vec![("lastTransitionTime", time())]);
    let parts = vec![
        ("metadata", object("kubernetes.NamespaceMetadata", &names, of_metadata)),
        ("spec", object("kubernetes.NamespaceSpec", &[], vec![("finalizers", list(text()))])),
        ("status", object("kubernetes.NamespaceStatus", &["phase"], vec![("conditions", list(condition))])),
    ];
    object("kubernetes.Namespace", &[], parts)
});
