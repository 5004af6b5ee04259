//! Decodes the body of a request, and checks its fields.

use serde_json::{Value, json};
use trireme_kinds::{registry::Resource, status::Status};
use trireme_primitives::{field::FieldError, field_paths::PATHS_LIMIT};
use trireme_schema::{
    json::Json,
    managed::MANAGED_FIELDS,
    normalize::normalize,
    parse::{self, DecodeError, Parsed},
    protobuf::{self, ProtobufError},
    types::{self, StructRef, Type},
};

use super::{
    negotiate::MediaType,
    request::{ApiRequest, FieldValidation},
};

/// Parses a body in JSON, YAML or protobuf. `expected` is the apiVersion and kind of a protobuf body that names none.
///
/// # Errors
/// 400 for a malformed one, 415 for another media type.
pub fn parse(request: &ApiRequest, expected: (&str, &str)) -> Result<Parsed, Status> {
    let media = MediaType::parse(request.content_type.as_deref().unwrap_or_default());
    let body = &request.body;
    let parsed = match media.essence.as_str() {
        // A client that names no type sends JSON, or YAML, which holds JSON.
        "" | "application/json" => parse::parse_json(body),
        "application/yaml" | "application/x-yaml" | "text/yaml" => parse::parse_yaml(body),
        protobuf::MEDIA_TYPE => {
            return match protobuf::decode(body, expected) {
                Ok(value) => Ok(Parsed { value, ..Parsed::default() }),
                Err(error @ ProtobufError::Unsupported { .. }) => Err(Status::unsupported_media_type(error.to_string())),
                Err(error) => Err(Status::bad_request(error.to_string())),
            };
        }
        _ => {
            return Err(Status::unsupported_media_type(
                "the body of the request was in an unknown format - accepted media types include: application/json, \
                 application/yaml, application/vnd.kubernetes.protobuf",
            ));
        }
    };
    parsed.map_err(|error| decode_error(&error))
}

/// The response to a body that cannot be decoded.
pub fn decode_error(error: &DecodeError) -> Status {
    match error {
        DecodeError::TooLarge | DecodeError::TooManyNested => Status::too_large(error.to_string()),
        DecodeError::Json(_) | DecodeError::Yaml(_) => Status::bad_request(error.to_string()),
    }
}

/// Checks that an object from several parts is not larger than one from a single body could be.
///
/// # Errors
/// 413
pub fn check_size(object: &Value) -> Result<(), Status> {
    if parse::has_too_many_nested(object) { Err(decode_error(&DecodeError::TooManyNested)) } else { Ok(()) }
}

/// Parses the object of a create or an update. Checks its kind, and handles unknown and duplicate fields as `fieldValidation`
/// says.
///
/// # Errors
/// 400 or 415.
pub fn object(request: &mut ApiRequest) -> Result<Value, Status> {
    let validation = request.field_validation()?;
    let resource = &request.resource;
    let mut parsed = parse(request, (&resource.api_version, &resource.kind))?;
    let mut value = parsed.value.take();
    let unknown = decode(resource, &mut value)?;
    request.context.audit.note_object(&value);
    request.warnings.extend(parsed.documents_warning());
    let mut errors = match validation {
        FieldValidation::Strict => Vec::from_iter(parsed.repeated_keys_error()),
        FieldValidation::Warn | FieldValidation::Ignore => parsed.repeated_keys,
    };
    errors.extend(field_errors(&unknown, &parsed.duplicates));
    warn_or_refuse(errors, validation, &mut request.warnings)
        .map_err(|errors| Status::bad_request(format!("{}: {errors}", cannot_be_handled(resource))))?;
    Ok(value)
}

/// The result of an earlier call of [`object`], without repeating its warnings and its note in the audit log.
///
/// # Errors
/// As [`object`].
pub fn object_again(request: &ApiRequest) -> Result<Value, Status> {
    let resource = &request.resource;
    let mut value = parse(request, (&resource.api_version, &resource.kind))?.value;
    decode(resource, &mut value)?;
    Ok(value)
}

/// Checks the kind and the types of an object, and sets its defaults. Returns the paths of its unknown fields.
///
/// # Errors
/// 400
pub fn decode(resource: &Resource, object: &mut Value) -> Result<Vec<String>, Status> {
    check_kind(object, resource)?;
    keep_owner_reset(&resource.object_type, object);
    resource.behaviour.decode(object).map_err(|why| Status::bad_request(format!("{}: {why}", cannot_be_handled(resource))))
}

/// In a built-in kind, `managedFields: []` clears the managed fields just as `[{}]` does. Decoding would drop the empty list.
pub fn keep_owner_reset(object_type: &Type, object: &mut Value) {
    if matches!(object_type, Type::Struct(StructRef::BuiltIn(_)))
        && object.at(MANAGED_FIELDS).as_array().is_some_and(Vec::is_empty)
    {
        object.push(MANAGED_FIELDS, json!({}));
    }
}

/// Parses and normalizes the body of a subresource that has a kind of its own.
///
/// # Errors
/// 400 or 415.
pub fn document(request: &ApiRequest, api_version: &str, kind: &str) -> Result<Value, Status> {
    let mut value = parse(request, (api_version, kind))?.value;
    normalize(&types::of_kind(api_version, kind).unwrap_or_default(), &mut value)
        .map_err(|why| Status::bad_request(format!("{kind} in version \"v1\" cannot be handled as a {kind}: {why}")))?;
    request.context.audit.note_object(&value);
    value.set("apiVersion", api_version);
    value.set("kind", kind);
    if let Some(namespace) = &request.namespace {
        value.set_default("metadata.namespace", namespace.as_str());
    }
    Ok(value)
}

/// The messages for unknown and duplicate fields: `unknown field "spec.foo"`, `duplicate field "x"`.
pub fn field_errors(unknown: &[String], duplicates: &[String]) -> Vec<String> {
    let unknown = unknown.iter().map(|path| format!("unknown field \"{path}\""));
    let duplicates = duplicates.iter().map(|path| format!("duplicate field \"{path}\""));
    unknown.chain(duplicates).take(PATHS_LIMIT).collect()
}

/// The unknown and duplicate fields of a request with `fieldValidation=Strict`.
#[derive(Debug, thiserror::Error)]
#[error("strict decoding error: {}", .field_errors.join(", "))]
pub struct StrictDecodingError {
    pub field_errors: Vec<String>,
}

/// Adds the messages of [`field_errors`] to the warnings, or returns them as one error, as `fieldValidation` says.
pub fn warn_or_refuse(
    errors: Vec<String>,
    validation: FieldValidation,
    warnings: &mut Vec<String>,
) -> Result<(), StrictDecodingError> {
    match validation {
        _ if errors.is_empty() => Ok(()),
        FieldValidation::Ignore => Ok(()),
        FieldValidation::Warn => {
            warnings.extend(errors);
            Ok(())
        }
        FieldValidation::Strict => Err(StrictDecodingError { field_errors: errors }),
    }
}

/// `Pod in version "v1" cannot be handled as a Pod`.
pub fn cannot_be_handled(resource: &Resource) -> String {
    format!("{} in version \"{}\" cannot be handled as a {}", resource.kind, resource.version, resource.kind)
}

/// Checks that the body is an object of the resource's kind. Sets a missing kind or version.
fn check_kind(value: &mut Value, resource: &Resource) -> Result<(), Status> {
    let Some(object) = value.as_object_mut() else {
        return Err(Status::bad_request(format!(
            "{}: json: cannot unmarshal into Go value of type {}.{}",
            cannot_be_handled(resource),
            resource.version,
            resource.kind
        )));
    };
    let expected = resource.api_version.as_str();
    let version = text_field(object, "apiVersion");
    let kind = text_field(object, "kind");
    if !version.is_empty() && version != expected {
        return Err(Status::bad_request(format!(
            "the API version in the data ({version}) does not match the expected API version ({expected})"
        )));
    }
    if resource.is_custom() && kind.is_empty() {
        let why = format!("the object provided is unrecognized (must be of type {}): Object 'Kind' is missing", resource.kind);
        return Err(Status::bad_request(why));
    }
    if resource.is_custom() && kind != resource.kind {
        let error = FieldError::invalid("kind", kind, format!("must be {}", resource.kind));
        return Err(Status::invalid(resource, value["metadata"]["name"].as_str().unwrap_or_default(), &[error]));
    }
    if !kind.is_empty() && kind != resource.kind {
        return Err(Status::bad_request(format!(
            "{kind} in version \"{}\" cannot be handled as a {}: converting ({}.{kind}) to ({}): unknown conversion",
            resource.version, resource.kind, resource.version, resource.kind
        )));
    }
    object.insert("apiVersion".to_owned(), json!(expected));
    object.insert("kind".to_owned(), json!(resource.kind));
    Ok(())
}

fn text_field(object: &serde_json::Map<String, Value>, field: &str) -> String {
    object.get(field).and_then(Value::as_str).unwrap_or_default().to_owned()
}
