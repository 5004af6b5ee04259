//! The rules of each host, from the entries of all Ingresses of one front.
//!
//! A request that ingress-nginx would give to a protected path must not reach a shorter, open one. So a protected path also takes the
//! requests that it matches as an expression, and it answers 503 to those that it cannot serve.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, HashMap, HashSet},
};

use super::{
    entries::{Entry, entries_of, hosts_of},
    hosts::Hosts,
    reader::Reader,
};
use crate::{
    patterns::{enclosing_regex, has_top_level_alternative, looks_like_regex},
    plan::Plan,
    table::{self, Filter, Match, PathMatch, Rule, UNAVAILABLE},
};

/// The lowest comes first. Among equals, the order of the Ingresses stays.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Rank {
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
    hosts: &'a Hosts<'a>,
    /// On these hosts, ingress-nginx reads the paths of all Ingresses as expressions.
    regex_hosts: HashSet<&'a str>,
    /// By host and namespace, an Ingress that asks for a protection of the whole host.
    host_closers: HashMap<(&'a str, &'a str), &'a Reader<'a>>,
    routes: Vec<Route<'a>>,
    /// Rules that only keep requests away from open routes.
    barriers: Vec<(&'a str, Rank, Rule)>,
}

/// `readers` are sorted by age. Of entries in conflict, one of the namespace that serves the path now wins, and otherwise the oldest.
pub fn by_host<'a>(plan: &mut Plan, readers: &'a [Reader<'a>], hosts: &'a Hosts<'a>) -> BTreeMap<&'a str, Vec<(Rank, Rule)>> {
    let mut entries: Vec<(&Reader<'_>, Entry<'_>)> = Vec::new();
    for reader in readers {
        entries.extend(entries_of(reader.ingress).into_iter().map(|entry| (reader, entry)));
    }
    entries.sort_by_cached_key(|(reader, entry)| (reader.options.canary.is_some(), !hosts.holds_path(entry, reader.namespace())));
    let mut builder = Builder::new(readers, hosts);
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
    fn new(readers: &'a [Reader<'a>], hosts: &'a Hosts<'a>) -> Builder<'a> {
        let mut regex_hosts = HashSet::new();
        let mut host_closers = HashMap::new();
        for reader in readers.iter().filter(|reader| reader.options.canary.is_none()) {
            for host in hosts_of(reader.ingress) {
                if reader.options.uses_regex {
                    regex_hosts.insert(host);
                }
                if reader.options.closes_hosts {
                    host_closers.entry((host, reader.namespace())).or_insert(reader);
                }
            }
        }
        Builder { hosts, regex_hosts, host_closers, routes: Vec::new(), barriers: Vec::new() }
    }

    /// `None` for a path that cannot be matched.
    fn route(&mut self, plan: &mut Plan, reader: &'a Reader<'a>, entry: &Entry<'a>) -> Option<Route<'a>> {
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
        let wider_tier = if entry.is_exact() { Tier::Last } else { tier };
        if let Some(wider) = self.wider_match(plan, reader, entry, wider_tier) {
            if self.regex_hosts.contains(entry.host) {
                paths.push((path_rank(entry, wider_tier), wider));
            } else {
                let why = format!("the requests that match the expression return {UNAVAILABLE} until the Ingress has use-regex");
                let message = format!("{} looks like a regular expression: {why}", entry.describe());
                plan.warn(&reader.subject, "InvalidPath", message);
                self.add_barrier(reader, entry, wider_tier, wider);
            }
        }
        let mut rule = reader.rule(plan, entry);
        if let Some(closer) = self.host_closer(reader, entry) {
            let why = format!("the Ingress {} requires host-wide protection that the gateway does not support", name(closer));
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

    /// Entries in conflict can differ in their type or in `use-regex`, so the winner may leave some of the loser's requests over. It
    /// gets none of them if the loser is more specific, unless that would let one namespace close the path of another.
    fn add_loser(&mut self, plan: &mut Plan, reader: &Reader<'_>, entry: &Entry<'a>, winner: usize) {
        let winner = &self.routes[winner];
        plan.warn(&reader.subject, "Conflict", format!("{} belongs to the Ingress {}", entry.describe(), name(winner.owner)));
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
    fn wider_match(&mut self, plan: &mut Plan, reader: &Reader<'_>, entry: &Entry<'a>, tier: Tier) -> Option<PathMatch> {
        let options = &reader.options;
        if !options.is_protected() || entry.path.is_none() {
            return None;
        }
        let is_wider = if matches!(reader.declared_match(entry), PathMatch::Regex(_)) {
            has_top_level_alternative(entry.written())
        } else {
            // A rate limit alone is no reason to expose more of a backend than a plain path names.
            looks_like_regex(entry.written()) || (self.regex_hosts.contains(entry.host) && options.restricts_access())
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

    fn reject_regex(&mut self, plan: &mut Plan, reader: &Reader<'_>, entry: &Entry<'a>, tier: Tier, why: &str) {
        let mut message = format!("{} is not a regular expression that the gateway supports: {why}", entry.describe());
        if reader.options.is_protected() {
            message += &format!(". Requests that start with its literal prefix return {UNAVAILABLE}");
            self.add_barrier(reader, entry, tier, PathMatch::Regex(enclosing_regex(entry.written())));
        }
        plan.warn(&reader.subject, "InvalidPath", message);
    }

    fn add_barrier(&mut self, reader: &Reader<'_>, entry: &Entry<'a>, tier: Tier, path: PathMatch) {
        let rule = Rule::refusing(reader.subject.source(), Match { path, ..Match::default() }, UNAVAILABLE);
        self.barriers.push((entry.host, path_rank(entry, tier), rule));
    }

    /// Only the entry's own namespace and the host's holder can close it.
    fn host_closer(&self, reader: &Reader<'a>, entry: &Entry<'a>) -> Option<&'a Reader<'a>> {
        if reader.options.is_closed {
            return None;
        }
        let mut namespaces = [reader.namespace()].into_iter().chain(self.hosts.holder(entry.host));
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
        for ((host, namespace), closer) in self.host_closers {
            if !host.is_empty() && self.hosts.holder(host) == Some(namespace) {
                let rule = Rule::refusing(closer.subject.source(), Match::default(), UNAVAILABLE);
                hosts.entry(host).or_default().push((Rank::DefaultBackend, rule));
            }
        }
        hosts
    }
}

fn add_canary(plan: &mut Plan, reader: &Reader<'_>, entry: &Entry<'_>, main: Option<&mut Route<'_>>) {
    let options = &reader.options;
    let main = main.filter(|main| main.owner.namespace() == reader.namespace() && !main.has_canary);
    let (Some(canary), Some(main)) = (&options.canary, main) else {
        let why = "a canary needs an Ingress in its namespace with the same host and path, and without another canary";
        return plan.warn(&reader.subject, "Conflict", format!("{} is not used: {why}", entry.describe()));
    };
    // The filters of the main Ingress count. If those of the canary would keep somebody out, it gets no requests.
    let is_shared = |filter: &Filter| main.rules[0].filters.contains(filter);
    if options.is_closed || (options.is_protected() && !options.filters.iter().all(is_shared)) {
        let why = "a canary cannot have different restrictions from its main Ingress";
        return plan.warn(&reader.subject, "Conflict", format!("{} is not used: {why}", entry.describe()));
    }
    main.rules = canary.split(&main.rules[0], &reader.target(plan, entry, &main.owner.options));
    main.has_canary = true;
}

fn path_rank(entry: &Entry<'_>, tier: Tier) -> Rank {
    Rank::Path(Reverse(entry.text().len()), tier)
}

fn regex_error(path: &PathMatch) -> Option<String> {
    if let PathMatch::Regex(pattern) = path { table::regex(pattern).err() } else { None }
}

fn name(reader: &Reader<'_>) -> String {
    format!("{}/{}", reader.namespace(), reader.subject.name)
}
