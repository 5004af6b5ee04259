//! What a server with a console adds to its responses for browsers.
//!
//! Pods, Services and aggregated APIs can serve pages through this server, and those would share the console's origin, and so its
//! login. A sandbox gives them an origin of their own. And when the master of a console dies, the page may call the other ones.

use http::{HeaderMap, HeaderValue, Method, Request, Response, StatusCode, header};

use crate::{
    Console,
    caller::context::{ANONYMOUS, RequestContext},
    http::{
        body::{self, RequestBody, ResponseBody},
        router::console::ConsoleRoute,
    },
};

const SANDBOX: &str = "sandbox allow-scripts allow-forms allow-modals allow-popups allow-downloads";

#[derive(Default)]
pub struct Browser {
    needs_sandbox: bool,
    /// The master that served the calling page.
    master: Option<HeaderValue>,
}

impl Browser {
    pub fn from_request(console: &dyn Console, connection: &RequestContext, request: &Request<RequestBody>) -> Self {
        let headers = request.headers();
        let is_mozilla = headers.get(header::USER_AGENT).is_some_and(|agent| agent.as_bytes().starts_with(b"Mozilla/"));
        if !is_mozilla && !headers.contains_key("sec-fetch-dest") {
            return Self::default();
        }
        // Behind `kubectl proxy` every page has the user's permissions anyway, and dashboards need their origin.
        let has_credentials = connection.user.name != ANONYMOUS || headers.contains_key(header::AUTHORIZATION);
        let is_behind_proxy = has_credentials && headers.contains_key("x-forwarded-for");
        Self {
            needs_sandbox: !is_behind_proxy && ConsoleRoute::from_path(request.uri().path()).is_none(),
            master: headers.get(header::ORIGIN).filter(|origin| origin.to_str().is_ok_and(|it| console.is_master(it))).cloned(),
        }
    }

    /// The response if the page of another master only asks what it may send. It may not use the browser's certificates.
    pub fn preflight(&self, request: &Request<RequestBody>) -> Option<Response<ResponseBody>> {
        if self.master.is_none() || request.method() != Method::OPTIONS {
            return None;
        }
        let mut response = Response::new(body::empty());
        *response.status_mut() = StatusCode::NO_CONTENT;
        let headers = response.headers_mut();
        headers.insert(header::ACCESS_CONTROL_ALLOW_METHODS, HeaderValue::from_static("GET, POST, PUT, PATCH, DELETE"));
        headers.insert(header::ACCESS_CONTROL_ALLOW_HEADERS, HeaderValue::from_static("Authorization, *"));
        headers.insert(header::ACCESS_CONTROL_MAX_AGE, HeaderValue::from_static("600"));
        self.add_headers(headers);
        Some(response)
    }

    pub fn add_headers(&self, headers: &mut HeaderMap) {
        if self.needs_sandbox {
            // Beside the page's own policy: both apply.
            headers.append(header::CONTENT_SECURITY_POLICY, HeaderValue::from_static(SANDBOX));
            headers.remove("service-worker-allowed");
        }
        if let Some(master) = &self.master {
            headers.insert(header::ACCESS_CONTROL_ALLOW_ORIGIN, master.clone());
            headers.insert(header::ACCESS_CONTROL_EXPOSE_HEADERS, HeaderValue::from_static("*"));
            headers.append(header::VARY, HeaderValue::from_static("Origin"));
        }
    }
}
