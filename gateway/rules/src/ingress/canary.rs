//! A canary Ingress takes a part of the requests of another one with the same host and path.

use crate::{
    annotations::Annotations,
    patterns,
    table::{Backend, Rule, TextMatch},
};

#[derive(Clone, Copy, PartialEq, Eq)]
enum Choice {
    Canary,
    Main,
}

pub struct Canary {
    /// Headers that decide, in the order in which they count.
    conditions: Vec<(String, TextMatch, Choice)>,
    weight: u32,
    total_weight: u32,
    ignores_affinity: bool,
}

impl Canary {
    pub fn read(annotations: &mut Annotations<'_>) -> Option<Canary> {
        if !annotations.is_on("canary") {
            return None;
        }
        let header = annotations.token("canary-by-header");
        let cookie = annotations.token("canary-by-cookie");
        let value = annotations.text("canary-by-header-value").map(|value| TextMatch::Exact(value.to_owned()));
        let pattern = annotations
            .read("canary-by-header-pattern", "a regular expression", |text| patterns::regex(text).is_ok().then_some(text));
        let words = [("always", Choice::Canary), ("never", Choice::Main)];
        let mut conditions = Vec::new();
        if let Some(header) = header {
            match value.or_else(|| pattern.map(|pattern| TextMatch::Regex(pattern.to_owned()))) {
                Some(matched) => conditions.push((header.to_owned(), matched, Choice::Canary)),
                None => {
                    conditions.extend(words.map(|(word, choice)| (header.to_owned(), TextMatch::Exact(word.to_owned()), choice)))
                }
            }
        }
        if let Some(cookie) = cookie.map(regex::escape) {
            for (word, choice) in words {
                conditions.push(("cookie".to_owned(), TextMatch::Regex(format!("(^|; *){cookie}={word}(;|$)")), choice));
            }
        }
        let total_weight = annotations.number::<u32>("canary-weight-total").filter(|total| *total > 0).unwrap_or(100);
        let weight = annotations.number::<u32>("canary-weight").unwrap_or_default().min(total_weight);
        let ignores_affinity = annotations.one_of("affinity-canary-behavior", &["sticky", "legacy"]) == Some("legacy");
        Some(Canary { conditions, weight, total_weight, ignores_affinity })
    }

    /// The rules that replace `main`. They keep its filters.
    pub fn split(&self, main: &Rule, canary: &Backend) -> Vec<Rule> {
        let to_canary = |weight| Backend { weight, is_canary: true, ignores_affinity: self.ignores_affinity, ..canary.clone() };
        let mut rules = Vec::new();
        for (header, matched, choice) in &self.conditions {
            let mut rule = main.clone();
            rule.matches.headers.push((header.clone(), matched.clone()));
            if *choice == Choice::Canary {
                // The main backend takes over while the canary has no endpoint.
                for backend in &mut rule.backends {
                    backend.weight = 0;
                }
                rule.backends.push(to_canary(1));
            }
            rules.push(rule);
        }
        let mut weighted = main.clone();
        for backend in &mut weighted.backends {
            backend.weight = self.total_weight - self.weight;
        }
        weighted.backends.push(to_canary(self.weight));
        rules.push(weighted);
        rules
    }
}
