//! The authorizers in their order: the group `system:masters`, the Node authorizer, RBAC, which decide from the caches, and the
//! webhook.
//!
//! Invariant: a known user is only refused by caches that have every write which was acknowledged before the request.
//! Invariant: a role gives no access to a resource later than [`STALE_POLICY_LIMIT`] after it was taken away.

use std::time::Duration;

use tokio::time::{Instant, timeout};
use trireme_kinds::status::Status;
use trireme_transport::identity::MASTERS;

use super::{Attributes, Decision, decision::Reason, node, rbac::describe_missing, webhook};
use crate::{
    access::Access,
    caller::user::{ANONYMOUS, UserInfo},
};

/// How long a master relies on its roles without a confirmation by the leader.
const STALE_POLICY_LIMIT: Duration = Duration::from_secs(10);
/// How long a request waits for that confirmation. This is enough for an election.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(5);
/// The admin of a namespace can bind any number of large roles. Other requests run after this many comparisons.
const COMPARISONS_BETWEEN_YIELDS: usize = 20_000;

/// The default role that lets everyone read [`PUBLIC_URLS`], and its binding.
const PUBLIC_ROLE: &str = "system:public-info-viewer";
const PUBLIC_URLS: &[&str] = &["/healthz", "/livez", "/readyz", "/version", "/version/"];

impl Access {
    /// Decides whether a user may do something.
    pub async fn authorize(&self, user: &UserInfo, attributes: &Attributes<'_>) -> Decision {
        let decision = self.decide(user, attributes).await;
        let may_be_revoked =
            matches!(decision, Decision::Allow(Reason::Rbac(_))) && attributes.url.is_none() && self.is_policy_stale();
        if decision.is_allowed() && !may_be_revoked {
            return decision;
        }
        // Boxed, so that the future of every request stays small.
        Box::pin(self.decide_again(user, attributes, decision)).await
    }

    /// A short cut for callers that need no reason. If it is false, [`Access::authorize`] decides.
    pub fn is_allowed_by_a_role(&self, user: &UserInfo, attributes: &Attributes<'_>) -> bool {
        // No authorizer before RBAC can deny.
        self.rbac.allows_quickly(user, attributes) && !self.is_policy_stale()
    }

    /// # Errors
    /// 403 with Kubernetes' message, or 503 on a master that cannot tell whether its roles are current.
    pub async fn require(&self, user: &UserInfo, attributes: &Attributes<'_>) -> Result<(), Status> {
        self.authorize(user, attributes).await.into_result(|why| attributes.forbidden(&user.name, why))
    }

    /// Asks all authorizers once, with the caches as they are.
    pub(super) async fn decide(&self, user: &UserInfo, attributes: &Attributes<'_>) -> Decision {
        match (self.decide_from_caches(user, attributes).await, &self.config.authorization_webhook) {
            (undecided @ Decision::NoOpinion(_), Some(webhook)) => {
                let response = Box::pin(webhook::authorize(webhook, user, attributes, self.objects.now())).await;
                undecided.or_else(|| response)
            }
            (decision, _) => decision,
        }
    }

    async fn decide_again(&self, user: &UserInfo, attributes: &Attributes<'_>, first: Decision) -> Decision {
        let caught_up = if first.is_allowed() { self.confirm_policy().await } else { self.catch_up_before_refusal(user).await };
        match caught_up {
            Err(status) => Decision::Failed(status),
            Ok(()) if first.is_allowed() => self.decide(user, attributes).await,
            Ok(()) => Some(self.decide_from_caches(user, attributes).await).filter(Decision::is_allowed).unwrap_or(first),
        }
    }

    async fn decide_from_caches(&self, user: &UserInfo, attributes: &Attributes<'_>) -> Decision {
        if user.is_in(MASTERS) {
            return Decision::ALLOW;
        }
        match node::authorize(&self.objects, user, attributes) {
            undecided @ Decision::NoOpinion(_) => {
                let by_roles = self.decide_by_roles(user, attributes).await;
                undecided.or_else(|| by_roles)
            }
            decision => decision,
        }
    }

    async fn decide_by_roles(&self, user: &UserInfo, attributes: &Attributes<'_>) -> Decision {
        // A master must answer health checks before it has a leader, and so before it has roles.
        let is_public = attributes.verb == "get" && attributes.url.is_some_and(|url| PUBLIC_URLS.contains(&url));
        if is_public && !self.rbac.has_cluster_role_and_binding(PUBLIC_ROLE) {
            return Decision::ALLOW;
        }
        let held = self.rbac.held_by(user, attributes.namespace);
        let mut comparisons = 0;
        for (grant, rules) in held.roles {
            for rule in rules.iter() {
                if rule.allows(attributes) {
                    return Decision::Allow(Reason::Rbac(grant));
                }
                comparisons += rule.comparisons();
                if comparisons > COMPARISONS_BETWEEN_YIELDS {
                    comparisons = 0;
                    tokio::task::yield_now().await;
                }
            }
        }
        Decision::NoOpinion(describe_missing(&held.missing).map(|text| format!("RBAC: {text}")).unwrap_or_default())
    }

    pub(super) fn is_policy_stale(&self) -> bool {
        self.policy_confirmed_at.lock().is_none_or(|at| at.elapsed() > STALE_POLICY_LIMIT)
    }

    /// Another master may have granted the permission a moment ago. Anonymous callers must not cause work for the leader.
    pub async fn catch_up_before_refusal(&self, user: &UserInfo) -> Result<(), Status> {
        if user.name == ANONYMOUS { Ok(()) } else { self.confirm_policy().await }
    }

    /// Waits until the caches have every acknowledged write.
    pub(super) async fn confirm_policy(&self) -> Result<(), Status> {
        let started = Instant::now();
        let confirmed = timeout(CATCH_UP_TIMEOUT, self.objects.catch_up()).await;
        confirmed.map_err(|_| Status::unavailable("this master cannot confirm that its permissions are current"))??;
        *self.policy_confirmed_at.lock() = Some(started);
        Ok(())
    }
}
