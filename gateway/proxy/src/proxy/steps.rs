//! Runs the filters of a rule or a backend on a request.

use std::{net::IpAddr, sync::Arc};

use http::{
    HeaderMap, HeaderValue, StatusCode, Uri,
    header::{self, HOST, LOCATION},
    request::Parts,
};
use trireme_gateway_rules::table::{Redirect, covers};
use trireme_primitives::ip_cidr::IpCidr;

use super::{body::Record, refusal::Refusal};
use crate::{
    filters::{
        cors,
        headers::HeaderChanges,
        locations::{self, Matched, Origin},
    },
    routes::{Rule, Step},
    upstream::Pool,
};

/// Certificate authorities ask for it without TLS, before there is a certificate.
const ACME_PATH: &str = "/.well-known/acme-challenge/";

/// What the filters have decided beside the request's head.
#[derive(Default)]
pub struct Effects<'a> {
    pub body_limit: Option<u64>,
    pub mirrors: Vec<&'a Arc<Pool>>,
    cors: Option<HeaderMap>,
    response_changes: Vec<&'a HeaderChanges>,
}

impl Effects<'_> {
    /// Also for the gateway's own answers: a browser shows a script no error without the headers of CORS.
    pub fn change_response(self, headers: &mut HeaderMap) {
        if let Some(granted) = self.cors {
            cors::apply(granted, headers);
        }
        self.response_changes.into_iter().for_each(|changes| changes.apply(headers));
    }
}

pub struct Filtered<'a, 'r> {
    pub rule: &'r Rule,
    pub origin: Origin<'a>,
    pub matched: Matched<'a>,
    pub head: &'a mut Parts,
    pub effects: &'a mut Effects<'r>,
}

impl<'r> Filtered<'_, 'r> {
    pub async fn run(&mut self, steps: &'r [Step], record: &mut Record) -> Result<(), Refusal> {
        // They count wherever they stand, also for a redirect.
        let response_changes =
            steps.iter().filter_map(|step| if let Step::ResponseHeaders(changes) = step { Some(changes) } else { None });
        self.effects.response_changes.extend(response_changes);
        for step in steps {
            if let Step::BasicAuth(auth) = step {
                if !Box::pin(auth.accepts(&self.head.headers)).await {
                    return Err(Refusal::with_header(StatusCode::UNAUTHORIZED, header::WWW_AUTHENTICATE, auth.challenge.clone()));
                }
                // As in ingress-nginx, the backend does not learn the password.
                self.head.headers.remove(header::AUTHORIZATION);
            }
            self.take(step, record)?;
        }
        Ok(())
    }

    fn take(&mut self, step: &'r Step, record: &mut Record) -> Result<(), Refusal> {
        let client = record.client.address.ip();
        match step {
            Step::Refuse(status) => return Err(Refusal::because(*status, "the route is closed; see its events or its status")),
            Step::AllowSources(ranges) if !is_among(client, ranges) => return Err(StatusCode::FORBIDDEN.into()),
            Step::DenySources(ranges) if is_among(client, ranges) => return Err(StatusCode::FORBIDDEN.into()),
            Step::RateLimit { limit, exempt } if !is_among(client, exempt) => {
                // The code of ingress-nginx.
                let refusal = || Refusal::because(StatusCode::SERVICE_UNAVAILABLE, "the client is above its rate limit");
                record.running = Some(self.rule.source.clients.admit(limit, client, record.began).ok_or_else(refusal)?);
            }
            Step::HttpsRedirect(hosts) if self.needs_https(hosts) => {
                let scheme = Some("https".to_owned());
                return Err(self.redirect(&Redirect { scheme, hostname: None, port: None, path: None, code: 308 }));
            }
            Step::Redirect(redirect) => return Err(self.redirect(redirect)),
            Step::Cors(settings) => {
                self.effects.cors = Some(cors::grant(settings, self.head));
                if cors::is_preflight(self.head) {
                    return Err(StatusCode::NO_CONTENT.into());
                }
            }
            Step::BodyLimit(bytes) => self.effects.body_limit = Some(*bytes),
            Step::RequestHeaders(changes) => changes.apply(&mut self.head.headers),
            Step::Rewrite { host, path } => {
                if let Some(host) = host {
                    self.head.headers.insert(HOST, host.clone());
                }
                if path.is_some() {
                    let target = locations::target(path.as_ref(), &self.matched).and_then(|target| Uri::try_from(target).ok());
                    self.head.uri =
                        target.ok_or_else(|| Refusal::because(StatusCode::BAD_REQUEST, "the rewritten path is invalid"))?;
                }
            }
            Step::Mirror { to, share, of, turns } if turns.next_below(*of) < *share => self.effects.mirrors.push(to),
            Step::AllowSources(_)
            | Step::DenySources(_)
            | Step::RateLimit { .. }
            | Step::HttpsRedirect(_)
            | Step::Mirror { .. } => {}
            Step::BasicAuth(_) | Step::ResponseHeaders(_) => {}
        }
        Ok(())
    }

    fn needs_https(&self, hosts: &[String]) -> bool {
        let is_meant = self.origin.scheme == "http" && hosts.iter().any(|host| covers(host, self.origin.hostname));
        is_meant && !self.matched.path.key.starts_with(ACME_PATH)
    }

    fn redirect(&self, redirect: &Redirect) -> Refusal {
        let location =
            locations::location(redirect, &self.origin, &self.matched).and_then(|text| HeaderValue::try_from(text).ok());
        match location.zip(StatusCode::from_u16(redirect.code).ok()) {
            Some((location, status)) => Refusal::with_header(status, LOCATION, location),
            None => Refusal::because(StatusCode::BAD_REQUEST, "the new location is invalid"),
        }
    }
}

fn is_among(address: IpAddr, ranges: &[IpCidr]) -> bool {
    ranges.iter().any(|range| range.contains(address))
}
