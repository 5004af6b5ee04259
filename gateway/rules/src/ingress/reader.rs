//! Makes the rule for one entry of an Ingress.

use std::sync::Arc;

use k8s_openapi::api::networking::v1::Ingress;
use trireme_controlloop::meta::namespace;

use super::{
    entries::{PathEntry, entries_of},
    forwarding::Forwarding,
    hosts::Hosts,
    options::Options,
    responses::error_pages_of,
    scope::Scope,
    settings::Settings,
    tls::ClientTls,
};
use crate::{
    error::ReferenceError,
    inputs::Inputs,
    plan::Plan,
    shards::OBJECT_LIMIT_BYTES,
    subject::Subject,
    table::{Backend, BackendTarget, Filter, Handling, Match, PathMatch, Rule, UNAVAILABLE, covers},
    variables::OF_ENTRY,
};

/// For one rule with a wildcard or without a host. A certificate of Let's Encrypt has at most as many names.
const MAX_REDIRECTED_HOSTS: usize = 100;

/// What all Ingresses of a host have decided together.
pub struct HostTls<'a> {
    pub is_wanted: bool,
    pub clients: Option<&'a ClientTls>,
}

pub struct Reader<'a> {
    pub ingress: &'a Ingress,
    pub subject: Subject,
    pub options: Options<'a>,
    scope: Scope<'a>,
    handling: Arc<Handling>,
}

impl<'a> Reader<'a> {
    pub fn new(plan: &mut Plan, inputs: &'a Inputs, ingress: &'a Ingress, settings: &'a Settings<'a>, hosts: &Hosts<'_>) -> Self {
        let subject = Subject::of::<Ingress>(&ingress.metadata);
        let scope = Scope { namespace: namespace(&ingress.metadata), inputs, settings };
        let (mut options, problems) = Options::read(&ingress.metadata, scope, hosts);
        if options.repeated_bytes().saturating_mul(entries_of(ingress).len()) > OBJECT_LIMIT_BYTES {
            let why = format!("its annotations and passwords, repeated for each path, have more than {OBJECT_LIMIT_BYTES} bytes");
            plan.warn(&subject, "TooLarge", format!("The routes of this Ingress return {UNAVAILABLE}: {why}"));
            options.is_closed = true;
        }
        if settings.is_closed {
            let why = "a setting of its class cannot be followed; the events of the IngressClass say which";
            plan.warn(&subject, "InvalidParameters", format!("The routes of this Ingress return {UNAVAILABLE}: {why}"));
        }
        // The class gets the events for its own values.
        for problem in problems.iter().filter(|problem| problem.closes || !problem.is_inherited) {
            plan.warn(&subject, problem.reason, problem.message("this Ingress"));
        }
        let handling = Arc::new(options.forwarding.handling.clone());
        Reader { ingress, subject, options, scope, handling }
    }

    pub fn namespace(&self) -> &'a str {
        self.scope.namespace
    }

    pub fn name(&self) -> String {
        format!("{}/{}", self.namespace(), self.subject.name)
    }

    /// Whether the Ingress's own annotations make the path an expression.
    pub fn uses_regex(&self, entry: &PathEntry<'_>) -> bool {
        self.options.uses_regex || self.options.redirects.rewrites(entry)
    }

    /// The match that the path's type and the Ingress's own annotations ask for. An expression may be invalid.
    pub fn declared_match(&self, entry: &PathEntry<'_>) -> PathMatch {
        match entry.regex() {
            Some(pattern) if self.uses_regex(entry) => PathMatch::Regex(pattern),
            _ => entry.plain_match(),
        }
    }

    /// The rule has no path yet.
    pub fn rule(&self, plan: &mut Plan, entry: &PathEntry<'_>, tls: &HostTls<'_>) -> Rule {
        let forwarding = &self.options.forwarding;
        let backend = self.backend(plan, entry, forwarding);
        let filters = if self.options.is_closed { None } else { self.filters(plan, entry, tls) };
        let Some(filters) = filters else {
            // A rule with a backend keeps the path for its namespace.
            let backends = vec![Backend::new(BackendTarget::Invalid(UNAVAILABLE))];
            return Rule { backends, ..Rule::refusing(self.subject.source(), Match::default(), UNAVAILABLE) };
        };
        let mut rule = Rule {
            backends: vec![backend],
            timeouts: forwarding.timeouts,
            affinity: forwarding.affinity(entry, self.uses_regex(entry)),
            ..self.rule_with(filters)
        };
        let templates = serde_json::to_string(&(&rule.filters, &forwarding.balance)).unwrap_or_default();
        let (service, port) = entry.service_texts();
        let variables = OF_ENTRY.into_iter().zip([service, port, entry.written().to_owned()]);
        rule.variables = variables.filter(|(name, _)| templates.contains(name)).map(|(name, it)| (name.to_owned(), it)).collect();
        rule
    }

    /// A rule without a backend, in which these filters follow the class's filters.
    pub fn rule_with(&self, filters: Vec<Filter>) -> Rule {
        let settings = self.scope.settings;
        let filters = [settings.blocks.clone(), settings.header_changes.clone(), filters].concat();
        Rule { source: self.subject.source(), filters, handling: self.handling.clone(), ..Rule::default() }
    }

    /// In the order of nginx's phases. `None` if the host does not check clients as the Ingress asks.
    fn filters(&self, plan: &mut Plan, entry: &PathEntry<'_>, tls: &HostTls<'_>) -> Option<Vec<Filter>> {
        let Options { cors, redirects, access, host, error_pages, .. } = &self.options;
        let settings = self.scope.settings;
        let mut filters = Vec::new();
        filters.extend(cors.clone().map(Filter::Cors));
        filters.extend(redirects.redirect.clone());
        if !entry.starts_with_any(&settings.paths_without_https) {
            let hosts = self.redirected_hosts(entry.host, tls.is_wanted);
            if !hosts.is_empty() {
                filters.push(Filter::HttpsRedirect(hosts));
            }
        }
        let of_host = tls.clients;
        if host.clients.as_ref().is_some_and(|own| of_host.is_none_or(|of_host| of_host.validation != own.validation)) {
            let why = "another Ingress decides which client certificates the host accepts";
            plan.warn(&self.subject, "Conflict", format!("{} returns {UNAVAILABLE}: {why}", entry.describe()));
            return None;
        }
        if entry.starts_with_any(&settings.paths_without_authentication) {
            filters.extend(access.filters_without_authentication());
        } else {
            let own = host.clients.as_ref().filter(|own| Some(*own) != of_host);
            filters.extend(of_host.into_iter().chain(own).map(|clients| Filter::ClientCertificate(clients.check.clone())));
            filters.extend(access.filters());
        }
        filters.extend(self.options.filters.iter().cloned());
        filters.extend(error_pages.as_ref().map(|pages| error_pages_of(pages, entry)));
        filters.extend_from_slice(redirects.rewrite_filters(entry));
        Some(filters)
    }

    /// Of the names that a rule for `host` takes, those that must use HTTPS.
    fn redirected_hosts(&self, host: &str, has_tls: bool) -> Vec<String> {
        let redirects = &self.options.redirects;
        if redirects.always_to_https || (has_tls && redirects.with_tls_to_https) {
            return vec![String::new()];
        }
        let own = self.ingress.spec.iter().flat_map(|spec| spec.tls.iter().flatten()).flat_map(|tls| tls.hosts.iter().flatten());
        own.filter(|secure| redirects.with_tls_to_https && covers(host, secure)).take(MAX_REDIRECTED_HOSTS).cloned().collect()
    }

    /// `forwarding` chooses the protocol. A canary uses the forwarding of its main Ingress.
    pub fn backend(&self, plan: &mut Plan, entry: &PathEntry<'_>, forwarding: &Forwarding) -> Backend {
        let service = entry.service().ok_or(ReferenceError::NotAService);
        let target = match service.and_then(|(name, port)| self.scope.backend(name, port)) {
            Ok(found) => BackendTarget::Upstream(forwarding.speak_to(found)),
            // An Ingress that only redirects often names a Service that does not exist.
            Err(_) if self.options.redirects.redirect.is_some() => BackendTarget::Invalid(UNAVAILABLE),
            Err(why) => {
                plan.warn(&self.subject, "InvalidBackend", format!("{} returns {UNAVAILABLE}: {why}", entry.describe()));
                BackendTarget::Invalid(UNAVAILABLE)
            }
        };
        Backend { balance: self.options.forwarding.balance.clone(), ..Backend::new(target) }
    }
}
