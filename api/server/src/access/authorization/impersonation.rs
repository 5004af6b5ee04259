//! User impersonation: the `Impersonate-*` headers (`kubectl --as`).
//!
//! The verb `impersonate` gives all permissions of the other user. Constrained impersonation (KEP-5284) needs two permissions
//! instead: `impersonate:MODE` for the identity, and `impersonate-on:MODE:VERB` for the request.

use http::{HeaderMap, HeaderName};
use trireme_kinds::{features::Gate, status::Status};
use trireme_primitives::names;
use trireme_transport::identity::{MASTERS, NODES};

use super::Attributes;
use crate::{
    access::Access,
    caller::user::{ANONYMOUS, AUTHENTICATED, NODE_USER_PREFIX, UNAUTHENTICATED, UserInfo, service_account},
    query::percent_decode,
};

const HEADER_PREFIX: &str = "impersonate-";
const AUTHENTICATION_GROUP: &str = "authentication.k8s.io";
/// The extra field in which the token of a pod names its node.
/// From this number of groups or extra values on, a permission for the name `*` stands for all of them.
const WILDCARD_FROM_VALUES: usize = 4;

/// A way in which impersonation can be permitted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Mode {
    /// A pod acts as the node that it runs on.
    AssociatedNode,
    ArbitraryNode,
    ServiceAccount,
    UserInfo,
    Unconstrained,
}

impl Mode {
    /// The modes that can permit this identity, in the order in which they are tried.
    fn candidates(caller: &UserInfo, wanted: &UserInfo) -> &'static [Self] {
        let is_only_name = wanted.uid.is_empty() && wanted.groups.is_empty() && wanted.extra.is_empty();
        match (node(&wanted.name), service_account(&wanted.name)) {
            (None, None) => &[Self::UserInfo, Self::Unconstrained],
            _ if !is_only_name => &[Self::Unconstrained],
            (Some(node), _) if caller.is_account_on(node) => &[Self::AssociatedNode, Self::ArbitraryNode, Self::Unconstrained],
            (Some(_), _) => &[Self::ArbitraryNode, Self::Unconstrained],
            (None, Some(_)) => &[Self::ServiceAccount, Self::Unconstrained],
        }
    }

    fn verb(self) -> &'static str {
        match self {
            Self::AssociatedNode => "impersonate:associated-node",
            Self::ArbitraryNode => "impersonate:arbitrary-node",
            Self::ServiceAccount => "impersonate:serviceaccount",
            Self::UserInfo => "impersonate:user-info",
            Self::Unconstrained => "impersonate",
        }
    }
}

impl Access {
    /// The user that the headers impersonate, if any, and the verb that permits it if that is a constrained one.
    ///
    /// # Errors
    /// 403 for a caller that may not impersonate this user for this request, 400 for headers without a user.
    pub async fn impersonated(
        &self,
        caller: &UserInfo,
        headers: &HeaderMap,
        request: &Attributes<'_>,
    ) -> Result<Option<(UserInfo, Option<&'static str>)>, Status> {
        let Some(wanted) = wanted_user(headers)? else { return Ok(None) };
        let mode = Box::pin(Attempt { access: self, caller, wanted: &wanted, request }.authorize()).await?;
        Ok(Some((with_implied_groups(wanted, mode), (mode != Mode::Unconstrained).then(|| mode.verb()))))
    }
}

struct Attempt<'a> {
    access: &'a Access,
    caller: &'a UserInfo,
    wanted: &'a UserInfo,
    request: &'a Attributes<'a>,
}

impl Attempt<'_> {
    /// Most callers are refused in one mode and permitted in another, so the caches only catch up when all modes have failed.
    async fn authorize(self) -> Result<Mode, Status> {
        match self.find_mode().await {
            Ok(mode) if self.caller.is_in(MASTERS) || !self.access.is_policy_stale() => return Ok(mode),
            Ok(_) => self.access.confirm_policy().await?,
            Err(_) => self.access.catch_up_before_refusal(self.caller).await?,
        }
        self.find_mode().await
    }

    /// The first mode that permits the attempt, or the error of the first that was tried.
    async fn find_mode(&self) -> Result<Mode, Status> {
        let has_constraints = self.access.objects.feature_gates().is_on(Gate::ConstrainedImpersonation);
        let mut first_error = None;
        for &mode in if has_constraints { Mode::candidates(self.caller, self.wanted) } else { &[Mode::Unconstrained] } {
            match self.check(mode).await {
                Ok(()) => return Ok(mode),
                Err(status) => first_error = first_error.or(Some(status)),
            }
        }
        Err(first_error.expect("there is at least one mode"))
    }

    async fn check(&self, mode: Mode) -> Result<(), Status> {
        let wanted = self.wanted;
        let verb = mode.verb();
        if let Some((_, constraint)) = verb.split_once(':') {
            let verb = format!("impersonate-on:{constraint}:{}", self.request.verb);
            self.require(Attributes { verb: &verb, ..*self.request }).await?;
        }
        let detail = Attributes { verb, group: AUTHENTICATION_GROUP, version: "v1", ..Attributes::default() };
        let identity = if mode == Mode::Unconstrained { Attributes { group: "", ..detail } } else { detail };
        let (resource, namespace, name) = match (mode, node(&wanted.name), service_account(&wanted.name)) {
            (Mode::AssociatedNode, ..) => ("nodes", "", "*"),
            (Mode::ArbitraryNode, Some(name), _) => ("nodes", "", name),
            (.., Some((namespace, name))) => ("serviceaccounts", namespace, name),
            _ => ("users", "", wanted.name.as_str()),
        };
        self.require(Attributes { resource, namespace, name, ..identity }).await?;
        if !wanted.uid.is_empty() {
            self.require(Attributes { resource: "uids", name: &wanted.uid, ..detail }).await?;
        }
        self.check_groups(mode, Attributes { resource: "groups", ..identity }).await?;
        self.check_extra(mode, Attributes { resource: "userextras", ..detail }).await
    }

    async fn check_groups(&self, mode: Mode, groups: Attributes<'_>) -> Result<(), Status> {
        if mode != Mode::Unconstrained {
            let banned = [("", "empty string"), (MASTERS, MASTERS)].into_iter().find(|(name, _)| self.wanted.is_in(name));
            if let Some((name, described)) = banned {
                let why = format!("impersonating the {described} group is not allowed");
                return Err(Attributes { name, ..groups }.forbidden(&self.caller.name, &why));
            }
            if self.wanted.groups.len() >= WILDCARD_FROM_VALUES && self.require(Attributes { name: "*", ..groups }).await.is_ok()
            {
                return Ok(());
            }
        }
        for name in &self.wanted.groups {
            self.require(Attributes { name, ..groups }).await?;
        }
        Ok(())
    }

    async fn check_extra(&self, mode: Mode, extras: Attributes<'_>) -> Result<(), Status> {
        let wanted = &self.wanted.extra;
        if mode != Mode::Unconstrained {
            if let Some(fault) = wanted.iter().find_map(|(key, values)| fault_of_extra(key, values)) {
                return Err(extras.forbidden(&self.caller.name, &format!("impersonating {fault} in extra is not allowed")));
            }
            let count: usize = wanted.values().map(Vec::len).sum();
            if count >= WILDCARD_FROM_VALUES && self.require(Attributes { subresource: "*", name: "*", ..extras }).await.is_ok() {
                return Ok(());
            }
        }
        for (subresource, values) in wanted {
            for name in values {
                self.require(Attributes { subresource, name, ..extras }).await?;
            }
        }
        Ok(())
    }

    async fn require(&self, attributes: Attributes<'_>) -> Result<(), Status> {
        // A request can have many headers.
        tokio::task::consume_budget().await;
        self.access.decide(self.caller, &attributes).await.into_result(|why| attributes.forbidden(&self.caller.name, why))
    }
}

/// A key must be a domain with a path, in lower case.
fn fault_of_extra(key: &str, values: &[String]) -> Option<&'static str> {
    let is_allowed =
        |letter: char| letter.is_ascii_lowercase() || letter.is_ascii_digit() || "/-._~%!$&'()*+,;=:".contains(letter);
    match key.split_once('/') {
        Some((domain, path))
            if names::is_dns1123_subdomain(domain).is_empty() && !path.is_empty() && path.chars().all(is_allowed) =>
        {
            values.iter().any(String::is_empty).then_some("the empty string value")
        }
        _ => Some("an invalid key"),
    }
}

fn wanted_user(headers: &HeaderMap) -> Result<Option<UserInfo>, Status> {
    let mut wanted = UserInfo::default();
    for header in headers.keys().map(HeaderName::as_str) {
        let Some(field) = header.strip_prefix(HEADER_PREFIX) else { continue };
        let values: Result<Vec<_>, _> =
            headers.get_all(header).iter().map(|value| String::from_utf8(value.as_bytes().into())).collect();
        let values = values.map_err(|_| Status::bad_request(format!("the header {header} is not text")))?;
        match (field, field.strip_prefix("extra-")) {
            ("user", _) => wanted.name = values.into_iter().next().unwrap_or_default(),
            ("uid", _) => wanted.uid = values.into_iter().next().unwrap_or_default(),
            ("group", _) => wanted.groups = values,
            (_, Some(key)) => {
                wanted.extra.entry(percent_decode(key).unwrap_or_else(|| key.to_owned())).or_default().extend(values)
            }
            _ => {}
        }
    }
    match wanted.name.as_str() {
        "" if wanted == UserInfo::default() => Ok(None),
        "" => Err(Status::bad_request("requested a UID, groups or extra fields without impersonating a user name")),
        _ => Ok(Some(wanted)),
    }
}

fn node(user: &str) -> Option<&str> {
    user.strip_prefix(NODE_USER_PREFIX).filter(|name| names::is_dns1123_subdomain(name).is_empty())
}

/// Adds the groups that authentication would have given to the user.
fn with_implied_groups(mut user: UserInfo, mode: Mode) -> UserInfo {
    if matches!(mode, Mode::AssociatedNode | Mode::ArbitraryNode) {
        user.groups = vec![NODES.to_owned()];
    } else if user.groups.is_empty()
        && let Some((namespace, name)) = service_account(&user.name)
    {
        user.groups = UserInfo::service_account(namespace, name).groups;
    }
    let implied = if user.name == ANONYMOUS { UNAUTHENTICATED } else { AUTHENTICATED };
    if !user.is_in(implied) && !user.is_in(UNAUTHENTICATED) {
        user.groups.push(implied.to_owned());
    }
    user
}
