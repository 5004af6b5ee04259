//! The types that callers declare, with their size limits, and the types that the checker infers.

use std::{
    collections::BTreeMap,
    fmt,
    sync::{Arc, LazyLock},
};

use serde_json::Value as Json;

/// Where a schema sets no limit, Kubernetes assumes a value that fills a request.
const MAX_REQUEST_BYTES: u64 = 3 << 20;
/// Without the quotes or brackets.
const MAX_CONTENT_BYTES: u64 = MAX_REQUEST_BYTES - 2;

pub(crate) static DYNAMIC: LazyLock<Type> = LazyLock::new(Type::dynamic);

pub(crate) fn is_reserved(name: &str) -> bool {
    const WORDS: &str =
        "as break const continue else false for function if import in let loop namespace null package return true var void while";
    WORDS.split(' ').any(|word| word == name)
}

/// The name of a property in expressions.
fn escape(name: &str) -> String {
    if is_reserved(name) {
        return format!("__{name}__");
    }
    name.replace("__", "__underscores__").replace('.', "__dot__").replace('-', "__dash__").replace('/', "__slash__")
}

/// The declared type of a variable or of a part of it. Two object types are the same only if one is a clone of the other.
#[derive(Clone, Debug)]
pub struct Type(Arc<Declaration>);

#[derive(Debug)]
struct Declaration {
    shape: Shape,
    /// In bytes, items or entries; 0 for other types.
    max_size: u64,
    min_json_bytes: u64,
    reading: Reading,
}

/// How JSON becomes a value, where the shape does not say it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reading {
    Plain,
    /// A string is a quantity.
    Quantity,
    /// `{"version": "1.2.3"}` is a semantic version.
    Attribute,
    /// A map in which every missing key has an empty map.
    Domains,
}

#[derive(Debug)]
pub(crate) enum Shape {
    Scalar(Ty),
    List(Type, ListKind),
    Map(Type),
    Object(Fields),
    Optional(Type),
}

/// `x-kubernetes-list-type`. Sets and maps are equal in any order, and `+` merges them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ListKind {
    Atomic,
    Set,
    /// With the names of the key fields.
    Map(Vec<String>),
}

#[derive(Clone, Debug)]
pub struct Field {
    /// As in JSON.
    pub name: String,
    pub of: Type,
    /// Whether every request has to contain the field: it is required and has no default.
    pub required: bool,
}

#[derive(Debug, Default)]
pub(crate) struct Fields {
    /// What error messages call the type.
    type_name: &'static str,
    pub by_json_name: BTreeMap<String, Type>,
    /// From escaped names to those in JSON, where they differ.
    escaped: BTreeMap<String, String>,
}

impl Fields {
    /// The JSON name and the type of the field that an expression calls `name`.
    pub fn get(&self, name: &str) -> Option<(&String, &Type)> {
        self.by_json_name.get_key_value(self.escaped.get(name).map_or(name, String::as_str))
    }
}

impl Type {
    fn new(shape: Shape, max_size: u64, min_json_bytes: u64) -> Type {
        Type(Arc::new(Declaration { shape, max_size, min_json_bytes, reading: Reading::Plain }))
    }

    /// For a type that was just made.
    pub(crate) fn read_as(mut self, reading: Reading) -> Type {
        Arc::get_mut(&mut self.0).expect("a new type has no clones").reading = reading;
        self
    }

    pub(crate) fn reading(&self) -> Reading {
        self.0.reading
    }

    pub(crate) fn quantity() -> Type {
        Type::new(Shape::Scalar(Ty::Opaque(QUANTITY)), 0, 3).read_as(Reading::Quantity)
    }

    pub fn boolean() -> Type {
        Type::new(Shape::Scalar(Ty::Bool), 0, 4)
    }

    pub fn integer() -> Type {
        Type::new(Shape::Scalar(Ty::Int), 0, 1)
    }

    pub fn number() -> Type {
        Type::new(Shape::Scalar(Ty::Double), 0, 1)
    }

    /// Any JSON.
    pub fn dynamic() -> Type {
        Type::new(Shape::Scalar(Ty::Dyn), 0, 1)
    }

    pub fn int_or_string(max_length: Option<u64>) -> Type {
        Type::new(Shape::Scalar(Ty::Dyn), max_length.map_or(MAX_CONTENT_BYTES, |length| length.saturating_mul(4)), 1)
    }

    /// The formats `byte`, `duration`, `date` and `date-time` turn the string into bytes, a duration or a timestamp.
    pub fn string(format: &str, max_length: Option<u64>, enumeration: &[Json]) -> Type {
        let longest = || enumeration.iter().map(|choice| choice.as_str().map_or(0, str::len) as u64).max();
        let (ty, max_size, min_json_bytes) = match format {
            "byte" => (Ty::Bytes, max_length, 2),
            "duration" => (Ty::Duration, Some(32), 3),
            "date" => (Ty::Timestamp, Some(12), 12),
            "date-time" => (Ty::Timestamp, Some(32), 21),
            // A character has up to four bytes.
            _ => (Ty::String, max_length.map(|length| length.saturating_mul(4)).or_else(longest), 2),
        };
        Type::new(Shape::Scalar(ty), max_size.unwrap_or(MAX_CONTENT_BYTES), min_json_bytes)
    }

    pub fn list(items: Type, kind: ListKind, max_items: Option<u64>) -> Type {
        let max_size = max_items.unwrap_or(MAX_CONTENT_BYTES / (items.0.min_json_bytes + 1));
        Type::new(Shape::List(items, kind), max_size, 2)
    }

    pub fn map(values: Type, max_properties: Option<u64>) -> Type {
        let max_size = max_properties.unwrap_or(MAX_CONTENT_BYTES / (values.0.min_json_bytes + 6));
        Type::new(Shape::Map(values), max_size, 2)
    }

    pub fn authorizer() -> Type {
        Type::new(Shape::Scalar(Ty::Opaque(AUTHORIZER)), 0, 0)
    }

    /// The authorizer with a resource chosen.
    pub fn resource_check() -> Type {
        Type::new(Shape::Scalar(Ty::Opaque(RESOURCE_CHECK)), 0, 0)
    }

    /// What other expressions know of a computed value: as in Kubernetes, only scalars, lists and maps keep their types.
    pub(crate) fn computed(ty: &Ty) -> Type {
        fn known(ty: &Ty) -> Ty {
            match ty {
                Ty::List(_) | Ty::Map(_) => ty.with_parts(&known),
                _ if *ty == Ty::Null || Ty::ORDERED.contains(ty) => ty.clone(),
                _ => Ty::Dyn,
            }
        }
        Type::new(Shape::Scalar(known(ty)), MAX_CONTENT_BYTES, 1)
    }

    pub fn object(fields: impl IntoIterator<Item = Field>) -> Type {
        Type::named_object("selfType", fields)
    }

    pub fn named_object(type_name: &'static str, fields: impl IntoIterator<Item = Field>) -> Type {
        let mut all = Fields { type_name, ..Fields::default() };
        let mut min_json_bytes = 2;
        for Field { name, of, required } in fields {
            if required {
                min_json_bytes += name.len() as u64 + of.0.min_json_bytes + 4;
            }
            let escaped = escape(&name);
            if escaped != name {
                all.escaped.insert(escaped, name.clone());
            }
            all.by_json_name.insert(name, of);
        }
        Type::new(Shape::Object(all), 0, min_json_bytes)
    }

    /// The type of a variable that may have no value.
    pub fn optional(self) -> Type {
        let Declaration { max_size, min_json_bytes, .. } = *self.0;
        Type::new(Shape::Optional(self), max_size, min_json_bytes)
    }

    /// How many values of this type fit into one request.
    pub fn max_cardinality(&self) -> u64 {
        MAX_REQUEST_BYTES / (self.0.min_json_bytes + 1)
    }

    pub(crate) fn shape(&self) -> &Shape {
        &self.0.shape
    }

    pub(crate) fn max_size(&self) -> u64 {
        self.0.max_size
    }

    /// The type of the items of a list, or of the values of a map.
    pub(crate) fn element(&self) -> Option<&Type> {
        match self.shape() {
            Shape::List(element, _) | Shape::Map(element) => Some(element),
            _ => None,
        }
    }

    pub(crate) fn fields(&self) -> Option<&Fields> {
        if let Shape::Object(fields) = self.shape() { Some(fields) } else { None }
    }

    pub(crate) fn ty(&self) -> Ty {
        match self.shape() {
            Shape::Scalar(ty) => ty.clone(),
            Shape::List(items, _) => Ty::list(items.ty()),
            Shape::Map(values) => Ty::map(Ty::String, values.ty()),
            Shape::Object(_) => Ty::Object(self.clone()),
            Shape::Optional(inner) => Ty::optional(inner.ty()),
        }
    }
}

impl PartialEq for Type {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

/// The type of an expression.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Ty {
    /// Known only at run time.
    Dyn,
    /// Decided by the context, like the items of `[]`.
    Open,
    /// Fits everywhere, so that one mistake is reported once.
    Error,
    Null,
    Bool,
    Int,
    Uint,
    Double,
    String,
    Bytes,
    Duration,
    Timestamp,
    /// A type of a library, by name.
    Opaque(&'static str),
    Object(Type),
    /// The type of `Name{…}`.
    Message(Arc<str>),
    List(Arc<Ty>),
    Map(Arc<[Ty; 2]>),
    Optional(Arc<Ty>),
    Type(Arc<Ty>),
    /// A type parameter. Only signatures have them.
    Parameter(usize),
}

pub(crate) const URL: &str = "kubernetes.URL";
pub(crate) const QUANTITY: &str = "kubernetes.Quantity";
pub(crate) const SEMVER: &str = "kubernetes.Semver";
pub(crate) const FORMAT: &str = "kubernetes.NamedFormat";
pub(crate) const IP: &str = "net.IP";
pub(crate) const CIDR: &str = "net.CIDR";
pub(crate) const AUTHORIZER: &str = "kubernetes.authorization.Authorizer";
pub(crate) const PATH_CHECK: &str = "kubernetes.authorization.PathCheck";
pub(crate) const GROUP_CHECK: &str = "kubernetes.authorization.GroupCheck";
pub(crate) const RESOURCE_CHECK: &str = "kubernetes.authorization.ResourceCheck";
pub(crate) const DECISION: &str = "kubernetes.authorization.Decision";
pub(crate) const OPAQUE: [&str; 11] =
    [URL, QUANTITY, SEMVER, FORMAT, IP, CIDR, AUTHORIZER, PATH_CHECK, GROUP_CHECK, RESOURCE_CHECK, DECISION];

impl Ty {
    /// The types that have an order.
    pub const ORDERED: [Ty; 8] = [Ty::Int, Ty::Uint, Ty::Double, Ty::Bool, Ty::Duration, Ty::Timestamp, Ty::String, Ty::Bytes];

    pub fn list(items: Ty) -> Ty {
        Ty::List(Arc::new(items))
    }

    pub fn map(keys: Ty, values: Ty) -> Ty {
        Ty::Map(Arc::new([keys, values]))
    }

    pub fn optional(inner: Ty) -> Ty {
        Ty::Optional(Arc::new(inner))
    }

    pub fn is_unknown(&self) -> bool {
        matches!(self, Ty::Dyn | Ty::Open | Ty::Error)
    }

    pub fn parts(&self) -> &[Ty] {
        match self {
            Ty::List(part) | Ty::Optional(part) | Ty::Type(part) => std::slice::from_ref(part),
            Ty::Map(parts) => &**parts,
            _ => &[],
        }
    }

    /// The same type with other parts.
    pub fn with_parts(&self, replace: &dyn Fn(&Ty) -> Ty) -> Ty {
        match self {
            Ty::List(part) => Ty::list(replace(part)),
            Ty::Optional(part) => Ty::optional(replace(part)),
            Ty::Type(part) => Ty::Type(Arc::new(replace(part))),
            Ty::Map(parts) => Ty::map(replace(&parts[0]), replace(&parts[1])),
            other => other.clone(),
        }
    }

    /// The type that describes the values of both; `None` if they do not go together.
    pub fn join(&self, other: &Ty) -> Option<Ty> {
        match (self, other) {
            (Ty::Open, ty) | (ty, Ty::Open) => Some(ty.clone()),
            (Ty::Dyn, _) | (_, Ty::Dyn) => Some(Ty::Dyn),
            (Ty::Error, _) | (_, Ty::Error) | (Ty::Type(_), Ty::Type(_)) => Some(self.clone()),
            (Ty::Null, ty) | (ty, Ty::Null) => {
                let is_object = matches!(ty, Ty::Opaque(_) | Ty::Object(_) | Ty::Message(_));
                (is_object || matches!(ty, Ty::Null | Ty::Optional(_) | Ty::Duration | Ty::Timestamp)).then(|| ty.clone())
            }
            (Ty::List(a), Ty::List(b)) => a.join(b).map(Ty::list),
            (Ty::Optional(a), Ty::Optional(b)) => a.join(b).map(Ty::optional),
            (Ty::Map(a), Ty::Map(b)) => Some(Ty::map(a[0].join(&b[0])?, a[1].join(&b[1])?)),
            _ => (self == other).then(|| self.clone()),
        }
    }

    /// The name at run time, where types have no parts.
    pub fn name(&self) -> &'static str {
        match self {
            Ty::Dyn | Ty::Open | Ty::Parameter(_) => "dyn",
            Ty::Error => "!error!",
            Ty::Null => "null_type",
            Ty::Bool => "bool",
            Ty::Int => "int",
            Ty::Uint => "uint",
            Ty::Double => "double",
            Ty::String => "string",
            Ty::Bytes => "bytes",
            Ty::Duration => "google.protobuf.Duration",
            Ty::Timestamp => "google.protobuf.Timestamp",
            Ty::Opaque(name) => name,
            Ty::Object(object) => object.fields().map_or("", |fields| fields.type_name),
            Ty::Message(_) => "Object",
            Ty::List(_) => "list",
            Ty::Map(_) => "map",
            Ty::Optional(_) => "optional_type",
            Ty::Type(_) => "type",
        }
    }
}

impl fmt::Display for Ty {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self, self.parts()) {
            (Ty::Null, _) => f.write_str("null"),
            (Ty::Message(name), _) => f.write_str(name),
            (Ty::Duration, _) => f.write_str("duration"),
            (Ty::Timestamp, _) => f.write_str("timestamp"),
            (_, [part]) => write!(f, "{}({part})", self.name()),
            (_, [keys, values]) => write!(f, "map({keys}, {values})"),
            _ => f.write_str(self.name()),
        }
    }
}
