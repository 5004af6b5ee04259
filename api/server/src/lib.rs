//! The Kubernetes API server: the REST API over a replicated store. It owns routing, authentication, authorization, admission,
//! the watch cache, tables, discovery and the generic verbs. It never knows RocksDB or Raft, and it names only the few kinds that
//! have special subresources or admission. Start with [`ApiServer`], then read [`handle`](mod@handle), which lists the steps of a
//! request, then any file in `verbs/`.
//!
//! `docs/architecture.md` has a table of the directories.
//!
//! - **Invariant**: the same request gets the same response as from kube-apiserver, or the difference has a reason in
//!   `api/server/tests/api/parity/`.
//! - **Invariant**: the verbs name no kind. `handle` names the groups of CRDs, of custom metrics, and of the rules for other
//!   requests.
//! - **Invariant**: no request keeps a thread of the async runtime busy for more than a moment, or needs more time or memory than
//!   its size justifies.
//! - **Invariant**: an eviction deletes its pod and charges the disruption budget in one transaction. Only the controller of
//!   budgets gives disruptions back.
//! - **Invariant**: a requested certificate contains only verified values, and never the user or group of a master.

#![forbid(unsafe_code)]
#![expect(clippy::result_large_err, reason = "an error ends its request; it is not on a hot path")]

mod access;
mod admission;
mod aggregation;
mod api_server;
mod bootstrap;
mod caller;
mod config;
mod console;
mod conversion;
mod disconnects;
mod discovery;
mod expiring_cache;
mod fairness;
mod first_catch_up;
mod flow_schemas;
mod handle;
mod health;
mod http;
mod in_process;
mod limits;
mod loops;
mod metric_labels;
mod metrics;
mod metrics_api;
mod node_feed;
mod objects;
mod outbound;
mod query;
mod security_config;
mod serve;
pub mod stored;
mod subresource;
mod unstored;
mod verbs;
mod watched_file;
mod write;

pub use access::{
    audit::{AuditLogSettings, Auditor},
    authentication::{
        oidc::{AuthenticationConfigError, AuthenticationFile},
        token_file::{InvalidTokenLine, TokenFile},
    },
    service_account::{
        claims::LEGACY_ISSUER,
        config::ServiceAccountConfig,
        signing_key::{SigningKey, SigningKeyError},
    },
};
pub use admission::{
    ingress_warnings::IngressReview,
    limited_resources::LimitedResources,
    pod_security::PodSecurityConfig,
    service::{
        cidrs::{ConfigError, ServiceCidrs},
        node_ports::NodePortRange,
    },
    settings::{AdmissionSettings, AdmissionSettingsError},
    switches::PluginSwitches,
};
pub use aggregation::identity::FrontProxy;
pub use api_server::ApiServer;
pub use bootstrap::BootstrapError;
pub use caller::{
    context::{CONTROLLER_MANAGER, RequestContext, SCHEDULER},
    user::UserInfo,
};
pub use config::ApiServerConfig;
pub use console::{Console, ConsoleView};
pub use discovery::version::VersionInfo;
pub use http::body::{BodyError, BoxError, RequestBody, ResponseBody};
pub use in_process::ApiService;
pub use loops::{
    loop_names,
    signer::{SIGNER, SignerConfig},
};
pub use objects::{cache::CachedObject, encryption::Encryption};
pub use outbound::{
    node_client::{KubeletConfig, NodeClientConfig, NodeReach},
    webhook::{kubeconfig::KubeconfigWebhook, review::ReviewSettings},
};
pub use security_config::SecurityConfig;
pub use serve::ServeError;
pub use watched_file::{FileError, WatchedFile, WatchedFiles};
