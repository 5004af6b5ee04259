//! What is specific to one built-in kind.

use jiff::Timestamp;
use serde_json::Value;
use trireme_schema::projection::Projection;

use crate::{
    cells::{self, TableColumn},
    registry::{Context, Deletion, Part, Policy, SelectableField, SyntaxRule},
    validation::Field,
};

/// Changes a normalized object, and leaves it normalized: without empty lists or omitted zeros.
pub type Edit = fn(&mut Value);
type PrepareUpdate = fn(&mut Value, &Value, &Context);
type Validate = fn(&Field, Option<&Value>, &Context);
type ValidatePart = fn(&Field, &Value, &Context);

/// All functions get objects of the main version, whichever version the client uses.
pub struct Kind {
    pub(super) api_version: &'static str,
    pub(super) name: &'static str,
    pub(super) policy: Policy,
    pub(super) columns: Vec<TableColumn>,
    pub(super) row_fields: Option<Projection>,
    pub(super) selectable: Vec<SelectableField>,
    pub(super) conversions: Vec<Conversion>,
    pub(super) defaults: Edit,
    pub(super) struct_defaults: Vec<(&'static str, Edit)>,
    pub(super) generation: Option<&'static [&'static str]>,
    pub(super) creates_status: bool,
    pub(super) owner_decides_gates: bool,
    pub(super) status_keeps_metadata: bool,
    pub(super) prepare_create: fn(&mut Value, &Context),
    pub(super) prepare_update: PrepareUpdate,
    pub(super) validate: Validate,
    pub(super) validate_parts: Vec<(Part, ValidatePart)>,
    pub(super) reset_fields: Vec<(Part, &'static [&'static str])>,
    pub(super) deletion: fn(&Value, Option<i64>) -> Deletion,
    pub(super) begin_deletion: fn(&mut Value, Timestamp),
    pub(super) deprecation: Option<&'static str>,
    pub(super) has_effect: bool,
}

pub(super) struct Conversion {
    pub api_version: &'static str,
    pub to_main: Edit,
    pub from_main: Edit,
    pub selectable: &'static [(&'static str, &'static str)],
}

impl Kind {
    /// A kind and its main version.
    pub fn new(api_version: &'static str, name: &'static str) -> Self {
        Self {
            api_version,
            name,
            policy: Policy::default(),
            columns: vec![cells::name(), cells::created_at()],
            row_fields: None,
            selectable: Vec::new(),
            conversions: Vec::new(),
            defaults: |_| {},
            struct_defaults: Vec::new(),
            generation: None,
            creates_status: false,
            owner_decides_gates: false,
            status_keeps_metadata: false,
            prepare_create: |_, _| {},
            prepare_update: |_, _, _| {},
            validate: |_, _, _| {},
            validate_parts: Vec::new(),
            reset_fields: Vec::new(),
            deletion: |_, _| Deletion::Now,
            begin_deletion: |_, _| {},
            deprecation: None,
            has_effect: true,
        }
    }

    /// The default is a DNS subdomain.
    pub fn name_rule(self, name_rule: SyntaxRule) -> Self {
        Self { policy: Policy { name_rule, ..self.policy }, ..self }
    }

    pub fn put_creates(self) -> Self {
        Self { policy: Policy { put_creates: true, ..self.policy }, ..self }
    }

    pub fn put_needs_version(self) -> Self {
        Self { policy: Policy { put_needs_version: true, ..self.policy }, ..self }
    }

    pub fn delete_returns_object(self) -> Self {
        Self { policy: Policy { delete_returns_object: true, ..self.policy }, ..self }
    }

    pub fn delete_orphans(self) -> Self {
        Self { policy: Policy { delete_orphans: true, ..self.policy }, ..self }
    }

    pub fn columns(self, columns: impl IntoIterator<Item = TableColumn>) -> Self {
        Self { columns: columns.into_iter().collect(), ..self }
    }

    /// Names all fields that the columns read, so that a table need not decode the others.
    pub fn row_fields(self, paths: &[&str]) -> Self {
        Self { row_fields: Some(Projection::new(paths.iter().copied())), ..self }
    }

    /// Strings that field selectors can name by their paths.
    pub fn selectable(self, paths: &[&'static str]) -> Self {
        paths.iter().fold(self, |kind, path| kind.selectable_as(path, &[path], ""))
    }

    /// See [`SelectableField`].
    pub fn selectable_as(mut self, name: &str, paths: &[&str], default: &'static str) -> Self {
        let paths = paths.iter().map(|path| (*path).to_owned()).collect();
        self.selectable.push(SelectableField { name: name.to_owned(), paths, default });
        self
    }

    /// A version whose fields differ from the main one. The results are normalized afterwards. `selectable` has the version's
    /// selectable fields with their names in the main version; it is empty if they are the same.
    pub fn version(
        mut self,
        api_version: &'static str,
        to_main: Edit,
        from_main: Edit,
        selectable: &'static [(&'static str, &'static str)],
    ) -> Self {
        self.conversions.push(Conversion { api_version, to_main, from_main, selectable });
        self
    }

    /// The defaults of the object itself. Those in the table of types need no code.
    pub fn defaults(self, defaults: Edit) -> Self {
        Self { defaults, ..self }
    }

    /// The defaults of a struct such as `core.v1.Container`, in all kinds that contain it. Outer structs get theirs first. An
    /// embedded struct gets none: name the struct around it.
    pub fn defaults_of(mut self, name: &'static str, defaults: Edit) -> Self {
        self.struct_defaults.push((name, defaults));
        self
    }

    /// `metadata.generation` starts at 1, and rises when one of these paths changes.
    pub fn generation(self, paths: &'static [&'static str]) -> Self {
        Self { generation: Some(paths), ..self }
    }

    /// A new object keeps the client's status, although there is a status subresource.
    pub fn creates_status(self) -> Self {
        Self { creates_status: true, ..self }
    }

    /// A write of the status cannot change labels, annotations or finalizers.
    pub fn status_keeps_metadata(self) -> Self {
        Self { status_keeps_metadata: true, ..self }.reset_fields(Part::Status, &["metadata", "spec"])
    }

    /// A new object with an owner keeps fields whose gates are off. Otherwise an owner that still has such a field would never find
    /// its copy, and create one after the other.
    pub fn owner_decides_gates(self) -> Self {
        Self { owner_decides_gates: true, ..self }
    }

    /// Completes a new object. It has its name and UID, and its status is reset.
    pub fn prepare_create(self, prepare_create: fn(&mut Value, &Context)) -> Self {
        Self { prepare_create, ..self }
    }

    /// Restores what an update may not change, from the old object. For `Part::Main` the status is restored already, and for
    /// `Part::Status` everything but the status and the metadata. For other parts, nothing is.
    pub fn prepare_update(self, prepare_update: PrepareUpdate) -> Self {
        Self { prepare_update, ..self }
    }

    /// Validates a new object, or an update of `Part::Main`, which also gets the old object.
    pub fn validate(self, validate: Validate) -> Self {
        Self { validate, ..self }
    }

    pub fn validate_part(mut self, part: Part, validate: ValidatePart) -> Self {
        self.validate_parts.push((part, validate));
        self
    }

    /// By default, writers of the status cannot own `spec`, and other writers cannot own a `status` that has a subresource.
    pub fn reset_fields(mut self, part: Part, fields: &'static [&'static str]) -> Self {
        self.reset_fields.push((part, fields));
        self
    }

    pub fn deletion(self, deletion: fn(&Value, Option<i64>) -> Deletion) -> Self {
        Self { deletion, ..self }
    }

    pub fn begin_deletion(self, begin_deletion: fn(&mut Value, Timestamp)) -> Self {
        Self { begin_deletion, ..self }
    }

    /// A warning for every request, beside those for old versions, which come from the table.
    pub fn deprecated(self, warning: &'static str) -> Self {
        Self { deprecation: Some(warning), ..self }
    }

    /// Kubernetes acts on these objects, but no part of Trireme does yet. A client that creates one gets a warning.
    pub fn without_effect(self) -> Self {
        Self { has_effect: false, ..self }
    }
}
