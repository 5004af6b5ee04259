//! The scores that are normalized over the feasible nodes, computed once for each bucket.

use std::collections::BTreeSet;

use super::buckets::{Member, Traits};
use crate::{
    plugins::{
        normalize::{normalize, normalize_range, normalize_reversed, normalize_spread},
        topology_spread::{raw_score, zone_penalty},
    },
    profile::Weights,
    tallies::{
        Tallies,
        rule::Effect,
        tally::{Cell, Tally},
    },
};

/// A bucket whose nodes pass all filters.
pub type Feasible<'a> = (&'a Traits, &'a BTreeSet<Member>);

/// The weighted sum for each bucket, in the same order.
pub fn shared_scores(buckets: &[Feasible<'_>], tallies: &Tallies, weights: &Weights) -> Vec<i64> {
    let each = |score: &dyn Fn(&Traits) -> i64| -> Vec<i64> { buckets.iter().map(|(traits, _)| score(traits)).collect() };
    let mut totals = vec![0; buckets.len()];
    for (weight, scores) in [
        (weights.taint_toleration, normalize_reversed(each(&|traits| traits.untolerated_preferences))),
        (weights.node_affinity, normalize(each(&|traits| traits.preferred_affinity))),
        (weights.inter_pod_affinity, normalize_range(each(&|traits| preferences(traits, tallies)))),
        (weights.topology_spread, spread_scores(buckets, tallies)),
        (weights.dynamic_resources, normalize(each(&|traits| *traits.devices.as_ref().unwrap_or(&0)))),
        (-zone_penalty(weights), zone_excess(buckets, tallies)),
    ] {
        for (total, score) in totals.iter_mut().zip(scores) {
            *total += weight * score;
        }
    }
    totals
}

fn preferences(traits: &Traits, tallies: &Tallies) -> i64 {
    let mut sum = 0;
    for (tally, cell) in tallies.0.iter().zip(&traits.cells) {
        if let Effect::Preference { weight } = tally.rule.effect {
            sum += weight * tally.pods(*cell).unwrap_or(0);
        }
    }
    sum
}

/// The tallies of the soft spread constraints, each with its position and its `maxSkew`.
fn soft_constraints(tallies: &Tallies) -> impl Iterator<Item = (usize, &Tally, i64)> {
    tallies.0.iter().enumerate().filter_map(|(at, tally)| match tally.rule.effect {
        Effect::SoftSpread { max_skew } => Some((at, tally, max_skew)),
        _ => None,
    })
}

/// Empty without soft constraints.
fn spread_scores(buckets: &[Feasible<'_>], tallies: &Tallies) -> Vec<i64> {
    let Some((_, first, _)) = soft_constraints(tallies).next() else { return Vec::new() };
    let is_scored = |traits: &Traits| {
        !first.rule.inclusion.requires_keys() || soft_constraints(tallies).all(|(at, ..)| traits.cells[at] != Cell::Unlabeled)
    };
    let mut raw: Vec<Option<f64>> = buckets.iter().map(|(traits, _)| is_scored(traits).then_some(0.0)).collect();
    for (at, tally, max_skew) in soft_constraints(tallies) {
        let mut shared = BTreeSet::new();
        let mut alone = 0;
        for (traits, members) in buckets.iter().filter(|(traits, _)| is_scored(traits)) {
            match traits.cells[at] {
                Cell::Shared(domain) => _ = shared.insert(domain),
                Cell::Unlabeled if !tally.counts_single_nodes() => {}
                Cell::Unlabeled | Cell::Alone(_) => alone += members.len(),
            }
        }
        for (score, (traits, _)) in raw.iter_mut().zip(buckets) {
            if let (Some(score), Some(pods)) = (score, tally.pods(traits.cells[at])) {
                *score += raw_score(pods, shared.len() + alone, max_skew);
            }
        }
    }
    normalize_spread(&raw)
}

/// How many more pods each bucket's zone has than the zone with the fewest. Empty without that rule.
fn zone_excess(buckets: &[Feasible<'_>], tallies: &Tallies) -> Vec<i64> {
    let Some(at) = tallies.0.iter().position(|tally| tally.rule.effect == Effect::ZonePenalty) else { return Vec::new() };
    let pods = buckets.iter().map(|(traits, _)| tallies.0[at].pods(traits.cells[at]));
    let fewest = pods.clone().flatten().min().unwrap_or(0);
    pods.map(|pods| pods.map_or(0, |pods| pods - fewest)).collect()
}
