//! The paths of the keys that sign tokens: OpenID discovery for verifiers (KEP-1393), and a list and revocation for
//! administrators.

use std::collections::BTreeSet;

use http::{HeaderValue, Method, Response, header};
use serde_json::{Value, json};
use trireme_kinds::status::Status;
use trireme_schema::json::Json;

use crate::{
    access::Access,
    http::{body::ResponseBody, respond, router::path::KeyRoute},
    objects::form,
};

const JSON: &str = "application/json";

pub async fn respond(access: &Access, route: &KeyRoute, method: &Method) -> Result<Response<ResponseBody>, Status> {
    access.objects.catch_up().await?;
    let (document, content_type) = match (route, method) {
        (KeyRoute::Configuration, &Method::GET | &Method::HEAD) => (configuration(access, &trusted_keys(access).await?), JSON),
        (KeyRoute::KeySet, &Method::GET | &Method::HEAD) => {
            (json!({ "keys": trusted_keys(access).await? }), "application/jwk-set+json")
        }
        (KeyRoute::Records, &Method::GET) => (access.key_records().await?.into_iter().map(|record| record.value).collect(), JSON),
        (KeyRoute::Record(id), &Method::DELETE) => (access.revoke_key(id).await?.value, JSON),
        _ => return Err(Status::method_not_allowed("the server does not allow this method on the requested resource")),
    };
    let mut response = respond::bytes(form::to_json(&document).into(), content_type);
    // A master uses a new key at once, so verifiers must ask again when they see an unknown one.
    response.headers_mut().insert(header::CACHE_CONTROL, HeaderValue::from_static("no-cache"));
    Ok(response)
}

/// With this master's own key, even if it has signed nothing yet.
async fn trusted_keys(access: &Access) -> Result<Vec<Value>, Status> {
    let now = access.objects.now();
    if let Err(status) = access.publish_signing_key(now).await {
        tracing::debug!(%status, "failed to publish this master's signing key");
    }
    let records = access.key_records().await?;
    Ok(records.iter().filter(|record| record.is_trusted(now)).map(|record| record.value["jwk"].clone()).collect())
}

fn configuration(access: &Access, keys: &[Value]) -> Value {
    let config = &access.config.service_accounts;
    json!({
        "issuer": config.issuer,
        "jwks_uri": config.jwks_uri.clone().unwrap_or_else(|| format!("{}/openid/v1/jwks", config.issuer.trim_end_matches('/'))),
        "response_types_supported": ["id_token"],
        "subject_types_supported": ["public"],
        "id_token_signing_alg_values_supported": keys.iter().map(|key| key["alg"].text()).collect::<BTreeSet<_>>(),
    })
}
