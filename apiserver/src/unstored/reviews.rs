//! Reviews: who a caller is, and what a user may do. The answers come from the code that judges real requests.

use http::Method;
use serde_json::{Value, json};
use trireme_kinds::{registry::Part, status::Status, validation::Findings};
use trireme_schema::json::{Json, time_text};

use crate::{
    ApiServer,
    answer::Answer,
    authorize::{self, Attributes},
    context::RequestContext,
    decode_body, phases,
    request::ApiRequest,
    router::path::ResourcePath,
    verbs::create::check_namespace,
    write::Write,
};

/// The valid review in the body.
fn read(server: &ApiServer, request: &mut ApiRequest) -> Result<Value, Status> {
    let mut review = decode_body::object(request)?;
    check_namespace(&mut review, request.namespace.as_deref())?;
    if let Some(namespace) = request.namespace.as_deref() {
        review.set("metadata.namespace", namespace);
    }
    let (write, findings) = (Write::of(server, request)?, Findings::default());
    write.field_manager(Part::Main).update(None, &mut review);
    request.resource.behaviour.validate(&findings.root(&review), None, &phases::context(&write, Part::Main));
    findings.into_result().map(|_| review).map_err(|errors| Status::invalid(&request.resource, "", &errors))
}

fn answer(mut review: Value, status: Value) -> Answer {
    review.set("status", status);
    Answer::Value { code: 201, value: review }
}

/// `kubectl auth whoami`
pub fn identity(server: &ApiServer, request: &mut ApiRequest) -> Result<Answer, Status> {
    let mut review = read(server, request)?;
    review.set("metadata", json!({ "creationTimestamp": time_text(server.clock.now()) }));
    Ok(answer(review, json!({ "userInfo": request.context.user.to_json() })))
}

/// Whose token this is, if it is valid for one of the audiences.
pub async fn token(server: &ApiServer, request: &mut ApiRequest) -> Result<Answer, Status> {
    let review = read(server, request)?;
    if !review.has("spec.token") {
        return Err(Status::bad_request("token is required for TokenReview in authentication"));
    }
    let wanted: Vec<String> = review.at("spec.audiences").texts().map(str::to_owned).collect();
    let status = match server.authenticate_token(review.at("spec.token").text(), &wanted).await {
        Ok(found) => {
            let own = server.security.api_audiences.iter().filter(|own| wanted.is_empty() || wanted.contains(own));
            let audiences = found.audiences.unwrap_or_else(|| own.cloned().collect());
            json!({ "authenticated": true, "user": found.user.to_json(), "audiences": audiences })
        }
        Err(error) => json!({ "user": {}, "error": error.to_string() }),
    };
    Ok(answer(review, status))
}

/// `kubectl auth can-i --list`
pub fn rules(server: &ApiServer, request: &mut ApiRequest) -> Result<Answer, Status> {
    let mut review = read(server, request)?;
    review.remove_at("spec.namespace").ok_or_else(|| Status::bad_request("no namespace on request"))?;
    review.set("metadata", json!({}));
    Ok(answer(review, authorize::describe_rules(&request.context)))
}

/// `kubectl auth can-i`, and the same question about another user.
pub async fn access(server: &ApiServer, request: &mut ApiRequest) -> Result<Answer, Status> {
    let review = read(server, request)?;
    let spec = &review["spec"];
    let subject = if request.resource.kind == "SelfSubjectAccessReview" {
        request.context.clone()
    } else {
        let groups = spec["groups"].texts().map(str::to_owned).collect();
        RequestContext::of(crate::user::UserInfo { name: spec["user"].text().into(), groups, ..Default::default() })
    };
    let decision = match spec.get("nonResourceAttributes") {
        // The authorizer only tells reads from all other methods.
        Some(asked) if matches!(asked["verb"].text(), "get" | "head") => {
            authorize::path(&subject, &Method::GET, asked["path"].text())
        }
        Some(asked) => authorize::path(&subject, &Method::POST, asked["path"].text()),
        None => authorize_resource(server, &subject, &spec["resourceAttributes"]).await,
    };
    match decision {
        Err(failure) if failure.code != 403 => Err(failure),
        decision => Ok(answer(review, json!({ "allowed": decision.is_ok() }))),
    }
}

async fn authorize_resource(server: &ApiServer, subject: &RequestContext, asked: &Value) -> Result<(), Status> {
    let text = |name: &str| asked[name].as_str().map(str::to_owned);
    let path = ResourcePath {
        group: text("group").unwrap_or_default(),
        plural: text("resource").unwrap_or_default(),
        namespace: text("namespace"),
        name: text("name"),
        subresource: text("subresource"),
        ..ResourcePath::default()
    };
    let attributes = Attributes { verb: asked["verb"].text(), path: &path };
    authorize::resource(subject, &attributes)?;
    server.authorize_agent(subject, &attributes, Some(&field_selector(&asked["fieldSelector"]))).await
}

/// Only requirements of one exact value can make a request allowed, so the others are left out.
fn field_selector(selector: &Value) -> String {
    let escaped = |text: &Value| text.text().replace('\\', r"\\").replace(',', r"\,").replace('=', r"\=");
    let exact = selector["requirements"].items().iter().filter_map(|requirement| match requirement["values"].items() {
        [value] if requirement["operator"] == "In" => Some(format!("{}={}", escaped(&requirement["key"]), escaped(value))),
        _ => None,
    });
    selector["rawSelector"].as_str().map_or_else(|| exact.collect::<Vec<_>>().join(","), str::to_owned)
}
