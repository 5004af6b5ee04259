//! The rules for the paths and default backends of Ingresses.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, HashMap},
};

use k8s_openapi::api::networking::v1::{HTTPIngressPath, Ingress, IngressBackend};
use trireme_controlloop::{ObjectKey, meta::namespace};

use super::options::Options;
use crate::{
    backends::{PortReference, upstream},
    inputs::Inputs,
    plan::Plan,
    shards::{OBJECT_LIMIT_BYTES, json_bytes},
    subject::Subject,
    table::{self, Backend, Filter, Match, PathMatch, Rule, Target, covers},
};

/// What ingress-nginx answers for a route that does not work.
const UNAVAILABLE: u16 = 503;
/// For one rule with a wildcard or without a host. A certificate of Let's Encrypt has at most as many names.
const MAX_REDIRECTED_HOSTS: usize = 100;

/// The lowest comes first. Among equals, the order of the Ingresses stays.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Rank {
    Exact,
    /// With the path's length, and whether it is as the user has written it.
    Path(Reverse<usize>, bool),
    DefaultBackend,
    /// For the hosts that the Ingress with this default backend does not name.
    OtherHosts,
}

/// One path of an Ingress, or its default backend.
struct Entry<'a> {
    host: &'a str,
    path: Option<&'a HTTPIngressPath>,
    backend: &'a IngressBackend,
}

impl Entry<'_> {
    /// Equal for entries that take the same requests.
    fn key(&self) -> (String, Option<(bool, String)>) {
        (self.host.to_owned(), self.path.map(|path| (path.path_type == "Exact", text_of(path).to_owned())))
    }

    fn describe(&self) -> String {
        let host = if self.host.is_empty() { "all hosts" } else { self.host };
        self.path
            .map_or_else(|| format!("The default backend for {host}"), |path| format!("The path {:?} of {host}", text_of(path)))
    }
}

/// The rules of one entry: one, or more with a canary.
struct Route<'a> {
    host: String,
    rank: Rank,
    owner: Subject,
    options: &'a Options,
    rules: Vec<Rule>,
    has_canary: bool,
}

/// `ingresses` are sorted by age.
pub fn by_host(
    plan: &mut Plan,
    inputs: &Inputs,
    ingresses: &[&Ingress],
    secure_hosts: &[String],
) -> BTreeMap<String, Vec<(Rank, Rule)>> {
    let mut read = Vec::new();
    for ingress in ingresses {
        let subject = Subject::of::<Ingress>(&ingress.metadata);
        let (mut options, problems) = Options::of(ingress, inputs);
        if json_bytes(&(&options.filters, &options.affinity)).saturating_mul(entries(ingress).len()) > OBJECT_LIMIT_BYTES {
            let why = format!("its annotations and passwords, repeated for each path, have more than {OBJECT_LIMIT_BYTES} bytes");
            plan.warn(&subject, "TooLarge", format!("The routes of this Ingress answer {UNAVAILABLE}: {why}"));
            options = Options { filters: Vec::new(), affinity: None, is_closed: true, ..options };
        }
        problems.into_iter().for_each(|problem| plan.warn(&subject, problem.reason, problem.message));
        read.push(Reader { ingress, subject, options, inputs, secure_hosts });
    }
    read.sort_by_key(|reader| reader.options.canary.is_some());
    let mut routes: Vec<Route<'_>> = Vec::new();
    let mut positions = HashMap::new();
    let mut fallbacks = Vec::new();
    for reader in &read {
        for entry in entries(reader.ingress) {
            let existing = positions.get(&entry.key()).map(|position: &usize| &mut routes[*position]);
            match existing {
                existing if reader.options.canary.is_some() => reader.add_canary(plan, &entry, existing),
                Some(Route { owner, .. }) => {
                    let message =
                        format!("{} belongs to the older Ingress {}/{}", entry.describe(), owner.source().namespace, owner.name);
                    plan.warn(&reader.subject, "Conflict", message);
                }
                None => {
                    if let Some(route) = reader.route(plan, &entry) {
                        positions.insert(entry.key(), routes.len());
                        routes.push(route);
                    }
                }
            }
        }
        let default_backend = reader.ingress.spec.as_ref().and_then(|spec| spec.default_backend.as_ref());
        if let Some(backend) = default_backend.filter(|_| reader.options.canary.is_none() && fallbacks.is_empty()) {
            fallbacks.extend(reader.route(plan, &Entry { host: "", path: None, backend }));
        }
    }
    let mut hosts: BTreeMap<String, Vec<(Rank, Rule)>> = BTreeMap::new();
    for route in routes.into_iter().chain(fallbacks.into_iter().map(|route| Route { rank: Rank::OtherHosts, ..route })) {
        hosts.entry(route.host).or_default().extend(route.rules.into_iter().map(|rule| (route.rank, rule)));
    }
    hosts
}

fn entries(ingress: &Ingress) -> Vec<Entry<'_>> {
    let Some(spec) = &ingress.spec else { return Vec::new() };
    let mut entries = Vec::new();
    let mut hosts = Vec::new();
    for rule in spec.rules.iter().flatten() {
        let host = rule.host.as_deref().unwrap_or_default();
        hosts.push(host);
        let paths = rule.http.iter().flat_map(|http| &http.paths);
        entries.extend(paths.map(|path| Entry { host, path: Some(path), backend: &path.backend }));
    }
    if hosts.is_empty() {
        hosts.push("");
    }
    hosts.sort_unstable();
    hosts.dedup();
    for backend in spec.default_backend.iter() {
        entries.extend(hosts.iter().map(|host| Entry { host, path: None, backend }));
    }
    entries
}

fn text_of(path: &HTTPIngressPath) -> &str {
    let text = path.path.as_deref().filter(|text| !text.is_empty()).unwrap_or("/");
    if path.path_type == "Prefix" && text.len() > 1 { text.strip_suffix('/').unwrap_or(text) } else { text }
}

struct Reader<'a> {
    ingress: &'a Ingress,
    subject: Subject,
    options: Options,
    inputs: &'a Inputs,
    secure_hosts: &'a [String],
}

impl Reader<'_> {
    /// `None` for a path that cannot be matched.
    fn route(&self, plan: &mut Plan, entry: &Entry<'_>) -> Option<Route<'_>> {
        let options = &self.options;
        let mut is_closed = options.is_closed;
        let mut rank = match entry.path {
            None => Rank::DefaultBackend,
            Some(path) if path.path_type == "Exact" => Rank::Exact,
            Some(path) => Rank::Path(Reverse(text_of(path).len()), true),
        };
        let mut path = entry.path.map_or(PathMatch::Any, |path| self.path_match(path));
        if let (PathMatch::Regex(pattern), Some(written)) = (&path, entry.path)
            && let Err(why) = table::regex(pattern)
        {
            plan.warn(
                &self.subject,
                "InvalidPath",
                format!("{} is no regular expression of the gateway: {why}", entry.describe()),
            );
            if !options.restricts_access && !is_closed {
                return None;
            }
            // Its requests must not go to another route, which may be open.
            let literal = text_of(written).split(|character: char| "\\.+*?()|[]{}^$".contains(character)).next();
            let literal = literal.unwrap_or_default();
            rank = Rank::Path(Reverse(literal.len()), false);
            path = PathMatch::StartsWith(literal.to_owned());
            is_closed = true;
        }
        let mut filters = Vec::new();
        filters.extend(Some(self.redirected_hosts(entry.host)).filter(|hosts| !hosts.is_empty()).map(Filter::HttpsRedirect));
        let is_for_entry = |filter: &&Filter| entry.path.is_some() || !matches!(filter, Filter::Rewrite { .. });
        filters.extend(options.filters.iter().filter(is_for_entry).cloned());
        let rule = Rule {
            source: self.subject.source(),
            matches: Match { path, ..Match::default() },
            filters: if is_closed { vec![Filter::Refuse(UNAVAILABLE)] } else { filters },
            backends: vec![Backend { weight: 1, target: self.target(plan, entry, options), filters: Vec::new() }],
            timeouts: options.timeouts,
            affinity: options.affinity.clone(),
        };
        Some(Route {
            host: entry.host.to_owned(),
            rank,
            owner: self.subject.clone(),
            options,
            rules: vec![rule],
            has_canary: false,
        })
    }

    /// Of the names that a rule for `host` takes, those that must use HTTPS.
    fn redirected_hosts(&self, host: &str) -> Vec<String> {
        let has_tls = !host.is_empty() && self.secure_hosts.iter().any(|secure| !secure.is_empty() && covers(secure, host));
        if self.options.always_redirects || (has_tls && self.options.redirects_with_tls) {
            return vec![String::new()];
        }
        let own = self.ingress.spec.iter().flat_map(|spec| spec.tls.iter().flatten()).flat_map(|tls| tls.hosts.iter().flatten());
        own.filter(|secure| self.options.redirects_with_tls && covers(host, secure)).take(MAX_REDIRECTED_HOSTS).cloned().collect()
    }

    /// As in ingress-nginx, an expression matches the start of the path, in any case.
    fn path_match(&self, path: &HTTPIngressPath) -> PathMatch {
        let text = text_of(path).to_owned();
        match path.path_type.as_str() {
            "Exact" => PathMatch::Exact(text),
            _ if self.options.uses_regex => PathMatch::Regex(format!("(?i)^(?:{})", path.path.as_deref().unwrap_or("/"))),
            "Prefix" => PathMatch::Prefix(text),
            _ => PathMatch::StartsWith(text),
        }
    }

    fn target(&self, plan: &mut Plan, entry: &Entry<'_>, options: &Options) -> Target {
        let service = entry.backend.service.as_ref().ok_or_else(|| "the gateway leads only to Services".to_owned());
        let found = service.and_then(|service| {
            let port = match service.port.as_ref().and_then(|port| port.name.as_deref()).filter(|name| !name.is_empty()) {
                Some(name) => PortReference::Name(name),
                None => PortReference::Number(service.port.as_ref().and_then(|port| port.number).unwrap_or_default().into()),
            };
            upstream(self.inputs, &ObjectKey::new(namespace(&self.ingress.metadata), &service.name), port)
        });
        match found {
            Ok(found) => Target::Upstream(options.speak_to(found)),
            Err(why) => {
                plan.warn(&self.subject, "InvalidBackend", format!("{} answers {UNAVAILABLE}: {why}", entry.describe()));
                Target::Invalid(UNAVAILABLE)
            }
        }
    }

    fn add_canary(&self, plan: &mut Plan, entry: &Entry<'_>, main: Option<&mut Route<'_>>) {
        let main = main.filter(|main| main.owner.namespace == self.subject.namespace && !main.has_canary);
        let (Some(canary), Some(main)) = (&self.options.canary, main) else {
            let why = "a canary needs an Ingress in its namespace with the same host and path, and without another canary";
            return plan.warn(&self.subject, "Conflict", format!("{} is not used: {why}", entry.describe()));
        };
        // The filters of the main Ingress count. If those of the canary would keep somebody out, it gets no requests.
        let is_shared = |filter: &Filter| main.rules[0].filters.contains(filter);
        if self.options.is_closed || (self.options.restricts_access && !self.options.filters.iter().all(is_shared)) {
            let why = "a canary cannot have other restrictions than its main Ingress";
            return plan.warn(&self.subject, "Conflict", format!("{} is not used: {why}", entry.describe()));
        }
        main.rules = canary.split(&main.rules[0], &self.target(plan, entry, main.options));
        main.has_canary = true;
    }
}
