//! Keeps the stored table readable for the nodes of release 0.3, which serve it during an upgrade. One filter that they do not
//! know would make them keep the old routes of a whole shard.

use crate::{
    patterns::{enclosing_regex, regex},
    table::{BackendTarget, Filter, Item, PathChange, PathMatch, Rule, UNAVAILABLE},
};

/// Replaces each rule that older nodes cannot follow with a stand-in that contains it.
pub fn add_stand_ins(items: &mut [Item]) {
    for rule in rules(items) {
        if let Some(stand_in) = stand_in(rule) {
            let actual = std::mem::replace(rule, stand_in);
            rule.actual = Some(Box::new(actual));
        }
    }
}

pub fn remove_stand_ins(items: &mut [Item]) {
    for rule in rules(items) {
        if let Some(actual) = rule.actual.take() {
            *rule = *actual;
        }
    }
}

fn rules(items: &mut [Item]) -> impl Iterator<Item = &mut Rule> {
    items.iter_mut().flat_map(|item| match item {
        Item::Host(host) => host.rules.iter_mut(),
        Item::Listener(_) => [].iter_mut(),
    })
}

/// Older nodes leave out what is only a convenience. They return 503 where more is at stake.
fn stand_in(rule: &Rule) -> Option<Rule> {
    let unknown_regex = match &rule.matches.path {
        PathMatch::Regex(pattern) if pattern.contains(['(', '\\', '+', '{']) && regex(pattern).is_err() => Some(pattern),
        _ => None,
    };
    if unknown_regex.is_none() && rule.all_filters().all(is_known) {
        return None;
    }
    let mut is_closed = rule.all_filters().any(|filter| !is_known(filter) && is_essential(filter));
    let mut stand_in = rule.clone();
    stand_in.filters.retain(is_known);
    // They skip a rule whose expression they cannot compile, and its requests would go to an open one.
    if let Some(pattern) = unknown_regex
        && rule.all_filters().any(Filter::restricts_access)
    {
        let written = pattern.trim_start_matches("(?i)^");
        let written = written.strip_prefix("(?:").and_then(|group| group.strip_suffix(')')).unwrap_or(written);
        stand_in.matches.path = PathMatch::Regex(enclosing_regex(written));
        is_closed = true;
    }
    if is_closed {
        stand_in.filters = vec![Filter::Refuse(UNAVAILABLE)];
    }
    for backend in &mut stand_in.backends {
        backend.filters.retain(is_known);
        // No filter acts on a connection that is passed on as it is.
        if is_closed {
            backend.target = BackendTarget::Invalid(UNAVAILABLE);
        }
    }
    Some(stand_in)
}

fn is_essential(filter: &Filter) -> bool {
    filter.restricts_access() || matches!(filter, Filter::Rewrite { .. })
}

fn is_known(filter: &Filter) -> bool {
    match filter {
        Filter::Rewrite { path: Some(PathChange::Template(template)), .. } => {
            !template.ends_with('?') && template.split('$').skip(1).all(|rest| rest.starts_with(|it: char| it.is_ascii_digit()))
        }
        Filter::Refuse(_)
        | Filter::HttpsRedirect(_)
        | Filter::AllowSources(_)
        | Filter::DenySources(_)
        | Filter::RateLimit(_)
        | Filter::Cors(_)
        | Filter::BasicAuth(_)
        | Filter::BodyLimit(_)
        | Filter::RequestHeaders(_)
        | Filter::ResponseHeaders(_)
        | Filter::Redirect(_)
        | Filter::Rewrite { .. }
        | Filter::Mirror { .. } => true,
        _ => false,
    }
}
