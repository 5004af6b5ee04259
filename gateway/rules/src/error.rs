//! Why a part of an Ingress, a route or a class cannot be used. Each message is a sentence for a status or an event.

use trireme_controlloop::ObjectKey;
use trireme_x509::private_key::KeyError;

use crate::class_annotations::{HOST_PORT_NAMESPACES, HOST_PORTS};

/// An annotation or a setting that has both a syntax and a reference to another object can be wrong in either.
#[derive(Debug, thiserror::Error)]
pub enum AnnotationError {
    #[error(transparent)]
    Reference(#[from] ReferenceError),
    #[error(transparent)]
    Value(#[from] ValueError),
}

/// The value is well-formed, but the object that it names is missing, forbidden or unusable.
#[derive(Clone, Debug, thiserror::Error)]
pub enum ReferenceError {
    // Missing.
    #[error("the {kind} {key} does not exist")]
    NotFound { kind: &'static str, key: ObjectKey },
    #[error("the Service {service} has no TCP port {number}")]
    PortNumberNotFound { service: ObjectKey, number: i64 },
    #[error("the Service {service} has no TCP port with the name {name:?}")]
    PortNameNotFound { service: ObjectKey, name: String },
    #[error("the Service {0} has no TCP port")]
    NoTcpPort(ObjectKey),

    // Forbidden.
    #[error("{0} is in another namespace, and the class does not set allow-cross-namespace-resources")]
    CrossNamespaceForbidden(ObjectKey),
    #[error("the Service {0} has the type ExternalName; give it an EndpointSlice instead")]
    ExternalNameForbidden(ObjectKey),
    #[error("the Service {0} has the type ExternalName, and the class does not set allow-external-name-services")]
    ExternalNameForbiddenByClass(ObjectKey),
    #[error("the Service {0} points to the gateway itself, which could cause an endless loop")]
    LoopForbidden(ObjectKey),

    // Unusable.
    #[error("the gateway routes only to Services")]
    NotAService,
    #[error("the ConfigMap {key} has more than {limit_bytes} bytes")]
    ConfigMapTooLarge { key: ObjectKey, limit_bytes: usize },
    #[error("the Secret {secret} cannot be used: {cause}")]
    UnusableCertificate { secret: ObjectKey, cause: CertificateError },
    #[error("the Secret {0} has no certificate in its key ca.crt")]
    NoCaCertificate(ObjectKey),
    #[error("the Secret {0} has no revocation list in PEM in its key ca.crl")]
    UnreadableRevocationList(ObjectKey),
    #[error("the Secret {0} has no key \"auth\"")]
    NoPasswordFile(ObjectKey),
    /// The message names no user, because events must not show parts of a Secret.
    #[error("the Secret {0} has a password that is not hashed with `htpasswd -B`, `-m`, `-2`, `-5` or `-s`")]
    UnsupportedPasswordHash(ObjectKey),
}

/// What is wrong with the certificate or the key in a Secret. "It" in the messages is that Secret.
#[derive(Clone, Debug, thiserror::Error)]
pub enum CertificateError {
    #[error("it has no key {0}")]
    MissingEntry(&'static str),
    #[error("its certificate and key have more than {limit_bytes} bytes")]
    TooLarge { limit_bytes: usize },
    #[error("its tls.crt has no readable certificate in PEM")]
    NoCertificate,
    #[error("its tls.key has no private key in PEM, or the key has a password")]
    NoPrivateKey,
    #[error("its key does not belong to its first certificate")]
    KeyMismatch,
    #[error("{}", KeyError::Unsupported)]
    UnsupportedKey,
}

/// The value itself is invalid, or the class does not allow it. "It" in the messages is that value.
#[derive(Debug, thiserror::Error)]
pub enum ValueError {
    // Templates and headers.
    #[error("it has a line break or another control character")]
    ControlCharacter,
    #[error("the gateway does not support the variable ${0:.40}")]
    UnknownVariable(String),
    #[error("a route cannot change the header {0:?}")]
    UnchangeableHeader(String),
    #[error("the value of the header {0} has a control character")]
    ControlCharacterInHeader(String),
    #[error("the header {0} is not in the global-allowed-response-headers of the class")]
    HeaderNotAllowed(String),
    #[error("{header} in the ConfigMap {config_map}: {cause}")]
    HeaderInConfigMap { header: String, config_map: ObjectKey, cause: Box<ValueError> },

    // Snippets.
    #[error("the class sets allow-snippet-annotations to false")]
    SnippetsNotAllowed,
    #[error("the gateway can follow only directives that change headers")]
    MalformedSnippet,
    #[error("the gateway cannot follow `{0:.60}`, only directives that change headers")]
    UnsupportedDirective(String),
    #[error("the gateway can follow only proxy_set_header here")]
    ResponseHeaderInAuthSnippet,

    // Hosts and paths.
    #[error("{0:?} is not a host name such as www.example.com or *.example.com")]
    InvalidAlias(String),
    #[error("it has more than {limit} names")]
    TooManyAliases { limit: usize },
    #[error("it would redirect / to itself")]
    RootRedirectsToItself,
    #[error("it must start with /")]
    RelativePath,
    #[error("{0:?} is neither a path nor a URL")]
    InvalidRewriteTarget(String),

    // URLs.
    #[error("it must start with http:// or https://")]
    UnsupportedScheme,
    #[error("only a URL for a host of this Ingress may start with a variable")]
    VariableScheme,
    #[error("its host cannot be {0}")]
    VariableHost(String),
    #[error("{0:?} is not a host with an optional port")]
    InvalidHost(String),
    #[error("{0:?} has an invalid port")]
    InvalidPort(String),
    #[error("only a path and a query without spaces may follow the host")]
    InvalidUrlPath,
}

/// A regular expression does not compile. The message is the last line of the compiler's, without its picture of the pattern.
#[derive(Debug, thiserror::Error)]
#[error("{}", .0.to_string().lines().last().unwrap_or_default().trim_start_matches("error: "))]
pub struct RegexError(pub(crate) regex::Error);

/// Why a rule of a Gateway API route is dropped.
#[derive(Debug, thiserror::Error)]
pub enum RuleError {
    #[error(transparent)]
    Value(#[from] ValueError),
    /// `feature` says what `name` is, such as "path type".
    #[error("the gateway does not support the {feature} {name}")]
    Unsupported { feature: &'static str, name: String },
    #[error("{0:?} is not a valid path")]
    InvalidPath(String),
    #[error("{pattern:?} is not a valid regular expression: {cause}")]
    InvalidRegex { pattern: String, cause: RegexError },
    #[error("{0:?} is not a valid header name")]
    InvalidHeaderName(String),
    #[error("{0:?} is not a valid name of a cookie")]
    InvalidCookieName(String),
    #[error("the gateway keeps sessions only in cookies, and limits only the lifetime of a Permanent cookie")]
    UnsupportedSessionPersistence,
    #[error("the gateway sends a request at most {limit} times")]
    TooManyAttempts { limit: u32 },
    #[error("repeated for each match and host name, the rules have more than {limit_bytes} bytes")]
    TooLarge { limit_bytes: usize },
}

/// Why a class or a Gateway gets no front, or its front does not get a port.
#[derive(Debug, thiserror::Error)]
pub enum FrontError {
    #[error("the parameters of its class must be a ConfigMap, with scope: Namespace")]
    ParametersNotAConfigMap,
    #[error("the Service {0} exists and belongs to something else; delete it, or use another name")]
    ServiceNameTaken(ObjectKey),
    #[error("the class has the annotation {HOST_PORTS}: {0:?}; write it as \"80,443\"")]
    InvalidHostPorts(String),
    #[error("the annotation {HOST_PORT_NAMESPACES} of the class keeps this namespace off the nodes' ports")]
    NamespaceNotAllowed,
    #[error("the annotation {HOST_PORTS} of the class does not allow port {0} of the nodes")]
    HostPortNotAllowed(u16),
    #[error("port {port} of the nodes belongs to {holder}; a pool for load balancers gives each its own address")]
    HostPortTaken { port: u16, holder: String },
    #[error("the gateway has no free port")]
    NoFreePort,
}
