//! Why a certificate is refused. The texts are Go's, so that a search for one finds its remedies.

use jiff::Timestamp;

/// A certificate, a key or a request cannot be read. The text names the part.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("x509: malformed {0}")]
pub struct Malformed(pub &'static str);

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum VerifyError {
    #[error(transparent)]
    Malformed(#[from] Malformed),
    #[error("x509: certificate has expired or is not yet valid: current time {now:.0} is after {not_after}")]
    Expired { now: Timestamp, not_after: Timestamp },
    #[error("x509: certificate has expired or is not yet valid: current time {now:.0} is before {not_before}")]
    NotValidYet { now: Timestamp, not_before: Timestamp },
    #[error("x509: unhandled critical extension")]
    UnhandledExtension,
    #[error("x509: certificate signed by unknown authority")]
    UnknownIssuer,
    /// A trusted certificate has the name of the issuer, but did not sign this one or may not sign.
    #[error("x509: certificate signed by unknown authority (possibly because {why}, for the candidate {issuer:?})")]
    UnusableIssuer { issuer: String, why: &'static str },
    #[error("x509: too many intermediates for path length constraint")]
    TooManyIntermediates,
    #[error("x509: signature check attempts limit reached while verifying certificate chain")]
    TooManySignatures,
    #[error("x509: certificate specifies an incompatible key usage")]
    WrongPurpose,
    #[error("x509: a root or intermediate certificate is not authorized to sign for this name: {0}")]
    ForbiddenName(String),
    #[error("x509: the chain has no certificate policy in common, but a CA requires one")]
    NoPolicy,
    #[error("x509: certificate relies on legacy Common Name field, use SANs instead")]
    OnlyCommonName,
    #[error("x509: certificate is not valid for any names, but wanted to match {0}")]
    NoNames(String),
    #[error("x509: cannot validate certificate for {0} because it doesn't contain any IP SANs")]
    NoAddresses(String),
    #[error("x509: certificate is valid for {valid}, not {wanted}")]
    WrongName { valid: String, wanted: String },
    #[error("x509: certificate has an RSA key of more than 8192 bits")]
    KeyTooLarge,
}
