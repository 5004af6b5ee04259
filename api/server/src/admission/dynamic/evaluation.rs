//! Evaluates the expressions of a policy or of match conditions for one request.
//!
//! Most are so cheap that they run on the request's own thread. The others start again on the work pool. Evaluation cannot wait,
//! so it also starts again after the authorizer has decided the access checks that it needs.

use std::{
    borrow::Cow,
    cell::{Cell, RefCell},
    collections::HashMap,
    sync::Arc,
};

use serde_json::Value;
use trireme_cel::{AccessCheck, AccessDecision};

use super::{
    expression::{Evaluator, Inputs, Needs},
    matching::Subject,
    request::Request,
    state::Dynamic,
    view::View,
};
use crate::{
    access::authorization::{Attributes, Decision},
    caller::user::UserInfo,
    limits::caller_class::CallerClass,
};

/// About a millisecond. One question to the authorizer costs more.
const LIGHT_BUDGET: u64 = 20_000;

impl<'a> Inputs<'a> {
    pub fn new(subject: &Subject<'_>, view: &'a View<'_>, params: &'a Value, needs: Needs) -> Self {
        let request = subject.request;
        let namespace = if needs.namespace && request.namespace.is_some() { subject.namespace().ok() } else { None };
        Self {
            object: Cow::Borrowed(&view.object),
            old: Cow::Borrowed(&view.old),
            params: Cow::Borrowed(params),
            request: if needs.request { request.to_json(&view.resource) } else { Value::Null },
            namespace: namespace.map(|namespace| namespace.value()).unwrap_or_default(),
            request_resource: AccessCheck::default(),
        }
    }

    fn into_owned(self, request: &Request<'_>) -> Inputs<'static> {
        let owned = |value: Cow<'_, Value>| Cow::Owned(value.into_owned());
        let request_resource = AccessCheck {
            group: request.resource.group.clone(),
            resource: request.resource.plural.clone(),
            subresource: request.subresource.to_owned(),
            namespace: request.namespace_name().to_owned(),
            name: request.name.to_owned(),
            ..AccessCheck::default()
        };
        let Self { object, old, params, request, namespace, .. } = self;
        Inputs { object: owned(object), old: owned(old), params: owned(params), request, namespace, request_resource }
    }
}

type Decisions = HashMap<AccessCheck, AccessDecision>;

/// One run of a job.
struct Run<T> {
    result: T,
    has_run_out: bool,
    /// The access checks that the authorizer has not decided yet. If there are any, the result is only a guess.
    undecided: Vec<AccessCheck>,
}

fn run<T>(inputs: &Inputs<'_>, decisions: &Decisions, budget_limit: u64, job: impl Fn(&Evaluator<'_>) -> T) -> Run<T> {
    let undecided = RefCell::new(Vec::new());
    let authorize = |check: &AccessCheck| {
        decisions.get(check).cloned().unwrap_or_else(|| {
            undecided.borrow_mut().push(check.clone());
            AccessDecision::default()
        })
    };
    let evaluator = Evaluator { inputs, authorize: &authorize, budget_limit, has_run_out: Cell::new(false) };
    Run { result: job(&evaluator), has_run_out: evaluator.has_run_out.get(), undecided: undecided.take() }
}

impl Dynamic {
    /// `job` can be called several times.
    pub(super) async fn evaluate<T, Job>(&self, request: &Request<'_>, inputs: Inputs<'_>, job: Job) -> T
    where
        T: Send + 'static,
        Job: Fn(&Evaluator<'_>) -> T + Clone + Send + Sync + 'static,
    {
        tokio::task::consume_budget().await;
        let mut decisions = Decisions::new();
        let light = run(&inputs, &decisions, LIGHT_BUDGET, &job);
        if !light.has_run_out {
            return light.result;
        }
        let inputs = Arc::new(inputs.into_owned(request));
        loop {
            let work = {
                let inputs = inputs.clone();
                let decisions = decisions.clone();
                let job = job.clone();
                move || run(&inputs, &decisions, u64::MAX, job)
            };
            let full = self.work_pool.run(CallerClass::for_caller(request.context), work).await;
            if full.undecided.is_empty() {
                return full.result;
            }
            for check in full.undecided {
                let decision = Box::pin(self.decide(&request.context.user, &check)).await;
                decisions.insert(check, decision);
            }
        }
    }

    async fn decide(&self, caller: &UserInfo, check: &AccessCheck) -> AccessDecision {
        let account = check.account.as_ref().map(|(namespace, name)| UserInfo::service_account(namespace, name));
        let attributes = Attributes {
            verb: &check.verb,
            url: check.path.as_deref(),
            group: &check.group,
            version: "*",
            resource: &check.resource,
            subresource: &check.subresource,
            namespace: &check.namespace,
            name: &check.name,
            field_selector: &check.field_selector,
            label_selector: &check.label_selector,
        };
        match self.access.authorize(account.as_ref().unwrap_or(caller), &attributes).await {
            Decision::Failed(status) => AccessDecision { error: status.message, ..AccessDecision::default() },
            decision => AccessDecision { is_allowed: decision.is_allowed(), reason: decision.reason(), error: String::new() },
        }
    }
}
