//! What the annotations of one Ingress ask for. The settings of its class fill in those that are missing.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use trireme_primitives::names::{is_dns1123_subdomain, is_wildcard_dns1123_subdomain};

use super::{
    access::{self, Access},
    canary::Canary,
    forwarding::{self, Forwarding},
    hosts::Hosts,
    redirects::Redirects,
    responses,
    scope::Scope,
    tls::{self, ClientTls},
    tls_policy::cipher_list,
};
use crate::{
    annotations::{Annotations, Problem, items},
    error::ValueError,
    shards::json_bytes,
    table::{Cors, ErrorPages, Filter},
};

/// Each alias repeats all rules of its host.
const MAX_ALIASES: usize = 100;

pub struct Options<'a> {
    /// An annotation that matters cannot be followed.
    pub is_closed: bool,
    /// Such an annotation protects the whole host in ingress-nginx, including the paths of other Ingresses.
    pub closes_hosts: bool,
    pub uses_regex: bool,
    pub cors: Option<Cors>,
    pub redirects: Redirects<'a>,
    pub access: Access,
    /// They act on the requests that are let in.
    pub filters: Vec<Filter>,
    pub error_pages: Option<ErrorPages>,
    pub forwarding: Forwarding,
    pub canary: Option<Canary>,
    pub host: HostOptions,
}

/// What applies to the whole of each host of the Ingress.
pub struct HostOptions {
    pub aliases: Vec<String>,
    pub redirects_from_www: bool,
    pub passes_tls: bool,
    pub clients: Option<ClientTls>,
    pub ciphers: Option<Vec<u16>>,
    pub prefers_own_ciphers: Option<bool>,
}

impl<'a> Options<'a> {
    pub fn read(metadata: &'a ObjectMeta, scope: Scope<'a>, hosts: &Hosts<'_>) -> (Options<'a>, Vec<Problem>) {
        let annotations = &mut Annotations::from_metadata(metadata, scope.settings.defaults.clone());
        let canary = Canary::read(annotations);
        if canary.is_some() {
            // It takes everything else from its main Ingress.
            annotations.forget_defaults(|_| true);
        }
        let host = HostOptions::read(annotations, scope);
        // So far, only the annotations for whole hosts can have closed anything.
        let closes_hosts = annotations.has_closing_problem() || annotations.has_server_snippet();
        let mut filters = forwarding::filters(annotations, scope);
        filters.extend(responses::filters(annotations, scope));
        let mut options = Options {
            is_closed: false,
            closes_hosts,
            uses_regex: annotations.is_on("use-regex"),
            cors: access::cors(annotations),
            redirects: Redirects::read(annotations),
            access: Access::read(annotations, scope, hosts),
            filters,
            error_pages: responses::error_pages(annotations, scope),
            forwarding: Forwarding::read(annotations, scope, host.passes_tls),
            canary,
            host,
        };
        let problems = annotations.finish();
        options.is_closed = scope.settings.is_closed || problems.iter().any(|problem| problem.closes);
        (options, problems)
    }

    /// What each rule of the Ingress has a copy of, as JSON.
    pub fn repeated_bytes(&self) -> usize {
        let filters = (self.access.filters(), &self.filters, &self.cors, self.redirects.all_filters(), &self.error_pages);
        json_bytes(&filters) + json_bytes(&self.forwarding.repeated_parts())
    }

    pub fn restricts_access(&self) -> bool {
        self.is_closed || self.access.restricts()
    }

    /// Whether its requests must not go to another route.
    pub fn is_protected(&self) -> bool {
        self.restricts_access() || self.access.limits_rate()
    }
}

impl HostOptions {
    fn read(annotations: &mut Annotations<'_>, scope: Scope<'_>) -> HostOptions {
        let mut passes_tls = annotations.is_on("ssl-passthrough");
        if passes_tls && !scope.settings.allows_passthrough {
            annotations.unused("ssl-passthrough", "the class sets enable-ssl-passthrough to false");
            passes_tls = false;
        }
        HostOptions {
            aliases: annotations.try_read("server-alias", aliases).unwrap_or_default(),
            redirects_from_www: annotations.is_on("from-to-www-redirect"),
            passes_tls,
            clients: tls::clients(annotations, scope),
            ciphers: cipher_list(annotations, "ssl-ciphers"),
            prefers_own_ciphers: annotations.flag("ssl-prefer-server-ciphers"),
        }
    }
}

fn is_host(name: &str) -> bool {
    is_dns1123_subdomain(name).is_empty() || is_wildcard_dns1123_subdomain(name).is_empty()
}

fn aliases(text: &str) -> Result<Vec<String>, ValueError> {
    let aliases: Vec<String> = items(text).flat_map(str::split_whitespace).map(str::to_lowercase).collect();
    match aliases.iter().find(|alias| !is_host(alias)) {
        Some(alias) => Err(ValueError::InvalidAlias(alias.clone())),
        None if aliases.len() > MAX_ALIASES => Err(ValueError::TooManyAliases { limit: MAX_ALIASES }),
        None => Ok(aliases),
    }
}
