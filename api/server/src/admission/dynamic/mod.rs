//! Admission that the cluster's own objects configure: webhooks and policies. `rules.rs` compiles them when they change, and
//! `steps.rs` has the steps of a request.
//!
//! - **Invariant**: a client's write is stored only if it has passed every webhook and policy that was acknowledged before it.
//! - **Invariant**: no webhook or policy sees the objects that configure them, so a broken one can always be deleted.
//! - **Invariant**: a write holds no lock and no thread while it waits for a webhook.

mod conditions;
mod evaluation;
mod expression;
mod matching;
mod metrics;
mod mutating_policies;
mod parameters;
mod policy;
mod reinvocation;
mod request;
mod rules;
mod state;
mod steps;
mod validating_policies;
mod view;
mod webhook;
mod webhook_calls;
mod webhook_response;
mod webhook_results;

pub use self::{
    metrics::DynamicMetrics,
    reinvocation::Reinvocation,
    request::{Operation, Options, Request},
    rules::{Configurations, GROUP, plugin_of},
    state::Dynamic,
    steps::marker_key,
    webhook_results::WebhookResults,
};
