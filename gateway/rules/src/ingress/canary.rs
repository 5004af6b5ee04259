//! A canary Ingress takes a part of the requests of another one with the same host and path.

use http::HeaderName;

use super::annotations::Annotations;
use crate::table::{self, Backend, Rule, Target, TextMatch};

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
}

impl Canary {
    pub fn of(annotations: &mut Annotations<'_>) -> Option<Canary> {
        annotations.flag("canary").filter(|is_canary| *is_canary)?;
        let mut name =
            |annotation: &str| annotations.read(annotation, "a name", |text| HeaderName::try_from(text).is_ok().then_some(text));
        let header = name("canary-by-header");
        let cookie = name("canary-by-cookie");
        let value = annotations.text("canary-by-header-value").map(|value| TextMatch::Exact(value.to_owned()));
        let pattern = annotations
            .read("canary-by-header-pattern", "a regular expression", |text| table::regex(text).is_ok().then_some(text));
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
            let matched = |word: &str| TextMatch::Regex(format!("(^|; *){cookie}={word}(;|$)"));
            conditions.extend(words.map(|(word, choice)| ("cookie".to_owned(), matched(word), choice)));
        }
        let total_weight = annotations.number("canary-weight-total").filter(|total| *total > 0).unwrap_or(100);
        let weight = annotations.number::<u32>("canary-weight").unwrap_or_default().min(total_weight);
        Some(Canary { conditions, weight, total_weight })
    }

    /// The rules that replace `main`. They keep its filters.
    pub fn split(&self, main: &Rule, canary: &Target) -> Vec<Rule> {
        let to_canary = |weight| Backend { weight, target: canary.clone(), filters: Vec::new() };
        let mut rules = Vec::new();
        for (header, matched, choice) in &self.conditions {
            let mut rule = main.clone();
            rule.matches.headers.push((header.clone(), matched.clone()));
            if *choice == Choice::Canary {
                rule.backends = vec![to_canary(1)];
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
