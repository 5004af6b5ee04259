//! Reviews: who a caller is, and whose a token is. The responses come from the code that judges real requests.

use serde_json::{Value, json};
use trireme_kinds::{registry::Part, status::Status, validation::Findings};
use trireme_schema::json::{Json, time_text};

use crate::{
    ApiServer,
    access::authentication::authenticator::TokenError,
    http::{decode_body, request::ApiRequest, response::ApiResponse},
    verbs::create::check_namespace,
    write::{Write, phases},
};

/// The valid review in the body.
pub async fn read(server: &ApiServer, request: &mut ApiRequest) -> Result<Value, Status> {
    let mut review = decode_body::object(request)?;
    check_namespace(&mut review, request.namespace.as_deref())?;
    if let Some(namespace) = request.namespace.as_deref() {
        review.set("metadata.namespace", namespace);
    }
    let write = Write::for_request(&server.writer, request)?;
    write.field_manager(Part::Main).update(None, &mut review);
    write.admit_document(&mut review).await?;
    let findings = Findings::default();
    request.resource.behaviour.validate(&findings.root(&review), None, &phases::context(&write, Part::Main));
    findings.into_result().map(|_| review).map_err(|errors| Status::invalid(&request.resource, "", &errors))
}

pub fn respond(mut review: Value, status: Value) -> ApiResponse {
    review.set("status", status);
    ApiResponse::Value { code: 201, value: review }
}

/// `kubectl auth whoami`
pub async fn identity(server: &ApiServer, request: &mut ApiRequest) -> Result<ApiResponse, Status> {
    let mut review = read(server, request).await?;
    review.set("metadata", json!({ "creationTimestamp": time_text(server.objects.now()) }));
    Ok(respond(review, json!({ "userInfo": request.context.user.to_json() })))
}

/// Whose token this is, if it is valid for one of the audiences.
pub async fn token(server: &ApiServer, request: &mut ApiRequest) -> Result<ApiResponse, Status> {
    let review = read(server, request).await?;
    if !review.has("spec.token") {
        return Err(Status::bad_request("token is required for TokenReview in authentication"));
    }
    let wanted: Vec<String> = review.at("spec.audiences").texts().map(str::to_owned).collect();
    let status = match server.access.authenticate_token(review.at("spec.token").text(), &wanted).await {
        Ok(found) => {
            let own = server.access.config().api_audiences.iter().filter(|own| wanted.is_empty() || wanted.contains(own));
            let audiences = found.audiences.unwrap_or_else(|| own.cloned().collect());
            json!({ "authenticated": true, "user": found.user.to_json(), "audiences": audiences })
        }
        Err(TokenError::Invalid(why)) => json!({ "user": {}, "error": why }),
        Err(busy) => return Err(busy.into()),
    };
    Ok(respond(review, status))
}
