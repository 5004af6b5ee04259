//! Conversions for managed fields. Their code cannot wait for a webhook, but it is pure. So it runs until it needs a conversion
//! that is not known yet, and runs again when the webhook has responded.

use std::{cell::OnceCell, collections::HashMap};

use bytes::Bytes;
use serde_json::Value;
use trireme_kinds::{registry::Resource, status::Status};
use trireme_schema::{json::Json, managed::OtherVersions, types::Type};

use super::converter::Converter;
use crate::objects::form;

/// A write needs up to four conversions for each other version in which a manager owns fields.
const CONVERSIONS_LIMIT: usize = 32;

/// An object, and the version that is wanted.
type Question = (Bytes, String);

struct KnownConversions<'a> {
    resource: &'a Resource,
    responses: HashMap<Question, Vec<u8>>,
    /// Only the first one counts, because later ones can depend on its response.
    unanswered: OnceCell<Question>,
}

impl OtherVersions for KnownConversions<'_> {
    fn object_type(&self, api_version: &str) -> Option<&Type> {
        self.resource.behaviour.object_type(api_version)
    }

    fn translate(&self, object: &Value, from: &str, to: &str) -> Value {
        // Kubernetes does not send the empty object from before a creation either.
        if object.entries().all(|(name, _)| name == "apiVersion" || name == "kind") {
            return self.resource.behaviour.translate(object, from, to);
        }
        let mut object = object.clone();
        object.set("apiVersion", from);
        object.set("kind", self.resource.kind.as_str());
        let question = (form::to_json(&object).into(), to.to_owned());
        if let Some(response) = self.responses.get(&question) {
            return form::parse(response).unwrap_or_default();
        }
        self.unanswered.get_or_init(|| question);
        object
    }
}

impl Converter<'_> {
    /// The result of `work` with the webhook's conversions. It is called several times.
    pub async fn with_other_versions<T>(self, work: impl Fn(&dyn OtherVersions) -> T) -> Result<T, Status> {
        let mut known = KnownConversions { resource: self.resource, responses: HashMap::new(), unanswered: OnceCell::new() };
        for _ in 0..CONVERSIONS_LIMIT {
            let (object, api_version) = match (work(&known), known.unanswered.take()) {
                (result, None) => return Ok(result),
                (_, Some(question)) => question,
            };
            let mut converted = self.review(vec![object.clone()], &api_version, |converted| form::to_json(&converted)).await?;
            known.responses.insert((object, api_version), converted.pop().unwrap_or_default());
        }
        Err(Status::internal("the managers of the object's fields use too many different versions"))
    }
}
