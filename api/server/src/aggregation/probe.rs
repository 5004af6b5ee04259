//! Finds out whether the server of each APIService responds, and fetches its descriptions of itself.

use std::{collections::HashMap, sync::Arc, time::Duration};

use bytes::Bytes;
use http::{HeaderValue, Method, StatusCode, header};
use http_body_util::{BodyExt, Limited};
use tokio::time::{Instant, sleep};
use tokio_util::task::AbortOnDropHandle;
use trireme_kinds::names::BuiltIn;
use trireme_schema::json::Json;
use trireme_transport::identity::MASTERS;

use super::{
    descriptions, identity,
    remotes::{Findings, Link, Unavailable},
    state::Aggregation,
};
use crate::{
    caller::user::UserInfo,
    http::body::BoxError,
    limits::caller_class::CallerClass,
    outbound::{
        service_endpoint::port_name,
        webhook::{call::within, exchange},
    },
};

/// For the Service and its endpoints, which are in the caches, and for a server that has failed.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
const PROBE_INTERVAL: Duration = Duration::from_secs(10);
const OPENAPI_INTERVAL: Duration = Duration::from_secs(60);
const PROBE_TIMEOUT: Duration = Duration::from_secs(5);
/// Each attempt picks a pod by chance, and one that fails does not make the API unavailable.
const ATTEMPTS: usize = 3;
const DOCUMENT_LIMIT_BYTES: usize = 16 * 1024 * 1024;

struct Probe<'a> {
    aggregation: &'a Aggregation,
    link: &'a Arc<Link>,
    findings: Findings,
    next_probe: Instant,
    next_openapi: Instant,
    openapi_tag: Option<HeaderValue>,
}

impl Aggregation {
    /// Never returns.
    pub async fn probe_all(self: Arc<Self>) {
        let mut changes = self.services.subscribe();
        let mut running = HashMap::<String, (Arc<Link>, AbortOnDropHandle<()>)>::new();
        loop {
            let remotes = changes.borrow_and_update().clone();
            running.retain(|name, (link, _)| remotes.named(name).is_some_and(|remote| Arc::ptr_eq(&remote.link, link)));
            for link in remotes.iter().map(|remote| &remote.link) {
                let start = || (link.clone(), AbortOnDropHandle::new(tokio::spawn(self.clone().probe(link.clone()))));
                running.entry(link.name()).or_insert_with(start);
            }
            // `self` owns the sender.
            let _ = changes.changed().await;
        }
    }

    async fn probe(self: Arc<Self>, link: Arc<Link>) {
        let now = Instant::now();
        let findings = Findings::default();
        let mut probe =
            Probe { aggregation: &self, link: &link, findings, next_probe: now, next_openapi: now, openapi_tag: None };
        loop {
            probe.findings.availability = Some(probe.check().await);
            self.services.note(&link, &probe.findings);
            if probe.findings.availability == Some(Ok(())) && probe.next_openapi <= Instant::now() {
                probe.fetch_openapi().await;
                self.services.note(&link, &probe.findings);
            }
            sleep(CHECK_INTERVAL).await;
        }
    }

    /// With Kubernetes' reasons and messages.
    fn check_service(&self, link: &Link) -> Result<(), Unavailable> {
        let reference = &link.spec["service"];
        let [namespace, name] = ["namespace", "name"].map(|field| reference[field].text());
        let port = reference["port"].to_string();
        let described = format!("service/{name} in {namespace:?}");
        let unavailable = |reason, message| Unavailable { reason, message };
        let service = self.objects.cached(BuiltIn::Services, &format!("{namespace}/{name}"));
        let service = service.ok_or_else(|| unavailable("ServiceNotFound", format!("{described} is not present")))?.value();
        if self.outbound.server_of_service(reference).is_ok() {
            return Ok(());
        }
        Err(match port_name(&service, name, &port) {
            Err(_) => unavailable("ServicePortError", format!("{described} is not listening on port {port}")),
            Ok(_) if self.objects.slices_of(namespace, name).unwrap_or_default().is_empty() => {
                unavailable("EndpointsNotFound", format!("cannot find endpointslices for {described}"))
            }
            Ok(port) => unavailable(
                "MissingEndpoints",
                format!("endpointslices for {described} have no addresses with port name {port:?}"),
            ),
        })
    }
}

impl Probe<'_> {
    async fn check(&mut self) -> Result<(), Unavailable> {
        self.aggregation.check_service(self.link)?;
        if self.findings.availability == Some(Ok(())) && Instant::now() < self.next_probe {
            return Ok(());
        }
        let mut fetched = self.fetch_resources().await;
        for _ in 1..ATTEMPTS {
            if fetched.is_err() {
                fetched = self.fetch_resources().await;
            }
        }
        self.next_probe = Instant::now() + PROBE_INTERVAL;
        fetched.map_err(|why| {
            let url = format!("https://{}:{}{}", self.link.host(), self.link.spec.at("service.port"), self.link.path());
            Unavailable { reason: "FailedDiscoveryCheck", message: format!("failing or missing response from {url}: {why}") }
        })
    }

    async fn fetch_resources(&mut self) -> Result<(), BoxError> {
        let (list, _) = self.get(&self.link.path(), None).await?.ok_or("bad status: 304")?;
        if self.findings.resources.as_ref().is_none_or(|(known, _)| *known != list) {
            let link = self.link.clone();
            // As in Kubernetes, the server is available whatever it has responded with.
            let convert = move || {
                let converted = descriptions::aggregated_resources(&list, &link).inspect_err(|error| {
                    tracing::warn!(api = link.path(), %error, "failed to read the discovery document of an aggregated API");
                });
                (list, converted.ok())
            };
            self.findings.resources = Some(self.aggregation.limits.work_pool().run(CallerClass::Others, convert).await);
            self.next_openapi = Instant::now();
        }
        Ok(())
    }

    /// A server need not have these documents.
    async fn fetch_openapi(&mut self) {
        self.next_openapi = Instant::now() + OPENAPI_INTERVAL;
        let work_pool = self.aggregation.limits.work_pool();
        if let Ok(Some((index, _))) = self.get("/openapi/v3", None).await {
            let path = self.link.path();
            self.findings.openapi_v3_query =
                work_pool.run(CallerClass::Others, move || descriptions::v3_query(&index, &path)).await;
        }
        if let Ok(Some((document, tag))) = self.get("/openapi/v2", self.openapi_tag.clone()).await {
            let path = self.link.path();
            self.findings.openapi_v2 = work_pool.run(CallerClass::Others, move || descriptions::v2_part(&document, &path)).await;
            self.openapi_tag = tag;
        }
    }

    /// The document and its entity tag; `None` if that is still `known_tag`.
    async fn get(&self, path: &str, known_tag: Option<HeaderValue>) -> Result<Option<(Bytes, Option<HeaderValue>)>, BoxError> {
        let mut request = exchange::request(Method::GET, &path.parse()?, Bytes::new())?;
        request.headers_mut().extend(known_tag.map(|tag| (header::IF_NONE_MATCH, tag)));
        let user =
            UserInfo { name: "system:kube-aggregator".to_owned(), groups: vec![MASTERS.to_owned()], ..UserInfo::default() };
        identity::set(request.headers_mut(), &user).map_err(|status| status.message)?;
        let fetch = async {
            let (parts, body) = self.aggregation.send(self.link, request).await?.into_parts();
            match parts.status {
                StatusCode::NOT_MODIFIED => Ok(None),
                status if !status.is_success() => Err(format!("bad status: {}", status.as_u16()).into()),
                _ => {
                    let document = Limited::new(body, DOCUMENT_LIMIT_BYTES).collect().await?.to_bytes();
                    Ok(Some((document, parts.headers.get(header::ETAG).cloned())))
                }
            }
        };
        within(PROBE_TIMEOUT, fetch).await
    }
}
