//! The Kubernetes API server: the REST API over a replicated store. It owns routing, authentication, authorization, admission,
//! the watch cache, tables, discovery and the generic verbs. It never knows RocksDB or Raft, and it names only the few kinds that
//! have special subresources or admission. Start with [`ApiServer`], then read [`handle`](mod@handle), which processes each
//! request, then any file in `verbs/`.

#![forbid(unsafe_code)]
#![expect(clippy::result_large_err, reason = "an error ends its request; it is not on a hot path")]

mod action;
mod admission;
mod answer;
mod api_server;
mod audit_notes;
mod authentication;
mod authorization;
mod body;
mod bootstrap;
mod cache;
mod caller;
mod config;
mod context;
mod conversion;
mod decode_body;
mod discovery;
mod entity_tag;
mod expiring_cache;
mod flow_control;
mod form;
mod handle;
mod health;
mod http_client;
mod http_headers;
mod http_upgrade;
mod key_routes;
mod keys;
mod kubeconfig_webhook;
mod lane;
mod list_body;
mod loop_rights;
mod metadata;
mod metrics;
mod negotiate;
mod node_agent;
mod node_client;
mod openapi;
mod own_writes;
mod ownership;
mod phases;
mod pieces;
mod pod_dialer;
mod pod_security;
mod proxy;
mod read_barrier;
mod reconcile;
mod references;
mod request;
mod respond;
mod response_options;
mod review_status;
mod review_webhook;
mod router;
mod security_config;
mod serve;
mod service;
mod service_account;
mod service_cidr;
mod service_endpoint;
mod store_error;
mod stored_json;
mod stream_limit;
mod subresource;
mod table;
mod unstored;
mod user;
mod verbs;
mod watch_frames;
mod watched_file;
mod webhook_client;
mod webhook_connections;
mod webhook_http;
mod work_pool;
mod write;

pub use api_server::ApiServer;
pub use authentication::{oidc::AuthenticationFile, token_file::TokenFile};
pub use body::{BodyError, BoxError, RequestBody, ResponseBody};
pub use bootstrap::BootstrapError;
pub use config::{ApiServerConfig, NodeClientConfig, NodeReach, VersionInfo};
pub use context::{CONTROLLER_MANAGER, RequestContext, SCHEDULER};
pub use kubeconfig_webhook::KubeconfigWebhook;
pub use pod_security::PodSecurityConfig;
pub use review_webhook::ReviewSettings;
pub use security_config::SecurityConfig;
pub use serve::ServeError;
pub use service::ApiService;
pub use service_account::{claims::LEGACY_ISSUER, config::ServiceAccountConfig, signing_key::SigningKey};
pub use service_cidr::{ConfigError, ServiceCidrs};
pub use user::UserInfo;
pub use watched_file::{FileError, WatchedFile, WatchedFiles};
