//! The requests of the console: its page, its logins and its reports.

use http::{HeaderValue, Method, Request, Response, header};
use serde::Deserialize;
use serde_json::json;
use trireme_kinds::status::Status;

use super::call::Call;
use crate::{
    ApiServer, Console,
    access::{
        authentication::{
            bearer,
            logins::{Proof, Revocation},
        },
        authorization::Attributes,
    },
    caller::context::{ANONYMOUS, CertificateEnd, RequestContext},
    http::{
        body::{self, RequestBody, ResponseBody},
        respond,
        router::{console::ConsoleRoute, path::not_allowed},
    },
    query::Query,
};

/// The page asks for some reports every second, and often over a slow link, so they are compressed earlier than API responses.
const REPORT_GZIP_MINIMUM: respond::GzipMinimumBytes = respond::GzipMinimumBytes(8 * 1024);

#[derive(Deserialize)]
struct Login {
    code: String,
}

/// How the caller proves who it is, if it is a request that needs to know. Ask before authentication removes the token.
pub fn proof(connection: &RequestContext, request: &Request<RequestBody>) -> Option<Proof> {
    ConsoleRoute::from_path(request.uri().path()).filter(|route| matches!(route, ConsoleRoute::Links | ConsoleRoute::Logout))?;
    if request.headers().contains_key("impersonate-user") {
        None
    } else if connection.user.name == ANONYMOUS {
        bearer::take_token(&mut request.headers().clone()).ok().flatten().map(Proof::Token)
    } else {
        request.extensions().get().map(|CertificateEnd(end)| Proof::Certificate { expires_at: *end })
    }
}

pub async fn respond(
    server: &ApiServer,
    console: &dyn Console,
    call: &Call,
    route: ConsoleRoute<'_>,
    proof: Option<Proof>,
    body: RequestBody,
) -> Result<Response<ResponseBody>, Status> {
    let mut seat = call.wait_for_seat().await?;
    let user = &call.context.user;
    let proof = proof.ok_or_else(|| Status::bad_request("links and sessions are for the caller itself; do not impersonate"));
    let document = match (route, &call.parts.method) {
        (ConsoleRoute::Page(path), &Method::GET | &Method::HEAD) => {
            let accepts_gzip = respond::accepts_gzip(call.parts.headers.get(header::ACCEPT_ENCODING));
            return Ok(console.page(&server.console_view(), path, accepts_gzip)?.map(body::full));
        }
        (ConsoleRoute::Report(name), &Method::GET) => {
            let mut response = respond::bytes(console.report(&server.console_view(), user, name).await?, "application/json");
            response.extensions_mut().insert(REPORT_GZIP_MINIMUM);
            return Ok(not_cached(response));
        }
        (ConsoleRoute::Links, &Method::POST) => json!({ "code": server.access.create_link(user, proof?).await? }),
        (ConsoleRoute::Login, &Method::POST) => {
            let login: Login = serde_json::from_slice(&body::read(body, &mut seat).await?)
                .map_err(|_| Status::bad_request("the body must be JSON with the link's `code`"))?;
            json!({ "token": server.access.use_link(&login.code).await? })
        }
        (ConsoleRoute::Logout, &Method::POST) => {
            if let Proof::Token(token) = proof? {
                server.access.end_session(&token).await?;
            }
            json!({})
        }
        (ConsoleRoute::Sessions, &Method::GET) => {
            require_permission(server, call, "get").await?;
            json!({ "items": server.access.list_sessions().await? })
        }
        (ConsoleRoute::Sessions, &Method::DELETE) => {
            require_permission(server, call, "delete").await?;
            json!({ "ended": server.access.revoke_logins(revocation(&call.query)?).await? })
        }
        _ => return Err(not_allowed()),
    };
    // Not as `respond::bytes`, which the audit log would record with its secret.
    let mut response = Response::new(body::full(document.to_string()));
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static("application/json"));
    Ok(not_cached(response))
}

/// Roles grant it with `nonResourceURLs`.
async fn require_permission(server: &ApiServer, call: &Call, verb: &str) -> Result<(), Status> {
    server
        .access
        .require(&call.context.user, &Attributes { verb, url: Some(call.parts.uri.path()), ..Attributes::default() })
        .await
}

fn revocation(query: &Query) -> Result<Revocation<'_>, Status> {
    match (query.non_empty("id"), query.non_empty("user"), query.flag("all")) {
        (Some(id), None, false) => Ok(Revocation::Session { id }),
        (None, Some(name), false) => Ok(Revocation::User { name }),
        (None, None, true) => Ok(Revocation::All),
        _ => Err(Status::bad_request("exactly one of the parameters `id`, `user` and `all` is required")),
    }
}

fn not_cached(mut response: Response<ResponseBody>) -> Response<ResponseBody> {
    response.headers_mut().insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
    response
}
