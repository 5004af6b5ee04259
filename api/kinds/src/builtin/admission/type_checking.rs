//! Checks the expressions of a ValidatingAdmissionPolicy against the kinds that it names, for `status.typeChecking`.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use trireme_cel::{Field, ListKind, Type};
use trireme_schema::{
    json::Json,
    types::{self as schema, Scalar, StructRef},
};

use super::expressions::{Compiler, Role};
use crate::registry::{Registry, Resource};

/// As in Kubernetes.
const KINDS_LIMIT: usize = 10;

/// The `expressionWarnings` of a policy's spec.
pub fn warnings(spec: &Value, registry: &Registry) -> Vec<Value> {
    let params = registry.of_kind(spec.at("paramKind.apiVersion").text(), spec.at("paramKind.kind").text());
    let params = params.map_or_else(Type::dynamic, |resource| cel_type(&resource.object_type, &mut Vec::new()));
    let mut compilers = Vec::new();
    for (name, resource) in named_kinds(spec, registry) {
        let mut compiler = Compiler::typed(spec, cel_type(&resource.object_type, &mut Vec::new()), params.clone());
        for variable in spec["variables"].items() {
            compiler.add_variable(variable);
        }
        compilers.push((name, compiler));
    }
    let mut warnings = Vec::new();
    for (position, validation) in spec["validations"].items().iter().enumerate() {
        for field in ["expression", "messageExpression"].into_iter().filter(|field| validation.has(field)) {
            let check = |(kind, compiler): &(String, Compiler)| {
                compiler.compile_any(validation[field].text(), Role::Condition).err().map(|error| format!("{kind}: {error}\n"))
            };
            let errors: Vec<String> = compilers.iter().filter_map(check).collect();
            if !errors.is_empty() {
                warnings
                    .push(json!({ "fieldRef": format!("spec.validations[{position}].{field}"), "warning": errors.join("\n") }));
            }
        }
    }
    warnings
}

/// By their names in warnings. Wildcards and subresources name none.
fn named_kinds<'a>(spec: &Value, registry: &'a Registry) -> BTreeMap<String, &'a Resource> {
    let mut kinds = BTreeMap::new();
    for rule in spec.at("matchConstraints.resourceRules").items() {
        let names = |list: &str, wanted: &str| rule[list].texts().any(|name| name == wanted);
        let of_groups = rule["apiGroups"].texts().flat_map(|group| registry.of_group(group));
        for resource in of_groups.filter(|it| names("apiVersions", &it.version) && names("resources", &it.plural)) {
            if kinds.len() < KINDS_LIMIT {
                kinds.insert(format!("{}/{}, Kind={}", resource.group, resource.version, resource.kind), &**resource);
            }
        }
    }
    kinds
}

/// `outer` has the built-in structs around this type. One that contains itself is `dyn` the second time.
fn cel_type(of: &schema::Type, outer: &mut Vec<usize>) -> Type {
    match of {
        schema::Type::Scalar(Scalar::String | Scalar::Enum(_)) => Type::string("", None, &[]),
        schema::Type::Scalar(Scalar::Bytes) => Type::string("byte", None, &[]),
        schema::Type::Scalar(Scalar::Time | Scalar::MicroTime) => Type::string("date-time", None, &[]),
        schema::Type::Scalar(Scalar::Bool) => Type::boolean(),
        schema::Type::Scalar(Scalar::Int32 | Scalar::Int64) => Type::integer(),
        schema::Type::Scalar(Scalar::Float) => Type::number(),
        schema::Type::Scalar(Scalar::Quantity | Scalar::IntOrString) | schema::Type::Any => Type::dynamic(),
        schema::Type::List(list) => Type::list(cel_type(&list.item, outer), ListKind::Atomic, None),
        schema::Type::Map(map) => Type::map(cel_type(&map.value, outer), None),
        schema::Type::Struct(StructRef::BuiltIn(index)) if outer.contains(index) => Type::dynamic(),
        schema::Type::Struct(definition) => {
            let depth = outer.len();
            if let StructRef::BuiltIn(index) = definition {
                outer.push(*index);
            }
            let field = |field: &schema::Field| Field {
                name: field.name.to_string(),
                of: cel_type(&field.value_type, outer),
                required: false,
            };
            let object = Type::named_object("object", definition.fields.iter().map(field));
            outer.truncate(depth);
            object
        }
    }
}
