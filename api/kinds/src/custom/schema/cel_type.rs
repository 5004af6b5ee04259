//! The type of `self` in the rules of a schema.

use trireme_cel::{Field, ListKind, Type};
use trireme_schema::types::ListSemantics;

use super::model::{IMPLICIT_FIELDS, INTEGER_OR_STRING, Schema};

impl Schema {
    /// `None` for values without a type, and for lists and maps of them. Rules cannot see those.
    pub fn cel_type(&self) -> Option<&Type> {
        self.cel_type.get_or_init(|| self.make_cel_type()).as_ref()
    }

    fn make_cel_type(&self) -> Option<Type> {
        let limits = self.limits();
        Some(match (self.type_name, &self.entries) {
            (INTEGER_OR_STRING, _) => Type::int_or_string(limits.length.max),
            ("boolean", _) => Type::boolean(),
            ("integer", _) => Type::integer(),
            ("number", _) => Type::number(),
            ("string", _) => Type::string(&limits.format, limits.length.max, &limits.enumeration),
            ("array", _) => {
                let kind = match &self.list {
                    ListSemantics::Atomic => ListKind::Atomic,
                    ListSemantics::Set => ListKind::Set,
                    ListSemantics::Map(keys) => ListKind::Map(keys.clone()),
                };
                Type::list(self.items.as_ref()?.cel_type()?.clone(), kind, limits.items.max)
            }
            ("object", Some(entries)) => Type::map(entries.cel_type()?.clone(), limits.properties.max),
            ("object", None) => Type::object(self.cel_fields()),
            _ => return None,
        })
    }

    fn cel_fields(&self) -> Vec<Field> {
        let field = |name: &str, of| {
            let has_default = self.property(name).is_some_and(|property| property.default.is_some());
            Field { name: name.to_owned(), of, required: self.limits().required.contains(name) && !has_default }
        };
        let mut fields: Vec<Field> =
            self.properties.iter().filter_map(|(name, property)| Some(field(name, property.cel_type()?.clone()))).collect();
        // Kubernetes uses the declarations of the implicit fields only if there is one for each.
        let implicit = [".apiVersion", ".kind", ".metadata.name", ".metadata.generateName"];
        if self.is_resource && implicit.iter().any(|path| self.resolve(path).is_err()) {
            let text = || Type::string("", None, &[]);
            let names = ["name", "generateName"].map(|name| Field { name: name.to_owned(), of: text(), required: false });
            fields.retain(|field| !IMPLICIT_FIELDS.contains(&field.name.as_str()));
            fields.extend([field("apiVersion", text()), field("kind", text()), field("metadata", Type::object(names))]);
        }
        fields
    }
}
