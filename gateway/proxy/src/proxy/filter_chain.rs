//! Runs the filters of a rule or a backend on a request.

use std::net::IpAddr;

use futures::future::BoxFuture;
use http::{
    HeaderName, StatusCode, Uri,
    header::{self, AUTHORIZATION, HOST},
    request::Parts,
};
use tokio::time::Instant;
use trireme_gateway_rules::table::{Redirect, covers};
use trireme_primitives::ip_cidr::IpCidr;

use super::{
    auth_request::{self, RoutedRequest},
    client_check,
    effects::Effects,
    external_auth,
    mirror::Mirror,
    refusal::Refusal,
    upload::Payload,
};
use crate::{
    filters::{cors::Grant, locations, rate_limit::Running},
    routes::{CompiledFilter, Rule, Text, status},
};

/// ACME CAs request this path without TLS, before there is a certificate.
const ACME_PATH: &str = "/.well-known/acme-challenge/";

pub struct FilterChain<'a, 'r> {
    pub rule: &'r Rule,
    pub routed: RoutedRequest<'a>,
    pub head: &'a mut Parts,
    pub payload: &'a mut Payload,
    pub effects: &'a mut Effects<'r>,
    /// Counts the request among the client's running requests, for the rate limit.
    pub running: &'a mut Option<Running>,
}

impl<'r> FilterChain<'_, 'r> {
    pub async fn run(&mut self, filters: &'r [CompiledFilter]) -> Result<(), Refusal> {
        for filter in filters {
            self.effects.note(filter, self.routed.facts, &self.head.headers);
        }
        let has_basic_auth = filters.iter().any(is_basic_auth);
        let password = if has_basic_auth { self.head.headers.get(AUTHORIZATION).cloned() } else { None };
        self.run_in_order(filters).await?;
        // As in ingress-nginx, the backend does not learn the password. An authentication server may have replaced it.
        if has_basic_auth && self.head.headers.get(AUTHORIZATION) == password.as_ref() {
            self.head.headers.remove(AUTHORIZATION);
        }
        Ok(())
    }

    async fn run_in_order(&mut self, filters: &'r [CompiledFilter]) -> Result<(), Refusal> {
        for filter in filters {
            match filter {
                CompiledFilter::BasicAuth(_)
                | CompiledFilter::AuthRequest(_)
                | CompiledFilter::ExternalAuth(_)
                | CompiledFilter::AnyOf(_) => self.authenticate(filter).await?,
                _ => self.run_immediate(filter)?,
            }
        }
        Ok(())
    }

    /// The filters that may have to wait. Their large futures are boxed, so that other requests do not pay for them.
    fn authenticate(&mut self, filter: &'r CompiledFilter) -> BoxFuture<'_, Result<(), Refusal>> {
        Box::pin(async move {
            match filter {
                CompiledFilter::BasicAuth(auth) if !auth.accepts(&self.head.headers).await => {
                    Err(Refusal::with_header(StatusCode::UNAUTHORIZED, header::WWW_AUTHENTICATE, auth.challenge.clone()))
                }
                CompiledFilter::AuthRequest(auth) => {
                    auth_request::check(auth, self.routed, &mut self.head.headers, self.effects).await
                }
                CompiledFilter::ExternalAuth(auth) => {
                    external_auth::check(auth, self.routed, self.head, self.payload, self.effects).await
                }
                CompiledFilter::AnyOf(lists) => self.pass_any(lists).await,
                _ => Ok(()),
            }
        })
    }

    /// As in nginx, a refusal that offers a way in comes before 403, and a failure ends the search.
    async fn pass_any(&mut self, lists: &'r [Box<[CompiledFilter]>]) -> Result<(), Refusal> {
        let mut refusal = Refusal::from(StatusCode::FORBIDDEN);
        for (position, filters) in lists.iter().enumerate() {
            match self.run_in_order(filters).await {
                Ok(()) => {
                    // The client must not speak for the servers that were not asked.
                    for filter in lists[position + 1..].iter().flatten() {
                        if let CompiledFilter::AuthRequest(auth) = filter {
                            auth_request::remove_claims(auth, &mut self.head.headers);
                        }
                    }
                    return Ok(());
                }
                Err(other) if other.status == StatusCode::FORBIDDEN => {}
                Err(other) if other.status.is_server_error() => return Err(other),
                Err(mut other) => {
                    if other.status == refusal.status {
                        other.headers.extend(refusal.headers);
                    }
                    refusal = other;
                }
            }
        }
        Err(refusal)
    }

    /// Runs a filter that never has to wait.
    fn run_immediate(&mut self, filter: &'r CompiledFilter) -> Result<(), Refusal> {
        let facts = self.routed.facts;
        let client = facts.forwarded.address;
        match filter {
            CompiledFilter::Refuse(code) => {
                return Err(Refusal::because(*code, "the route is closed; see its events or its status"));
            }
            CompiledFilter::AllowSources(_) | CompiledFilter::DenySources(_) if !filter.admits_connection(client) => {
                return Err(StatusCode::FORBIDDEN.into());
            }
            CompiledFilter::DenyHeader(name, texts) if texts.iter().any(|text| self.has_header(name, text)) => {
                return Err(Refusal::because(StatusCode::FORBIDDEN, format!("the class blocks this {name}")));
            }
            CompiledFilter::RateLimit { limit, exempt } if !is_among(client, exempt) => {
                let admitted = self.rule.source.clients.admit(limit, client, Instant::now());
                *self.running = Some(admitted.map_err(|code| {
                    // The code of ingress-nginx.
                    let code = code.map_or(StatusCode::SERVICE_UNAVAILABLE, status);
                    Refusal::because(code, "the client is above its rate limit")
                })?);
            }
            CompiledFilter::ClientCertificate { check, subject, error_page } => {
                let server_name = self.routed.client.server_name.as_deref();
                client_check::check(check, subject.as_ref(), error_page.as_ref(), server_name, facts, &mut self.head.headers)?;
            }
            CompiledFilter::HttpsRedirect(hosts) if self.needs_https(hosts) => {
                let code = self.rule.handling.settings.https_redirect_code.unwrap_or(308);
                let redirect = Redirect { scheme: Some("https".to_owned()), hostname: None, port: None, path: None, code };
                return Err(Refusal::redirect(status(code), locations::location(&redirect, None, facts)));
            }
            CompiledFilter::Redirect { redirect, path } => {
                return Err(Refusal::redirect(status(redirect.code), locations::location(redirect, path.as_ref(), facts)));
            }
            CompiledFilter::RedirectTo { url, status: code, keeps_query } => {
                return Err(Refusal::redirect(*code, Some(locations::redirect_url(url, *keeps_query, facts))));
            }
            CompiledFilter::Cors(settings) => {
                if self.effects.cors.insert(Box::new(Grant::new(settings, self.head))).is_preflight {
                    return Err(StatusCode::NO_CONTENT.into());
                }
            }
            _ => self.change_request(filter)?,
        }
        Ok(())
    }

    fn change_request(&mut self, filter: &'r CompiledFilter) -> Result<(), Refusal> {
        let facts = self.routed.facts;
        match filter {
            CompiledFilter::BodyLimit(bytes) => self.effects.body_limit = Some(*bytes),
            CompiledFilter::RequestHeaders(changes) => changes.apply(&mut self.head.headers),
            CompiledFilter::SetRequestHeaders(headers) => headers.fill(facts).apply(&mut self.head.headers),
            CompiledFilter::Rewrite { host, path } => {
                if let Some(host) = host {
                    self.head.headers.insert(HOST, host.clone());
                }
                if path.is_some() {
                    let target = locations::target(path.as_ref(), facts).and_then(|target| Uri::try_from(target).ok());
                    self.head.uri =
                        target.ok_or_else(|| Refusal::because(StatusCode::BAD_REQUEST, "the rewritten path is invalid"))?;
                }
            }
            CompiledFilter::Mirror { to, share, of, sequence } if sequence.next_below(*of) < *share => {
                self.effects.mirrors.push(Mirror { pool: to.clone(), uri: None, host: None, has_body: true });
            }
            CompiledFilter::MirrorTo { to, has_body } => {
                let uri = if to.target.is_empty() { facts.path_and_query().parse().ok() } else { auth_request::uri(to, facts) };
                if let (Some(pool), Some(uri)) = (&to.pool, uri) {
                    self.effects.mirrors.push(Mirror {
                        pool: pool.clone(),
                        uri: Some(uri),
                        host: to.host.clone(),
                        has_body: *has_body,
                    });
                }
            }
            _ => {}
        }
        Ok(())
    }

    fn has_header(&self, name: &HeaderName, text: &Text) -> bool {
        self.head.headers.get_all(name).iter().any(|value| text.matches(value.as_bytes()))
    }

    fn needs_https(&self, hosts: &[String]) -> bool {
        let facts = self.routed.facts;
        let is_meant = !facts.forwarded.is_secure && hosts.iter().any(|host| covers(host, facts.hostname));
        is_meant && !facts.path.key.starts_with(ACME_PATH)
    }
}

fn is_basic_auth(filter: &CompiledFilter) -> bool {
    match filter {
        CompiledFilter::AnyOf(lists) => lists.iter().flatten().any(is_basic_auth),
        other => matches!(other, CompiledFilter::BasicAuth(_)),
    }
}

fn is_among(address: IpAddr, ranges: &[IpCidr]) -> bool {
    ranges.iter().any(|range| range.contains(address))
}
