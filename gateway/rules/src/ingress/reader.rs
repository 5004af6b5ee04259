//! Makes the rule for one entry of an Ingress.

use k8s_openapi::api::networking::v1::Ingress;
use trireme_controlloop::{ObjectKey, meta::namespace};

use super::{
    certificates::Certificates,
    entries::{Entry, entries_of},
    options::Options,
};
use crate::{
    backends::{PortReference, upstream},
    inputs::Inputs,
    plan::Plan,
    shards::{OBJECT_LIMIT_BYTES, json_bytes},
    subject::Subject,
    table::{Backend, Filter, PathMatch, Rule, Target, UNAVAILABLE, covers},
};

/// For one rule with a wildcard or without a host. A certificate of Let's Encrypt has at most as many names.
const MAX_REDIRECTED_HOSTS: usize = 100;

pub struct Reader<'a> {
    pub ingress: &'a Ingress,
    pub subject: Subject,
    pub options: Options,
    inputs: &'a Inputs,
    certificates: &'a Certificates<'a>,
}

impl<'a> Reader<'a> {
    pub fn new(plan: &mut Plan, inputs: &'a Inputs, ingress: &'a Ingress, certificates: &'a Certificates<'a>) -> Reader<'a> {
        let subject = Subject::of::<Ingress>(&ingress.metadata);
        let (mut options, problems) = Options::of(ingress, inputs);
        if json_bytes(&(&options.filters, &options.affinity)).saturating_mul(entries_of(ingress).len()) > OBJECT_LIMIT_BYTES {
            let why = format!("its annotations and passwords, repeated for each path, have more than {OBJECT_LIMIT_BYTES} bytes");
            plan.warn(&subject, "TooLarge", format!("The routes of this Ingress return {UNAVAILABLE}: {why}"));
            options = Options { filters: Vec::new(), affinity: None, is_closed: true, ..options };
        }
        for problem in problems {
            plan.warn(&subject, problem.reason, problem.message);
        }
        Reader { ingress, subject, options, inputs, certificates }
    }

    pub fn namespace(&self) -> &'a str {
        namespace(&self.ingress.metadata)
    }

    /// The match that the path's type and the Ingress's own annotations ask for. An expression may be invalid.
    pub fn declared_match(&self, entry: &Entry<'_>) -> PathMatch {
        match entry.regex() {
            Some(pattern) if self.options.uses_regex => PathMatch::Regex(pattern),
            _ => entry.plain_match(),
        }
    }

    /// The rule has no path yet.
    pub fn rule(&self, plan: &mut Plan, entry: &Entry<'_>) -> Rule {
        let options = &self.options;
        let mut filters = Vec::new();
        filters.extend(Some(self.redirected_hosts(entry.host)).filter(|hosts| !hosts.is_empty()).map(Filter::HttpsRedirect));
        let is_for_entry = |filter: &&Filter| entry.path.is_some() || !matches!(filter, Filter::Rewrite { .. });
        filters.extend(options.filters.iter().filter(is_for_entry).cloned());
        Rule {
            source: self.subject.source(),
            filters: if options.is_closed { vec![Filter::Refuse(UNAVAILABLE)] } else { filters },
            backends: vec![Backend { weight: 1, target: self.target(plan, entry, options), filters: Vec::new() }],
            timeouts: options.timeouts,
            affinity: options.affinity.clone(),
            ..Rule::default()
        }
    }

    /// Of the names that a rule for `host` takes, those that must use HTTPS.
    fn redirected_hosts(&self, host: &str) -> Vec<String> {
        let has_tls = self.certificates.is_tls_wanted(host, self.namespace());
        if self.options.always_redirects || (has_tls && self.options.redirects_with_tls) {
            return vec![String::new()];
        }
        let own = self.ingress.spec.iter().flat_map(|spec| spec.tls.iter().flatten()).flat_map(|tls| tls.hosts.iter().flatten());
        own.filter(|secure| self.options.redirects_with_tls && covers(host, secure)).take(MAX_REDIRECTED_HOSTS).cloned().collect()
    }

    /// `options` choose the protocol. For a canary, they are those of its main Ingress.
    pub fn target(&self, plan: &mut Plan, entry: &Entry<'_>, options: &Options) -> Target {
        let service = entry.backend.service.as_ref().ok_or_else(|| "the gateway routes only to Services".to_owned());
        let found = service.and_then(|service| {
            let port = match service.port.as_ref().and_then(|port| port.name.as_deref()).filter(|name| !name.is_empty()) {
                Some(name) => PortReference::Name(name),
                None => PortReference::Number(service.port.as_ref().and_then(|port| port.number).unwrap_or_default().into()),
            };
            upstream(self.inputs, &ObjectKey::new(self.namespace(), &service.name), port)
        });
        match found {
            Ok(found) => Target::Upstream(options.speak_to(found)),
            Err(why) => {
                plan.warn(&self.subject, "InvalidBackend", format!("{} returns {UNAVAILABLE}: {why}", entry.describe()));
                Target::Invalid(UNAVAILABLE)
            }
        }
    }
}
