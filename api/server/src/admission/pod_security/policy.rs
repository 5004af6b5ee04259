//! Levels and versions, and how the labels of a namespace choose them.

use std::fmt;

use trireme_primitives::field::FieldError;

pub const LABEL_PREFIX: &str = "pod-security.kubernetes.io/";

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Level {
    #[default]
    Privileged,
    Baseline,
    Restricted,
}

impl Level {
    fn name(self) -> &'static str {
        match self {
            Self::Privileged => "privileged",
            Self::Baseline => "baseline",
            Self::Restricted => "restricted",
        }
    }

    fn parse(text: &str) -> Result<Self, &'static str> {
        let found = [Self::Privileged, Self::Baseline, Self::Restricted].into_iter().find(|level| level.name() == text);
        found.ok_or("must be one of privileged, baseline, restricted")
    }
}

/// A level, as one version of Kubernetes defines it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Standard {
    pub level: Level,
    /// `None` for `latest`.
    pub minor: Option<i64>,
}

impl Standard {
    pub fn has_rules(self) -> bool {
        self.level != Level::Privileged
    }
}

impl fmt::Display for Standard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.minor {
            Some(minor) => write!(f, "{}:v1.{minor}", self.level.name()),
            None => write!(f, "{}:latest", self.level.name()),
        }
    }
}

fn parse_minor(text: &str) -> Result<Option<i64>, &'static str> {
    let minor = text.strip_prefix("v1.").and_then(|digits| digits.parse().ok());
    let minor = minor.filter(|minor| *minor >= 0 && text == format!("v1.{minor}"));
    if minor.is_some() || text == "latest" { Ok(minor) } else { Err(r#"must be "latest" or "v1.x""#) }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Policy {
    pub enforce: Standard,
    pub audit: Standard,
    pub warn: Standard,
}

const ENFORCE: [&str; 2] = ["pod-security.kubernetes.io/enforce", "pod-security.kubernetes.io/enforce-version"];
const AUDIT: [&str; 2] = ["pod-security.kubernetes.io/audit", "pod-security.kubernetes.io/audit-version"];
const WARN: [&str; 2] = ["pod-security.kubernetes.io/warn", "pod-security.kubernetes.io/warn-version"];

impl Policy {
    /// The labels of the level and the version of each mode, and its standard.
    pub fn modes(self) -> [([&'static str; 2], Standard); 3] {
        [(ENFORCE, self.enforce), (AUDIT, self.audit), (WARN, self.warn)]
    }

    pub fn has_rules(self) -> bool {
        self.modes().iter().any(|(_, standard)| standard.has_rules())
    }

    /// The policy of a namespace, with `self` as the default. Without a level for warnings, users are warned of what is enforced.
    pub fn of_namespace<'a>(self, label: impl Fn(&str) -> Option<&'a str>) -> (Self, Vec<FieldError>) {
        let (mut policy, errors) = self.overridden(&label, |key| format!("metadata.labels[{key}]"));
        let enforced = label(ENFORCE[0]).and_then(|level| Level::parse(level).ok());
        if label(WARN[0]).is_none() && enforced > Some(policy.warn.level) {
            let minor = if label(WARN[1]).is_some() { policy.warn.minor } else { policy.enforce.minor };
            policy.warn = Standard { minor, ..policy.enforce };
        }
        (policy, errors)
    }

    /// An invalid level enforces everything, and reports nothing.
    pub(super) fn overridden<'a>(
        mut self,
        label: impl Fn(&str) -> Option<&'a str>,
        path: fn(&str) -> String,
    ) -> (Self, Vec<FieldError>) {
        let mut errors = Vec::new();
        let mut report = |key: &str, text: &str, why: &str| errors.push(FieldError::invalid(path(key), text, why));
        for ([level, version], standard, if_invalid) in [
            (ENFORCE, &mut self.enforce, Level::Restricted),
            (AUDIT, &mut self.audit, Level::Privileged),
            (WARN, &mut self.warn, Level::Privileged),
        ] {
            if let Some(text) = label(level) {
                standard.level = Level::parse(text).inspect_err(|why| report(level, text, why)).unwrap_or(if_invalid);
            }
            if let Some(text) = label(version) {
                standard.minor = parse_minor(text).inspect_err(|why| report(version, text, why)).unwrap_or(None);
            }
        }
        (self, errors)
    }
}
