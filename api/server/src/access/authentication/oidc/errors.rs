//! What can be wrong with an `AuthenticationConfiguration`, and with the claims of a token.

use trireme_cel::{CompileError, EvalError};
use trireme_text::yaml;

use crate::http::body::BoxError;

/// A message starts with the path of the wrong field where there is one, so that its line in the file can be found.
#[derive(Debug, thiserror::Error)]
pub enum AuthenticationConfigError {
    #[error(transparent)]
    Yaml(#[from] yaml::Error),
    #[error(transparent)]
    Json(#[from] serde_json::Error),
    #[error("expected `apiVersion: apiserver.config.k8s.io/v1` and `kind: AuthenticationConfiguration`")]
    WrongType,
    #[error("anonymous: `conditions` need `enabled: true`")]
    AnonymousConditions,
    #[error("jwt[{index}].{error}")]
    Issuer { index: usize, error: IssuerConfigError },
    #[error("jwt[{index}]: give at most {limit} issuers, and each only once")]
    RepeatedOrTooManyIssuers { index: usize, limit: usize },
}

/// A mistake in one item of `jwt`. Each `path` is relative to that item.
#[derive(Debug, thiserror::Error)]
pub enum IssuerConfigError {
    #[error("issuer.audiences: give one, or several with `audienceMatchPolicy: MatchAny`")]
    Audiences,
    #[error("issuer.{field}: must start with https://, and have no user, query or fragment")]
    Url { field: &'static str },
    #[error("issuer: {0}")]
    Ca(BoxError),
    #[error("claimMappings.username: give `claim` or `expression`")]
    NoUsername,
    #[error("claimMappings.username: with claims.email, a rule must also check claims.email_verified")]
    UnverifiedEmail,
    #[error("{path}: give either `claim` and `requiredValue`, or `expression` and `message`")]
    MixedValidationRule { path: String },
    #[error("{path}: `key` must be unique, in lower case and under your own domain, as in example.com/team")]
    ExtraKey { path: String },
    #[error("{path}: `claim` needs a `prefix`, which can be \"\"")]
    NoPrefix { path: String },
    #[error("{path}: `expression` excludes `claim` and `prefix`")]
    MixedMapping { path: String },
    #[error("{path}: the expression must evaluate to bool")]
    NotBool { path: String },
    #[error("{path}: {}", first_line(.error))]
    Expression { path: String, error: CompileError },
}

/// The other lines of a compiler's error draw the position in the source.
fn first_line(error: &CompileError) -> String {
    error.to_string().lines().next().unwrap_or_default().to_owned()
}

/// Why the claims of a verified token yield no user.
#[derive(Debug, thiserror::Error)]
pub enum ClaimsError {
    #[error("required claim {claim} is missing or has a different value")]
    RequiredClaim { claim: String },
    #[error("validation expression '{expression}' failed: {message}")]
    RuleViolated { expression: String, message: String },
    #[error(transparent)]
    RuleFailed(#[from] EvalError),
    #[error("email not verified")]
    EmailNotVerified,
    #[error("the username is empty")]
    EmptyUsername,
    #[error("username: {0}")]
    Username(MappingError),
    #[error("uid: {0}")]
    Uid(MappingError),
    #[error("groups: {0}")]
    Groups(MappingError),
    #[error("extra {key}: {error}")]
    Extra { key: String, error: MappingError },
}

/// Why one of the `claimMappings` has no value.
#[derive(Debug, thiserror::Error)]
pub enum MappingError {
    #[error(transparent)]
    Evaluation(#[from] EvalError),
    #[error("expected a string")]
    NotAString,
    #[error("expected a string or a list of strings")]
    NotStrings,
}
