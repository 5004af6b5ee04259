//! Who may use the agent's API. As with the kubelet, a client has a certificate or a bearer token, and needs a role for a
//! subresource of the Node. API servers and administrators get in without a review, even when no master responds.

use std::sync::Arc;

use axum::{
    Extension,
    extract::{Request, State},
    middleware::Next,
    response::{IntoResponse, Response},
};
use http::{HeaderMap, Method, StatusCode, header::AUTHORIZATION, request::Parts};
use k8s_openapi::api::authentication::v1::UserInfo;
use trireme_primitives::clock::Clock;
use trireme_transport::identity::{Identity, MASTERS, NODE_CLIENTS, NODES};

use super::reviews::{ReviewError, Reviews};
use crate::context::AgentContext;

/// A longer token is refused without a review.
const TOKEN_LIMIT_BYTES: usize = 64 * 1024;

pub(super) struct Access {
    reviews: Reviews,
    clock: Arc<dyn Clock>,
}

#[derive(Debug, thiserror::Error)]
enum Refusal {
    #[error("Unauthorized")]
    Unauthenticated,
    #[error("Forbidden (user={user}, verb={verb}, resource=nodes, subresource(s)=[{subresources}])")]
    Forbidden { user: String, verb: &'static str, subresources: String },
    #[error("Authorization error")]
    Review(#[from] ReviewError),
}

pub(super) async fn authorize(
    State(access): State<Arc<Access>>,
    Extension(certificate): Extension<Option<Identity>>,
    request: Request,
    next: Next,
) -> Response {
    let (parts, body) = request.into_parts();
    let Err(refusal) = access.check(certificate, &parts).await else { return next.run(Request::from_parts(parts, body)).await };
    let code = match &refusal {
        Refusal::Unauthenticated => StatusCode::UNAUTHORIZED,
        Refusal::Forbidden { .. } => StatusCode::FORBIDDEN,
        Refusal::Review(error) => {
            tracing::debug!(%error, "failed to review a client of the agent's API");
            StatusCode::INTERNAL_SERVER_ERROR
        }
    };
    (code, refusal.to_string()).into_response()
}

impl Access {
    pub fn new(agent: &AgentContext) -> Self {
        Self { reviews: Reviews::new(agent.client.clone(), agent.config.name.clone()), clock: agent.clock.clone() }
    }

    async fn check(&self, certificate: Option<Identity>, request: &Parts) -> Result<(), Refusal> {
        let now = self.clock.now();
        let user = match certificate.filter(|owner| !owner.user.is_empty() && now <= owner.expires_at) {
            Some(owner) if owner.is_in(MASTERS) || owner.is_in(NODE_CLIENTS) => return Ok(()),
            // Nodes ask each other this while no master could review them.
            Some(owner) if owner.is_in(NODES) && request.uri.path().starts_with("/fencing/") => return Ok(()),
            Some(Identity { user, mut groups, .. }) => {
                groups.push("system:authenticated".to_owned());
                UserInfo { username: Some(user), groups: Some(groups), ..UserInfo::default() }
            }
            None => {
                let token = bearer_token(&request.headers).ok_or(Refusal::Unauthenticated)?;
                self.reviews.owner_of(token, now).await?.ok_or(Refusal::Unauthenticated)?
            }
        };
        // One of them is enough (KEP-2862).
        let subresources: &[&str] = match request.uri.path().split('/').nth(1) {
            Some("healthz") => &["healthz", "proxy"],
            Some("pods" | "runningpods") => &["pods", "proxy"],
            Some("metrics") => &["metrics"],
            Some("stats") => &["stats"],
            Some("logs") => &["log"],
            _ => &["proxy"],
        };
        let verb = verb(&request.method);
        for subresource in subresources {
            if self.reviews.allows(&user, verb, subresource, now).await? {
                return Ok(());
            }
        }
        Err(Refusal::Forbidden { user: user.username.unwrap_or_default(), verb, subresources: subresources.join(" ") })
    }
}

fn bearer_token(headers: &HeaderMap) -> Option<&str> {
    let (scheme, token) = headers.get(AUTHORIZATION)?.to_str().ok()?.trim().split_once(' ')?;
    (scheme.eq_ignore_ascii_case("bearer") && token.len() <= TOKEN_LIMIT_BYTES).then_some(token)
}

/// Other methods have the empty verb, which only a role with all verbs allows.
fn verb(method: &Method) -> &'static str {
    match *method {
        Method::GET => "get",
        Method::POST => "create",
        Method::PUT => "update",
        Method::PATCH => "patch",
        Method::DELETE => "delete",
        _ => "",
    }
}
