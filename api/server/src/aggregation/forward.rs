//! Passes a client's request on to the server of an APIService.

use std::time::Duration;

use http::{HeaderValue, Request, Response, header, request::Parts};
use tokio::time::{Instant, sleep_until, timeout_at};
use trireme_kinds::status::{Reason, Status};

use super::{identity, remotes::Remote, state::Aggregation};
use crate::{
    caller::context::RequestContext,
    fairness::{Seat, give_up_seat_if_slow},
    http::{
        body::{
            RequestBody, ResponseBody, {self},
        },
        headers::remove_connection_headers,
        stream_request::take_upgrade,
        time_limit::timed_out,
        upgrade,
    },
    outbound::proxy::forward::{headers_for_next_server, unreachable},
};

pub struct Forwarded {
    pub context: RequestContext,
    pub parts: Parts,
    pub body: RequestBody,
    pub seat: Seat,
    /// For the whole response, or only for the start of a long-running one.
    pub time_limit: Duration,
    pub is_long_running: bool,
}

impl Aggregation {
    /// # Errors
    /// 503 when the server is not available, 504 when it is too slow, 502 for a redirect, 429 when too many wait for it.
    pub async fn forward(&self, remote: &Remote, request: Forwarded) -> Result<Response<ResponseBody>, Status> {
        let Forwarded { context, mut parts, body, mut seat, time_limit, is_long_running } = request;
        let link = &remote.link;
        if !remote.is_marked_available && !remote.responds_to_probes() {
            let why = remote.findings.availability.clone().and_then(Result::err).map_or("not probed yet", |why| why.reason);
            let name = link.name();
            return Err(Status::unavailable(format!(
                "the server is currently unable to handle the request: the APIService {name} is not available ({why})"
            )));
        }
        let deadline = Instant::now() + time_limit;
        let wants_upgrade = parts.headers.contains_key(header::UPGRADE);
        let permit = if is_long_running || wants_upgrade { Some(self.limits.open_stream(&context.user.name)?) } else { None };
        let client = permit.as_ref().and_then(|permit| take_upgrade(&mut parts, permit));

        let mut forwarded = Request::new(timeout_at(deadline, body::read(body, &mut seat)).await.map_err(|_| timed_out())??);
        *forwarded.method_mut() = parts.method.clone();
        *forwarded.uri_mut() = parts.uri.path_and_query().cloned().ok_or_else(Status::unknown_path)?.into();
        *forwarded.headers_mut() = headers_for_next_server(&parts);
        identity::set(forwarded.headers_mut(), &context.user)?;
        if client.is_some()
            && let Some(protocol) = parts.headers.get(header::UPGRADE)
        {
            forwarded.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("Upgrade"));
            forwarded.headers_mut().insert(header::UPGRADE, protocol.clone());
        }

        let waiting = link.client.admit(forwarded.body().len());
        let _waiting =
            waiting.ok_or_else(|| Status::too_many_requests(format!("too many requests are waiting for {}", link.name()), 1))?;
        let sending = seat.hold_during(give_up_seat_if_slow(self.send(link, forwarded)));
        let mut response = timeout_at(deadline, sending).await.map_err(|_| timed_out())?.map_err(unreachable)?;
        if response.status().is_redirection() && response.headers().contains_key(header::LOCATION) {
            // Clients would follow it with their credentials (CVE-2022-3172).
            let message = "the backend attempted to redirect this request, which is not permitted";
            return Err(Status::new(502, Reason::InternalError, message));
        }
        if let Some(client) = client {
            return upgrade::join(client, response, &self.shutdown);
        }
        remove_connection_headers(response.headers_mut());
        Ok(response.map(body::received).map(|body| match permit {
            Some(permit) => body::keeping(body::until(body, self.shutdown.clone().cancelled_owned()), permit),
            None => body::until(body, sleep_until(deadline)),
        }))
    }
}
