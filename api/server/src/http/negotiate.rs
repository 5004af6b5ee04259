//! Content negotiation: JSON, YAML or protobuf, and the full object, a Table, or only metadata.

use trireme_kinds::{registry::Resource, status::Status};
use trireme_schema::protobuf;

use crate::objects::form::{Format, METADATA_KIND};

/// The form of a response's object or list.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Form {
    /// The full object.
    Full,
    /// A `meta.k8s.io` Table of this version.
    Table { version: &'static str },
    /// `PartialObjectMetadata` or its list, of this version of `meta.k8s.io`.
    Metadata { version: &'static str },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Encoding {
    Json,
    /// Indented, for people (`?pretty=true`).
    PrettyJson,
    Yaml,
    Protobuf,
}

impl Form {
    /// The apiVersion and kind of one object in this form.
    pub fn kind(self, resource: &Resource) -> (String, &str) {
        match self {
            Self::Full => (resource.api_version.clone(), &resource.kind),
            Self::Table { version } => (format!("meta.k8s.io/{version}"), "Table"),
            Self::Metadata { version } => (format!("meta.k8s.io/{version}"), METADATA_KIND),
        }
    }

    /// The same for a list.
    pub fn list_kind(self, resource: &Resource) -> (String, &str) {
        let kind = match self {
            Self::Full => &resource.list_kind,
            Self::Table { .. } => "Table",
            Self::Metadata { .. } => "PartialObjectMetadataList",
        };
        (self.kind(resource).0, kind)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Accepted {
    pub form: Form,
    pub encoding: Encoding,
}

impl Accepted {
    pub const JSON: Self = Self { form: Form::Full, encoding: Encoding::Json };

    /// The same with indented JSON.
    pub fn pretty(self) -> Self {
        match self.encoding {
            Encoding::Json => Self { encoding: Encoding::PrettyJson, ..self },
            Encoding::PrettyJson | Encoding::Yaml | Encoding::Protobuf => self,
        }
    }

    /// The format from which the response is made.
    pub fn format(self) -> Format {
        match (self.encoding, self.form) {
            (Encoding::Protobuf, Form::Full) => Format::Protobuf,
            (Encoding::Protobuf, _) => Format::MetadataProtobuf,
            _ => Format::Json,
        }
    }
}

/// One entry of an `Accept` header.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MediaType<'a> {
    /// `application/json`, in lower case.
    pub essence: String,
    parameters: Vec<(&'a str, &'a str)>,
}

impl<'a> MediaType<'a> {
    /// Parses `application/json;as=Table;v=v1;g=meta.k8s.io`.
    pub fn parse(text: &'a str) -> Self {
        let mut parts = text.split(';').map(str::trim);
        let essence = parts.next().unwrap_or_default().to_ascii_lowercase();
        let parameters = parts
            .filter_map(|part| part.split_once('='))
            .map(|(name, value)| (name.trim(), value.trim().trim_matches('"')))
            .collect();
        Self { essence, parameters }
    }

    pub fn parameter(&self, name: &str) -> Option<&'a str> {
        self.parameters.iter().find(|(key, _)| *key == name).map(|(_, value)| *value)
    }
}

/// Chooses the preferred form in the `Accept` header that the server supports. Tables and custom objects have no protobuf form,
/// and a kind that cannot be read has no table.
///
/// # Errors
/// 406 when the server supports none of them.
pub fn negotiate(accept: Option<&str>, resource: &Resource) -> Result<Accepted, Status> {
    let Some(accept) = accept.filter(|accept| !accept.trim().is_empty()) else {
        return Ok(Accepted::JSON);
    };
    let is_possible = |accepted: &Accepted| match (accepted.encoding, accepted.form) {
        (Encoding::Protobuf, Form::Table { .. }) => false,
        (_, Form::Table { .. }) => resource.verbs.contains(&"get"),
        (Encoding::Protobuf, Form::Full) => !resource.is_custom(),
        _ => true,
    };
    let mut offered: Vec<_> = accept.split(',').map(MediaType::parse).collect();
    offered.sort_by(|one, other| quality(other).total_cmp(&quality(one)).then(wildcard_count(one).cmp(&wildcard_count(other))));
    offered.iter().filter_map(supported).find(is_possible).ok_or_else(|| {
        let accepted = "only the following media types are accepted: application/json, application/yaml";
        Status::not_acceptable(if resource.is_custom() {
            accepted.to_owned()
        } else {
            format!("{accepted}, {}", protobuf::MEDIA_TYPE)
        })
    })
}

fn supported(media: &MediaType<'_>) -> Option<Accepted> {
    let encoding = match media.essence.as_str() {
        "application/json" | "*/*" | "application/*" => Encoding::Json,
        "application/yaml" | "application/x-yaml" => Encoding::Yaml,
        protobuf::MEDIA_TYPE => Encoding::Protobuf,
        _ => return None,
    };
    let version = match media.parameter("v") {
        Some("v1") | None => Some("v1"),
        Some("v1beta1") => Some("v1beta1"),
        Some(_) => None,
    };
    let form = match (media.parameter("as"), media.parameter("g")) {
        (None, _) => Form::Full,
        (Some("Table"), Some("meta.k8s.io")) => Form::Table { version: version? },
        (Some("PartialObjectMetadata" | "PartialObjectMetadataList"), Some("meta.k8s.io")) => {
            Form::Metadata { version: version? }
        }
        _ => return None,
    };
    Some(Accepted { form, encoding })
}

fn quality(media: &MediaType<'_>) -> f32 {
    media.parameter("q").map_or(1.0, |quality| quality.parse::<f32>().unwrap_or(0.0))
}

fn wildcard_count(media: &MediaType<'_>) -> usize {
    media.essence.matches('*').count()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn negotiate(accept: Option<&str>) -> Result<Accepted, Status> {
        super::negotiate(accept, trireme_kinds::builtin::default_registry().get("", "v1", "pods").expect("pods"))
    }

    fn form(accept: &str) -> Result<Form, u16> {
        negotiate(Some(accept)).map(|accepted| accepted.form).map_err(|status| status.code)
    }

    #[test]
    fn forms() {
        let kubectl =
            "application/json;as=Table;v=v1;g=meta.k8s.io,application/json;as=Table;v=v1beta1;g=meta.k8s.io,application/json";
        assert_eq!(form(kubectl), Ok(Form::Table { version: "v1" }));
        assert_eq!(form("application/json;as=Table;v=v1beta1;g=meta.k8s.io"), Ok(Form::Table { version: "v1beta1" }));
        assert_eq!(form("application/vnd.kubernetes.protobuf, application/json"), Ok(Form::Full));
        assert_eq!(form("application/json;as=Table;v=v9;g=meta.k8s.io,application/json"), Ok(Form::Full));
        let metadata = "application/vnd.kubernetes.protobuf;as=PartialObjectMetadataList;g=meta.k8s.io;v=v1,application/json;as=PartialObjectMetadataList;g=meta.k8s.io;v=v1,application/json";
        assert_eq!(form(metadata), Ok(Form::Metadata { version: "v1" }));
        assert_eq!(form("*/*"), Ok(Form::Full));
        assert_eq!(form("text/html, */*;q=0.8"), Ok(Form::Full));
        assert_eq!(form("application/vnd.kubernetes.protobuf"), Ok(Form::Full));
        assert_eq!(form("application/vnd.kubernetes.protobuf;as=Table;v=v1;g=meta.k8s.io"), Err(406));
        assert_eq!(negotiate(None), Ok(Accepted::JSON));
        assert_eq!(negotiate(Some("application/yaml")).map(|accepted| accepted.encoding), Ok(Encoding::Yaml));
    }

    #[test]
    fn a_review_has_no_table() {
        let registry = trireme_kinds::builtin::default_registry();
        let reviews = registry.get("authorization.k8s.io", "v1", "selfsubjectaccessreviews").expect("reviews");
        assert_eq!(super::negotiate(Some("application/json;as=Table;v=v1;g=meta.k8s.io"), reviews).unwrap_err().code, 406);
    }
}
