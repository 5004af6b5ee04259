//! A value with its path, and the errors and warnings of a validation.

use std::{
    cell::{Cell, RefCell},
    collections::HashSet,
    ops::Deref,
    rc::Rc,
};

use serde_json::Value;
use trireme_primitives::{
    field::{FieldError, FieldErrorKind},
    field_paths::shortened,
};
use trireme_schema::json::Json;

/// Errors and warnings are collected until they have this size. An object of 3 MiB can have a million, each with a large value.
const FINDINGS_LIMIT_BYTES: usize = 256 * 1024;
/// How much of a map's key is shown in a path.
const KEY_LIMIT_BYTES: usize = 1024;

#[derive(Default)]
pub struct Findings {
    errors: RefCell<Vec<FieldError>>,
    warnings: RefCell<Vec<String>>,
    error_bytes: Cell<usize>,
    warning_bytes: Cell<usize>,
}

impl Findings {
    /// The whole object, with an empty path.
    pub fn root<'a>(&'a self, object: &'a Value) -> Field<'a> {
        Field { value: object, path: None, findings: self }
    }

    /// The warnings, or the errors if there are any.
    pub fn into_result(self) -> Result<Vec<String>, Vec<FieldError>> {
        let errors = self.errors.into_inner();
        if errors.is_empty() { Ok(self.warnings.into_inner()) } else { Err(errors) }
    }
}

enum FieldPathSegment<'a> {
    Name(&'a str),
    Key(&'a str),
    Index(usize),
}

struct Path<'a> {
    parent: Option<Rc<Self>>,
    step: FieldPathSegment<'a>,
}

/// Dereferences to its value, which is null for a missing field.
#[derive(Clone)]
pub struct Field<'a> {
    value: &'a Value,
    path: Option<Rc<Path<'a>>>,
    findings: &'a Findings,
}

impl Deref for Field<'_> {
    type Target = Value;

    fn deref(&self) -> &Value {
        self.value
    }
}

impl<'a> Field<'a> {
    fn step(&self, step: FieldPathSegment<'a>, value: &'a Value) -> Self {
        Self { value, path: Some(Rc::new(Path { parent: self.path.clone(), step })), findings: self.findings }
    }

    /// The field at a path such as `spec.template`.
    pub fn at(&self, path: &'a str) -> Self {
        self.step(FieldPathSegment::Name(path), self.value.at(path))
    }

    /// The same, unless it is missing or null.
    pub fn given(&self, path: &'a str) -> Option<Self> {
        Some(self.value.at(path)).filter(|value| !value.is_null()).map(|value| self.step(FieldPathSegment::Name(path), value))
    }

    /// The fields at these paths that have a value.
    pub fn each_given(&self, paths: &'a [&'a str]) -> impl Iterator<Item = Field<'a>> + use<'a> {
        let owner = self.clone();
        paths.iter().filter_map(move |path| owner.given(path))
    }

    /// The entry of a map: `data[key]`.
    pub fn key(&self, key: &'a str) -> Self {
        self.step(FieldPathSegment::Key(key), &self.value[key])
    }

    pub fn index(&self, position: usize) -> Self {
        self.step(FieldPathSegment::Index(position), &self.value[position])
    }

    /// A path that names no field, because Kubernetes' error has it so. [`Field::with`] gives it a value.
    pub fn shown_as(&self, path: &'a str) -> Self {
        self.step(FieldPathSegment::Name(path), &Value::Null)
    }

    /// Another value at the same path.
    pub fn with(&self, value: &'a Value) -> Self {
        Self { value, ..self.clone() }
    }

    /// The items of a list.
    pub fn each(&self) -> impl ExactSizeIterator<Item = Field<'a>> + use<'a> {
        let list = self.clone();
        (0..self.value.items().len()).map(move |position| list.index(position))
    }

    /// The keys and entries of a map.
    pub fn each_entry(&self) -> impl Iterator<Item = (&'a str, Field<'a>)> + use<'a> {
        let map = self.clone();
        self.value.entries().map(move |(key, value)| (key.as_str(), map.step(FieldPathSegment::Key(key), value)))
    }

    pub fn value(&self) -> &'a Value {
        self.value
    }

    pub fn text(&self) -> &'a str {
        self.value.text()
    }

    /// The path in Kubernetes' notation: `spec.containers[0].image`.
    pub fn path(&self) -> String {
        let steps: Vec<_> = std::iter::successors(self.path.as_deref(), |path| path.parent.as_deref()).collect();
        steps.iter().rev().fold(String::new(), |text, path| match path.step {
            FieldPathSegment::Name(name) if text.is_empty() => shortened(name, KEY_LIMIT_BYTES).to_owned(),
            FieldPathSegment::Name(name) => text + "." + shortened(name, KEY_LIMIT_BYTES),
            FieldPathSegment::Key(key) => text + "[" + shortened(key, KEY_LIMIT_BYTES) + "]",
            FieldPathSegment::Index(position) => text + "[" + &position.to_string() + "]",
        })
    }

    /// Reports an error, which is made from the path of this field.
    pub fn report(&self, make: impl FnOnce(String) -> FieldError) {
        let size = &self.findings.error_bytes;
        if size.get() < FINDINGS_LIMIT_BYTES {
            let error = make(self.path());
            size.set(size.get() + error.to_string().len());
            self.findings.errors.borrow_mut().push(error);
        }
    }

    /// The number of errors in the whole object so far.
    pub fn error_count(&self) -> usize {
        self.findings.errors.borrow().len()
    }

    /// Runs a check, and returns whether it has reported no error.
    pub fn passes(&self, check: impl FnOnce()) -> bool {
        let errors_before = self.error_count();
        check();
        self.error_count() == errors_before && self.findings.error_bytes.get() < FINDINGS_LIMIT_BYTES
    }

    /// Whether the whole object has an error of one of these kinds so far.
    pub fn has_error_of(&self, kinds: &[FieldErrorKind]) -> bool {
        self.findings.errors.borrow().iter().any(|error| kinds.contains(&error.kind))
    }

    /// Sends `path: text` to the client as a warning.
    pub fn warn(&self, text: impl AsRef<str>) {
        let size = &self.findings.warning_bytes;
        if size.get() < FINDINGS_LIMIT_BYTES {
            let warning =
                if self.path.is_none() { text.as_ref().to_owned() } else { format!("{}: {}", self.path(), text.as_ref()) };
            size.set(size.get() + warning.len());
            self.findings.warnings.borrow_mut().push(warning);
        }
    }

    pub fn invalid(&self, why: impl Into<String>) {
        self.report(|path| FieldError::invalid(path, self.value.clone(), why));
    }

    /// The same, but the message shows another value.
    pub fn invalid_value(&self, value: impl Into<Value>, why: impl Into<String>) {
        self.report(|path| FieldError::invalid(path, value, why));
    }

    pub fn invalid_without_value(&self, why: impl Into<String>) {
        self.report(|path| FieldError { kind: FieldErrorKind::Invalid, path, value: None, detail: why.into() });
    }

    /// `Required value`
    pub fn missing(&self, why: impl Into<String>) {
        self.report(|path| FieldError::required(path, why));
    }

    pub fn forbidden(&self, why: impl Into<String>) {
        self.report(|path| FieldError::forbidden(path, why));
    }

    pub fn duplicate(&self) {
        self.report(|path| FieldError::duplicate(path, self.value.clone()));
    }

    /// Reports a string that was seen before.
    pub fn unique_in(&self, seen: &mut HashSet<&'a str>) {
        if !seen.insert(self.text()) {
            self.duplicate();
        }
    }

    pub fn not_found(&self) {
        self.report(|path| FieldError::not_found(path, self.text()));
    }

    pub fn too_long(&self, limit_bytes: usize) {
        let detail = format!("may not be more than {limit_bytes} {}", if limit_bytes == 1 { "byte" } else { "bytes" });
        self.report(|path| FieldError { kind: FieldErrorKind::TooLong, path, value: None, detail });
    }

    pub fn too_many(&self, count: usize, limit: usize) {
        let detail = format!("must have at most {limit} {}", if limit == 1 { "item" } else { "items" });
        self.report(|path| FieldError { kind: FieldErrorKind::TooMany, path, value: Some(count.into()), detail });
    }
}
