//! The forms in which one object is sent.

use std::sync::LazyLock;

use bytes::Bytes;
use serde_json::Value;
use trireme_kinds::{registry::Resource, status::Status};
use trireme_schema::{
    json::Json,
    protobuf, raw,
    types::{self, Type},
};

pub const METADATA_KIND: &str = "PartialObjectMetadata";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    Json,
    /// The object's message, without an envelope.
    Protobuf,
    /// The message of a `PartialObjectMetadata`.
    MetadataProtobuf,
}

/// Encodes an object of any version of a resource in the resource's own version.
pub fn encode(resource: &Resource, json: &[u8], format: Format) -> Result<Bytes, Status> {
    static METADATA: LazyLock<Type> = LazyLock::new(|| types::of_kind("v1", METADATA_KIND).unwrap_or_default());
    let object = || match parse(json)? {
        object if object["apiVersion"] == *resource.api_version => Ok(object),
        object => convert(resource, object, &resource.api_version),
    };
    let encoded = match format {
        Format::Json => to_json(&object()?),
        Format::Protobuf => protobuf::message(&resource.object_type, &object()?),
        Format::MetadataProtobuf => protobuf::message(&METADATA, &parse(&partial_metadata(json, "v1"))?),
    };
    // The result may be kept for long, so it must not have spare capacity.
    Ok(encoded.into_boxed_slice().into())
}

pub fn convert(resource: &Resource, object: Value, api_version: &str) -> Result<Value, Status> {
    resource.behaviour.convert(object, api_version).map_err(|why| Status::internal(format!("Internal error occurred: {why}")))
}

/// Parses JSON that the server has stored.
pub fn parse(json: &[u8]) -> Result<Value, Status> {
    serde_json::from_slice(json).map_err(|error| Status::internal(format!("the stored object cannot be decoded: {error}")))
}

pub fn to_json(value: &Value) -> Vec<u8> {
    // A `Value` always has a JSON form.
    serde_json::to_vec(value).unwrap_or_default()
}

/// The JSON of a `PartialObjectMetadata` of this version of `meta.k8s.io`.
pub fn partial_metadata(json: &[u8], version: &str) -> Vec<u8> {
    let head = format!("{{\"kind\":\"{METADATA_KIND}\",\"apiVersion\":\"meta.k8s.io/{version}\",\"metadata\":");
    [head.as_bytes(), raw::member(json, "metadata").unwrap_or(b"{}"), b"}"].concat()
}

/// The version in the store, unless it is the resource's own.
pub fn other_stored_version(resource: &Resource) -> Option<&str> {
    resource.storage.as_ref().map(|storage| &*storage.api_version).filter(|stored| *stored != resource.api_version)
}

/// Like [`other_stored_version`], but `None` if a webhook does the conversion.
pub fn locally_converted_version(resource: &Resource) -> Option<&str> {
    let version = other_stored_version(resource)?;
    if resource.behaviour.conversion_webhook().is_some() { None } else { Some(version) }
}

/// Encodes an object for the store.
pub fn to_stored(resource: &Resource, mut object: Value) -> Result<Bytes, Status> {
    if let Some(api_version) = locally_converted_version(resource) {
        object = convert(resource, object, api_version)?;
    }
    object.remove_at("metadata.resourceVersion");
    Ok(to_json(&object).into())
}
