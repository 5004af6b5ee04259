//! No request that a protected Ingress claims is served by a less specific, open one. The claims follow ingress-nginx: once one
//! Ingress of a host uses expressions, every path of that host is one.

use std::cell::{Cell, RefCell};

use proptest::{prelude::*, sample::select, test_runner::TestRunner};
use regex::Regex;
use serde_json::{Value, json};

use crate::lab::{Lab, yaml};

const LOOK_AHEAD: &str = "/ab?(?!c)";
/// The same in the syntax of the crate `regex`.
const WITHOUT_LOOK_AHEAD: &str = "/a([^c]|$)";
const PATHS: &[&str] = &["/", "/a", "/a/", "/ab", "/a/b", "/b|/a", "/(a|b)", "/ü(.*)", "/[^b].*$", LOOK_AHEAD, "/a(/|$)(.*)"];
const TYPES: &[&str] = &["Exact", "Prefix", "ImplementationSpecific"];
const OPEN: &str = "{}";
const PROTECTIONS: &[&str] = &[
    OPEN,
    OPEN,
    "{auth-type: basic, auth-secret: users}",
    "{auth-snippet: 'deny all;'}",
    "{allowlist-source-range: 10.0.0.0/8}",
];
const PLAIN: &str = "{}";
const INVALID_REWRITE: &str = "{rewrite-target: /$2$unknown}";
const READINGS: &[&str] = &[PLAIN, PLAIN, PLAIN, "{use-regex: true}", "{rewrite-target: /x}", INVALID_REWRITE];
const REQUESTS: &[&str] =
    &["/", "/a", "/A", "/a/", "/ab", "/ac", "/abc", "/a/b", "/A/b/c", "/b", "/c/a", "//%61", "/a%2Fb", "/%C3%BC/x"];

#[derive(Clone, Debug)]
struct Ingress {
    path: &'static str,
    type_: &'static str,
    protection: &'static str,
    reading: &'static str,
}

fn ingress() -> impl Strategy<Value = Ingress> {
    let parts = (select(PATHS), select(TYPES), select(PROTECTIONS), select(READINGS));
    parts.prop_map(|(path, type_, protection, reading)| Ingress { path, type_, protection, reading })
}

impl Ingress {
    fn object(&self, service: &str) -> Value {
        let mut annotations = yaml(self.protection);
        annotations.as_object_mut().unwrap().append(yaml(self.reading).as_object_mut().unwrap());
        json!({ "Ingress": service, "paths": [format!("a.test{} {} {service}", self.path, self.type_)], "annotations": annotations })
    }

    fn is_protected(&self) -> bool {
        self.protection != OPEN || self.reading == INVALID_REWRITE
    }

    fn text(&self) -> &str {
        if self.type_ == "Prefix" && self.path != "/" { self.path.trim_end_matches('/') } else { self.path }
    }

    fn claims(&self, request: &str, has_regex_host: bool) -> bool {
        let decoded = percent_encoding::percent_decode_str(request).decode_utf8_lossy().replace("//", "/");
        let text = self.text();
        let is_plain_match = match self.type_ {
            "Exact" => decoded == text,
            _ if self.reading != PLAIN => false,
            "Prefix" => text == "/" || format!("{decoded}/").starts_with(&format!("{text}/")),
            _ => decoded.starts_with(text),
        };
        let pattern = if self.path == LOOK_AHEAD { WITHOUT_LOOK_AHEAD } else { self.path };
        is_plain_match || (has_regex_host && Regex::new(&format!("(?i)^{pattern}")).unwrap().is_match(&decoded))
    }

    /// Whether its author has asked to serve a request that both match.
    fn may_precede(&self, protected: &Ingress) -> bool {
        // ingress-nginx reads a prefix as if it ended in a slash.
        let specificity = |ingress: &Ingress| (ingress.type_ == "Prefix", ingress.path.len());
        let wins_conflict = self.text() == protected.text() && specificity(self) >= specificity(protected);
        let wins_tie = wins_conflict || protected.type_ == "Exact";
        let length = self.text().len();
        self.type_ == "Exact" || length > protected.text().len() || (length == protected.text().len() && wins_tie)
    }
}

/// Returns how many requests a backend has served.
async fn check(lab: &mut Lab, generated: Vec<Ingress>) -> Result<usize, TestCaseError> {
    let rest = Ingress { path: "/", type_: "Prefix", protection: OPEN, reading: PLAIN };
    let ingresses: Vec<(&str, Ingress)> = ["v1", "v2", "v3"].into_iter().zip(generated).chain([("rest", rest)]).collect();
    lab.apply(&ingresses.iter().map(|(service, ingress)| ingress.object(service)).collect()).await;
    let has_regex_host = ingresses.iter().any(|(_, ingress)| ingress.reading != PLAIN);
    let mut served = 0;
    for request in REQUESTS {
        let response = lab.ask(&format!("ingress GET a.test{request}")).await;
        let Some((_, serving)) = ingresses.iter().find(|(service, _)| response.contains(&format!("backend {service}\n"))) else {
            continue;
        };
        served += 1;
        prop_assert!(!serving.is_protected(), "{} has passed {:?}", request, serving);
        for (_, other) in ingresses.iter().filter(|(_, other)| other.is_protected() && !serving.may_precede(other)) {
            prop_assert!(!other.claims(request, has_regex_host), "{} of {:?} is served by {:?}", request, other, serving);
        }
    }
    Ok(served)
}

#[test]
fn no_request_of_a_protected_ingress_reaches_a_less_specific_open_one() {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let objects = yaml("[{Service: rest}, {Secret: users, texts: {auth: 'ann:{PLAIN}secret'}}]");
    let lab = RefCell::new(runtime.block_on(Lab::with(&objects)));
    let served = Cell::new(0);
    let config = ProptestConfig { cases: 64, failure_persistence: None, ..ProptestConfig::default() };
    let outcome = TestRunner::new(config).run(&prop::collection::vec(ingress(), 3), |generated| {
        served.set(served.get() + runtime.block_on(check(&mut lab.borrow_mut(), generated))?);
        Ok(())
    });
    outcome.unwrap();
    assert!(served.get() > 0, "a gateway that serves nothing would pass too");
}
