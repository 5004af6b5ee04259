//! The objects of a request in the version that a rule has named.

use std::{borrow::Cow, sync::Arc};

use serde_json::Value;
use trireme_kinds::{registry::Resource, status::Status};
use trireme_schema::{
    json::Json,
    normalize::normalize,
    types::{self, Type},
};

use super::{matching::Subject, request::Request, state::Dynamic};
use crate::{conversion::Converter, http::decode_body, objects::form};

pub struct View<'a> {
    pub resource: Arc<Resource>,
    /// Null in a deletion.
    pub object: Cow<'a, Value>,
    /// Null in a creation.
    pub old: Cow<'a, Value>,
}

/// The type of a request's objects in one version of its resource.
pub fn type_in(request: &Request<'_>, resource: &Resource) -> Type {
    if !request.has_document() {
        return resource.object_type.clone();
    }
    let [group, version, kind] = request.kind_in(resource);
    types::of_kind(format!("{group}/{version}").trim_start_matches('/'), kind).unwrap_or_default()
}

impl View<'_> {
    /// Decodes the result of a patch, and gives it its defaults. Returns the paths of its unknown fields.
    pub fn decode(&self, request: &Request<'_>, patched: &mut Value) -> Result<Vec<String>, Status> {
        decode_body::check_size(patched)?;
        if !patched.is_object() {
            return Err(Status::internal_error("the patched object is not an object"));
        }
        patched.copy_from(&self.object, "kind");
        patched.copy_from(&self.object, "apiVersion");
        let decoded = if request.has_document() {
            normalize(&type_in(request, &self.resource), patched)
        } else {
            self.resource.behaviour.decode(patched)
        };
        decoded.map_err(Status::internal_error)
    }
}

impl Dynamic {
    pub(super) async fn view<'a>(
        &self,
        subject: &Subject<'a>,
        object: &'a Value,
        resource: &Arc<Resource>,
    ) -> Result<View<'a>, Status> {
        let request = subject.request;
        let object = self.convert(request, Cow::Borrowed(object), resource).await?;
        let old = self.convert(request, Cow::Borrowed(subject.old), resource).await?;
        Ok(View { resource: resource.clone(), object, old })
    }

    /// Converts an object of any version of the request's resource.
    pub(super) async fn convert<'a>(
        &self,
        request: &Request<'_>,
        object: Cow<'a, Value>,
        to: &Arc<Resource>,
    ) -> Result<Cow<'a, Value>, Status> {
        if object.is_null() || request.has_document() || object["apiVersion"] == *to.api_version {
            return Ok(object);
        }
        let Some(converter) = Converter::for_resource(&self.conversions, to) else {
            return form::convert(to, object.into_owned(), &to.api_version).map(Cow::Owned);
        };
        Box::pin(converter.convert(&object, &to.api_version)).await.map(Cow::Owned)
    }
}
