//! The rules of each host, from the entries of all Ingresses of one front.
//!
//! A request that ingress-nginx would give to a protected path must not reach a shorter, open one. So a protected path also takes
//! the requests that it matches as an expression, and it returns 503 to those that it cannot serve.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, HashMap, HashSet},
};

use super::{
    entries::{PathEntry, entries_of, hosts_of},
    reader::{HostTls, Reader},
    servers::Servers,
};
use crate::{
    error::RegexError,
    patterns::{PathRegex, enclosing_regex, has_top_level_alternative, looks_like_regex},
    plan::Plan,
    table::{Filter, Match, PathMatch, Rule, UNAVAILABLE},
};

/// The lowest comes first. Among equals, the order of the Ingresses stays.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Rank {
    AppRoot,
    Exact,
    /// With the path's length.
    Path(Reverse<usize>, Tier),
    DefaultBackend,
}

/// Decides between paths of one length.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Tier {
    Protected,
    Open,
    /// For a protected path that must leave the same path of another Ingress alone.
    Last,
}

/// An entry that is served.
struct Route<'a> {
    host: &'a str,
    owner: &'a Reader<'a>,
    specificity: (bool, usize),
    paths: Vec<(Rank, PathMatch)>,
    /// For each of the paths: one rule, or more with a canary.
    rules: Vec<Rule>,
    has_canary: bool,
}

struct Builder<'a> {
    servers: &'a Servers<'a>,
    /// On these hosts, ingress-nginx reads the paths of all Ingresses as expressions. Each has the namespaces that cause that.
    regex_hosts: HashMap<&'a str, HashSet<&'a str>>,
    /// By host and namespace, an Ingress that asks for a protection of the whole host.
    host_closers: HashMap<(&'a str, &'a str), &'a Reader<'a>>,
    routes: Vec<Route<'a>>,
    /// Rules without a backend. They keep requests away from open routes, or redirect them.
    barriers: Vec<(&'a str, Rank, Rule)>,
}

/// `readers` are sorted by age. Of entries in conflict, one of the namespace that serves the path now wins, and otherwise the
/// oldest.
pub fn by_host<'a>(plan: &mut Plan, readers: &'a [Reader<'a>], servers: &'a Servers<'a>) -> BTreeMap<&'a str, Vec<(Rank, Rule)>> {
    let hosts = servers.hosts;
    let mut entries: Vec<(&Reader<'_>, PathEntry<'_>)> = Vec::new();
    for reader in readers {
        entries.extend(entries_of(reader.ingress).into_iter().map(|entry| (reader, entry)));
    }
    entries.sort_by_cached_key(|(reader, entry)| (reader.options.canary.is_some(), !hosts.holds_path(entry, reader.namespace())));
    let mut builder = Builder::new(readers, servers);
    let mut positions: HashMap<_, usize> = HashMap::new();
    for (reader, entry) in entries {
        let position = positions.get(&entry.key()).copied();
        if reader.options.canary.is_some() {
            add_canary(plan, reader, &entry, position.map(|position| &mut builder.routes[position]));
        } else if let Some(position) = position {
            builder.add_loser(plan, reader, &entry, position);
        } else if let Some(route) = builder.route(plan, reader, &entry) {
            positions.insert(entry.key(), builder.routes.len());
            builder.routes.push(route);
        }
    }
    builder.finish()
}

impl<'a> Builder<'a> {
    fn new(readers: &'a [Reader<'a>], servers: &'a Servers<'a>) -> Builder<'a> {
        let mut regex_hosts: HashMap<&str, HashSet<&str>> = HashMap::new();
        let mut host_closers = HashMap::new();
        for reader in readers.iter().filter(|reader| reader.options.canary.is_none()) {
            for entry in entries_of(reader.ingress).iter().filter(|entry| reader.uses_regex(entry)) {
                regex_hosts.entry(entry.host).or_default().insert(reader.namespace());
            }
            for host in hosts_of(reader.ingress) {
                let lacks_client_check = reader.options.host.clients.is_some() && servers.clients(host).is_none();
                if reader.options.closes_hosts || lacks_client_check {
                    host_closers.entry((host, reader.namespace())).or_insert(reader);
                }
            }
        }
        Builder { servers, regex_hosts, host_closers, routes: Vec::new(), barriers: Vec::new() }
    }

    /// `None` for a path that cannot be matched.
    fn route(&mut self, plan: &mut Plan, reader: &'a Reader<'a>, entry: &PathEntry<'a>) -> Option<Route<'a>> {
        let tier = if reader.options.is_protected() { Tier::Protected } else { Tier::Open };
        let declared = reader.declared_match(entry);
        if let Some(why) = regex_error(&declared) {
            self.reject_regex(plan, reader, entry, tier, &why);
            return None;
        }
        let rank = match declared {
            PathMatch::Any => Rank::DefaultBackend,
            PathMatch::Exact(_) => Rank::Exact,
            _ => path_rank(entry, tier),
        };
        let mut paths = vec![(rank, declared)];
        paths.extend(self.match_as_sibling(reader, entry).map(|path| (rank, path)));
        let wider_tier = if entry.is_exact() { Tier::Last } else { tier };
        if let Some(wider) = self.wider_match(plan, reader, entry, wider_tier) {
            if self.regex_hosts.contains_key(entry.host) {
                paths.push((path_rank(entry, wider_tier), wider));
            } else {
                let why = format!("the requests that match the expression return {UNAVAILABLE} until the Ingress has use-regex");
                let message = format!("{} looks like a regular expression: {why}", entry.describe());
                plan.warn(&reader.subject, "InvalidPath", message);
                self.add_barrier(reader, entry, wider_tier, wider);
            }
        }
        self.redirect_to_directory(reader, entry);
        let is_wanted = self.servers.certificates.is_tls_wanted(entry.host, reader.namespace());
        let mut rule = reader.rule(plan, entry, &HostTls { is_wanted, clients: self.servers.clients(entry.host) });
        if let Some(closer) = self.host_closer(reader, entry) {
            let why = format!("the Ingress {} requires host-wide protection that the gateway cannot provide", closer.name());
            plan.warn(&reader.subject, "UnsupportedAnnotation", format!("{} returns {UNAVAILABLE}: {why}", entry.describe()));
            rule.filters = vec![Filter::Refuse(UNAVAILABLE)];
        }
        Some(Route {
            host: entry.host,
            owner: reader,
            specificity: entry.specificity(),
            paths,
            rules: vec![rule],
            has_canary: false,
        })
    }

    /// As in ingress-nginx, one Ingress with expressions makes the open paths of the others expressions too, but only in its
    /// namespace.
    fn match_as_sibling(&self, reader: &Reader<'_>, entry: &PathEntry<'_>) -> Option<PathMatch> {
        let has_sibling = self.regex_hosts.get(entry.host).is_some_and(|namespaces| namespaces.contains(reader.namespace()));
        if !has_sibling || reader.uses_regex(entry) || reader.options.is_protected() || entry.text() == "/" {
            return None;
        }
        entry.regex().map(PathMatch::Regex).filter(|path| regex_error(path).is_none())
    }

    /// nginx redirects `/docs` to the plain path `/docs/`, unless another path matches all of `/docs`.
    fn redirect_to_directory(&mut self, reader: &Reader<'_>, entry: &PathEntry<'a>) {
        let PathMatch::StartsWith(path) = reader.declared_match(entry) else { return };
        let Some(directory) = path.strip_suffix('/').filter(|directory| !directory.is_empty()) else { return };
        if self.regex_hosts.contains_key(entry.host) || looks_like_regex(directory) || reader.options.is_closed {
            return;
        }
        let mut rule = reader.rule_with(vec![reader.options.redirects.to_directory()]);
        rule.matches.path = PathMatch::Exact(directory.to_owned());
        self.barriers.push((entry.host, Rank::Path(Reverse(directory.len()), Tier::Last), rule));
    }

    /// Entries in conflict can differ in their type or in `use-regex`, so the winner may leave some of the loser's requests over.
    /// It gets none of them if the loser is more specific, unless that would let one namespace close the path of another.
    fn add_loser(&mut self, plan: &mut Plan, reader: &Reader<'_>, entry: &PathEntry<'a>, winner: usize) {
        let winner = &self.routes[winner];
        plan.warn(&reader.subject, "Conflict", format!("{} belongs to the Ingress {}", entry.describe(), winner.owner.name()));
        if !reader.options.is_protected() || entry.path.is_none() {
            return;
        }
        let precedes_winner = winner.owner.namespace() == reader.namespace() && entry.specificity() > winner.specificity;
        let tier = if precedes_winner { Tier::Protected } else { Tier::Last };
        let declared = reader.declared_match(entry);
        if let Some(why) = regex_error(&declared) {
            return self.reject_regex(plan, reader, entry, tier, &why);
        }
        self.add_barrier(reader, entry, tier, declared);
        if let Some(wider) = self.wider_match(plan, reader, entry, tier) {
            self.add_barrier(reader, entry, tier, wider);
        }
    }

    /// A protected path as an expression, if it is or may be meant as one and then matches more than its declared match.
    fn wider_match(&mut self, plan: &mut Plan, reader: &Reader<'_>, entry: &PathEntry<'a>, tier: Tier) -> Option<PathMatch> {
        let options = &reader.options;
        if !options.is_protected() || entry.path.is_none() {
            return None;
        }
        let is_wider = if matches!(reader.declared_match(entry), PathMatch::Regex(_)) {
            has_top_level_alternative(entry.written())
        } else {
            // A rate limit alone is no reason to expose more of a backend than a plain path names.
            looks_like_regex(entry.written()) || (self.regex_hosts.contains_key(entry.host) && options.restricts_access())
        };
        if !is_wider {
            return None;
        }
        let wider = PathMatch::Regex(entry.nginx_regex());
        if let Some(why) = regex_error(&wider) {
            self.reject_regex(plan, reader, entry, tier, &why);
            return None;
        }
        Some(wider)
    }

    fn reject_regex(&mut self, plan: &mut Plan, reader: &Reader<'_>, entry: &PathEntry<'a>, tier: Tier, why: &RegexError) {
        let mut message = format!("{} is not a regular expression that the gateway supports: {why}", entry.describe());
        if reader.options.is_protected() {
            message += &format!(". Requests that start with its literal prefix return {UNAVAILABLE}");
            self.add_barrier(reader, entry, tier, PathMatch::Regex(enclosing_regex(entry.written())));
        }
        plan.warn(&reader.subject, "InvalidPath", message);
    }

    fn add_barrier(&mut self, reader: &Reader<'_>, entry: &PathEntry<'a>, tier: Tier, path: PathMatch) {
        let rule = Rule::refusing(reader.subject.source(), Match { path, ..Match::default() }, UNAVAILABLE);
        self.barriers.push((entry.host, path_rank(entry, tier), rule));
    }

    /// Only the entry's own namespace and the host's holder can close it.
    fn host_closer(&self, reader: &Reader<'a>, entry: &PathEntry<'a>) -> Option<&'a Reader<'a>> {
        if reader.options.is_closed {
            return None;
        }
        let mut namespaces = [reader.namespace()].into_iter().chain(self.servers.hosts.holder(entry.host));
        namespaces.find_map(|namespace| self.host_closers.get(&(entry.host, namespace)).copied())
    }

    fn finish(self) -> BTreeMap<&'a str, Vec<(Rank, Rule)>> {
        let mut hosts: BTreeMap<&str, Vec<(Rank, Rule)>> = BTreeMap::new();
        for route in self.routes {
            let ranked = hosts.entry(route.host).or_default();
            for (rank, path) in route.paths {
                for mut rule in route.rules.iter().cloned() {
                    rule.matches.path = path.clone();
                    ranked.push((rank, rule));
                }
            }
        }
        for (host, rank, rule) in self.barriers {
            hosts.entry(host).or_default().push((rank, rule));
        }
        // The remaining requests of a closed host must not reach a wildcard or a default backend.
        for (host, holder) in self.servers.hosts.all() {
            let ranked = hosts.entry(host).or_default();
            match self.host_closers.get(&(host, holder)) {
                Some(_) if host.is_empty() => {}
                Some(closer) => {
                    ranked.push((Rank::DefaultBackend, Rule::refusing(closer.subject.source(), Match::default(), UNAVAILABLE)));
                }
                None => ranked.extend(rules_of_whole_host(self.servers, host)),
            }
        }
        hosts
    }
}

/// The redirect of `app-root`, and what becomes of the requests that match no path.
fn rules_of_whole_host(servers: &Servers<'_>, host: &str) -> Vec<(Rank, Rule)> {
    let mut rules = Vec::new();
    let open: Vec<&Reader<'_>> = servers.deciders(host).filter(|reader| !reader.options.is_closed).collect();
    if let Some((reader, redirect)) = open.iter().find_map(|reader| Some((reader, reader.options.redirects.app_root.clone()?))) {
        let mut rule = reader.rule_with(vec![redirect]);
        rule.matches.path = PathMatch::Exact("/".to_owned());
        rules.push((Rank::AppRoot, rule));
    }
    let Some(oldest) = open.first() else { return rules };
    // ingress-nginx gives the location `/` the annotations of the host's first Ingress, even without a backend.
    let has_no_path = entries_of(oldest.ingress).iter().all(|entry| entry.host != host);
    let redirects = &oldest.options.redirects;
    let rewrite_redirect = if has_no_path { redirects.rewrite_to_url() } else { None };
    if let Some(redirect) = redirects.redirect.as_ref().or(rewrite_redirect) {
        rules.push((Rank::DefaultBackend, oldest.rule_with(vec![redirect.clone()])));
    } else if let Some(clients) = servers.clients(host)
        && !host.is_empty()
    {
        // They must not reach a wildcard or a default backend without a certificate.
        rules.push((
            Rank::DefaultBackend,
            oldest.rule_with(vec![Filter::ClientCertificate(clients.check.clone()), Filter::Refuse(404)]),
        ));
    }
    rules
}

fn add_canary(plan: &mut Plan, reader: &Reader<'_>, entry: &PathEntry<'_>, main: Option<&mut Route<'_>>) {
    let options = &reader.options;
    let main = main.filter(|main| main.owner.namespace() == reader.namespace() && !main.has_canary);
    let (Some(canary), Some(main)) = (&options.canary, main) else {
        let why = "a canary needs an Ingress in its namespace with the same host and path, and without another canary";
        return plan.warn(&reader.subject, "Conflict", format!("{} is not used: {why}", entry.describe()));
    };
    // The filters of the main Ingress count. If the canary's filters would keep somebody out, it gets no requests.
    let mut own = options.access.filters();
    own.extend(options.host.clients.as_ref().map(|clients| Filter::ClientCertificate(clients.check.clone())));
    if options.is_closed || !own.iter().all(|filter| main.rules[0].filters.contains(filter)) {
        let why = "a canary cannot have different restrictions from its main Ingress";
        return plan.warn(&reader.subject, "Conflict", format!("{} is not used: {why}", entry.describe()));
    }
    main.rules = canary.split(&main.rules[0], &reader.backend(plan, entry, &main.owner.options.forwarding));
    main.has_canary = true;
}

fn path_rank(entry: &PathEntry<'_>, tier: Tier) -> Rank {
    Rank::Path(Reverse(entry.text().len()), tier)
}

fn regex_error(path: &PathMatch) -> Option<RegexError> {
    if let PathMatch::Regex(pattern) = path { PathRegex::new(pattern).err() } else { None }
}
