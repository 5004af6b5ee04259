//! The selectors of dynamic resource allocation: expressions over the variable `device`, as in
//! `k8s.io/dynamic-resource-allocation/cel`.

use std::sync::LazyLock;

use serde_json::{Value as Json, json};

use crate::{
    checked::Program,
    checker::Dialect,
    error::{CompileError, EvalError, failed},
    program::{Output, compile_in},
    types::{Field, Reading, Ty, Type},
};

/// The API's limit for the attributes and capacities of one device.
const MAX_ENTRIES: u64 = 32;
const MAX_TEXT_CHARACTERS: u64 = 64;

static DEVICE: LazyLock<Type> = LazyLock::new(|| {
    let by_domain = |values: Type| Type::map(Type::map(values, Some(MAX_ENTRIES)), Some(MAX_ENTRIES)).read_as(Reading::Domains);
    let fields = [
        ("driver", Type::string("", Some(MAX_TEXT_CHARACTERS), &[])),
        ("allowMultipleAllocations", Type::boolean()),
        ("attributes", by_domain(Type::int_or_string(Some(MAX_TEXT_CHARACTERS)).read_as(Reading::Attribute))),
        ("capacity", by_domain(Type::quantity())),
    ];
    Type::named_object("kubernetes.DRADevice", fields.map(|(name, of)| Field { name: name.to_owned(), of, required: true }))
});

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DeviceAttribute {
    Bool(bool),
    Int(i64),
    String(String),
    Version(String),
}

/// The value of `device`.
#[derive(Debug)]
pub struct DeviceInput(Json);

impl DeviceInput {
    pub fn new(driver: &str, allows_multiple_allocations: bool) -> Self {
        Self(
            json!({ "driver": driver, "allowMultipleAllocations": allows_multiple_allocations, "attributes": {}, "capacity": {} }),
        )
    }

    pub fn add_attribute(&mut self, domain: &str, name: &str, attribute: &DeviceAttribute) {
        self.0["attributes"][domain][name] = match attribute {
            DeviceAttribute::Bool(value) => json!(value),
            DeviceAttribute::Int(value) => json!(value),
            DeviceAttribute::String(text) => json!(text),
            DeviceAttribute::Version(text) => json!({ "version": text }),
        };
    }

    pub fn add_capacity(&mut self, domain: &str, name: &str, quantity: String) {
        self.0["capacity"][domain][name] = Json::String(quantity);
    }
}

#[derive(Debug)]
pub struct DeviceSelector(Program);

impl DeviceSelector {
    pub fn compile(source: &str) -> Result<Self, CompileError> {
        let program = compile_in(Dialect::Devices, source, &[("device", DEVICE.clone())])?;
        if matches!(program.root.ty, Ty::Bool | Ty::Dyn) {
            Ok(Self(program))
        } else {
            Err(CompileError::Invalid(format!("must evaluate to bool or the unknown type, not {}", program.result_name())))
        }
    }

    /// Takes the cost off `budget`.
    pub fn matches(&self, device: &DeviceInput, budget: &mut u64) -> Result<bool, EvalError> {
        match self.0.evaluate(&[Some(&device.0)], budget)? {
            Output::Bool(matches) => Ok(matches),
            _ => Err(failed("CEL result could not be converted to bool")),
        }
    }
}
