//! The scheduler's writes to the API server: bindings, pod conditions, events, and the deletion of preempted pods.

use std::{collections::HashMap, sync::Arc};

use k8s_openapi::api::{core::v1 as core, scheduling::v1alpha2::PodGroup};
use kube::{
    Api, Client,
    api::{DeleteParams, Patch, PatchParams, PostParams, Preconditions},
};
use serde_json::{Value, json};
use trireme_controlloop::{
    EventDetails, EventKind, ObjectKey, Recorder, RecorderSink,
    error::{is_conflict, is_not_found},
};
use trireme_placement::volumes::VolumeWrite;
use trireme_primitives::clock::Clock;

use crate::{
    action::GroupCondition,
    claim_writer::{ClaimWriter, RETRY_DELAY, is_temporary, may_be_applied},
    config::SchedulerConfig,
    pod::PodInfo,
    preemption::PreemptionPlan,
    reports::UnschedulableReport,
};

/// Cheap to clone.
#[derive(Clone)]
pub struct ApiWriter {
    client: Client,
    clock: Arc<dyn Clock>,
    pub claims: ClaimWriter,
    /// By the name of each profile.
    recorders: Arc<HashMap<String, Recorder>>,
}

fn reference(pod: &PodInfo) -> core::ObjectReference {
    core::ObjectReference {
        api_version: Some("v1".to_owned()),
        kind: Some("Pod".to_owned()),
        name: Some(pod.name.to_string()),
        namespace: Some(pod.namespace().to_owned()),
        uid: Some(pod.uid.to_string()),
        ..core::ObjectReference::default()
    }
}

impl ApiWriter {
    pub fn new(client: Client, events: &RecorderSink, config: &SchedulerConfig, clock: Arc<dyn Clock>) -> Self {
        let recorders = config.profiles.iter().map(|profile| (profile.name.clone(), events.recorder(&profile.name)));
        let claims = ClaimWriter::new(client.clone(), Arc::clone(&clock));
        Self { client, clock, claims, recorders: Arc::new(recorders.collect()) }
    }

    fn recorder(&self, pod: &PodInfo) -> &Recorder {
        &self.recorders[&pod.profile.name]
    }

    fn pods(&self, pod: &PodInfo) -> Api<core::Pod> {
        Api::namespaced(self.client.clone(), pod.namespace())
    }

    /// Binds the pod and records an event.
    ///
    /// A binding without a response may still take effect, and must not be forgotten: the node would get more pods than fit. So
    /// it is sent again until the API server accepts it or refuses it permanently. A temporary error (5xx or 429) does not end these
    /// retries, because the earlier attempt may still commit.
    ///
    /// # Errors
    /// Only if this call has certainly not bound the pod. Another client may have bound it. A lost event is not an error.
    pub async fn bind(&self, pod: &PodInfo, node: &str) -> Result<(), kube::Error> {
        let binding = json!({
            "apiVersion": "v1",
            "kind": "Binding",
            "metadata": { "name": &*pod.name, "namespace": pod.namespace(), "uid": &*pod.uid },
            "target": { "apiVersion": "v1", "kind": "Node", "name": node },
        });
        // The time is taken before the node can see the pod, so that lists show this event before the node's own events.
        let at = self.recorder(pod).now();
        let mut may_be_bound = false;
        loop {
            let bound: Result<Value, _> =
                self.pods(pod).create_subresource("binding", &pod.name, &PostParams::default(), &binding).await;
            match bound {
                Ok(_) => break,
                // An earlier attempt was applied, or another client has bound the pod. The watch delivers the result.
                Err(kube::Error::Api(status)) if may_be_bound && status.code == 409 => return Ok(()),
                Err(error) if may_be_applied(&error) || (may_be_bound && is_temporary(&error)) => {
                    tracing::warn!(pod = pod.full_name(), %node, %error, "no response to a binding; retrying");
                    may_be_bound = true;
                    tokio::time::sleep(RETRY_DELAY).await;
                }
                Err(error) => return Err(error),
            }
        }
        let message = format!("Successfully assigned {} to {node}", pod.full_name());
        self.recorder(pod).record(at, details(pod, EventKind::Normal, "Scheduled", "Binding", message));
        Ok(())
    }

    pub async fn write_volume(&self, write: &VolumeWrite) -> Result<(), kube::Error> {
        write.send(&self.client).await
    }

    pub fn record_pending_conditions(&self, pod: &PodInfo, node: &str) {
        let message = format!("waiting for binding conditions for device on node {node}");
        let recorder = self.recorder(pod);
        recorder.record(recorder.now(), details(pod, EventKind::Normal, "BindingConditionsPending", "Scheduling", message));
    }

    pub fn record_failure(&self, pod: &PodInfo, message: String) {
        let recorder = self.recorder(pod);
        recorder.record(recorder.now(), details(pod, EventKind::Warning, "FailedScheduling", "Scheduling", message));
    }

    /// Writes an event and the pod's status: why no node fits, and with a plan the node to which the pod is nominated.
    pub async fn report_unschedulable(
        &self,
        pod: &PodInfo,
        reason: &str,
        report: &UnschedulableReport,
        plan: Option<&PreemptionPlan>,
    ) {
        self.record_failure(pod, report.message.clone());
        if report.must_update_status || plan.is_some() {
            let mut status = json!({ "conditions": [{
                "type": "PodScheduled",
                "status": "False",
                "reason": reason,
                "message": report.message,
                "observedGeneration": pod.generation,
                "lastProbeTime": null,
                "lastTransitionTime": report.since.to_string(),
            }] });
            if let Some(plan) = plan {
                status["nominatedNodeName"] = json!(&*plan.node);
            }
            self.patch_status(pod, status).await;
        }
    }

    /// Deletes the victims of a plan, so that `pod` fits.
    pub async fn preempt(&self, pod: &PodInfo, plan: &PreemptionPlan) {
        for victim in plan.victims.iter().filter(|victim| !victim.terminating) {
            let message = format!("{}: preempting to accommodate a higher priority pod", pod.profile.name);
            let condition = json!({ "conditions": [{
                "type": "DisruptionTarget",
                "status": "True",
                "reason": "PreemptionByScheduler",
                "message": message,
                "lastProbeTime": null,
                "lastTransitionTime": self.clock.now().to_string(),
            }] });
            self.patch_status(victim, condition).await;
            let preconditions = Preconditions { uid: Some(victim.uid.to_string()), resource_version: None };
            let parameters = DeleteParams { preconditions: Some(preconditions), ..DeleteParams::default() };
            match self.pods(victim).delete(&victim.name, &parameters).await {
                Ok(_) => {
                    let message = format!("Preempted by pod {} on node {}", pod.uid, plan.node);
                    let recorder = self.recorder(pod);
                    recorder.record(recorder.now(), details(victim, EventKind::Normal, "Preempted", "Preempting", message));
                }
                Err(kube::Error::Api(status)) if status.code == 404 => {}
                Err(error) => tracing::warn!(pod = victim.full_name(), %error, "failed to preempt a pod"),
            }
        }
    }

    /// Removes the nominated node from the pod's status.
    pub async fn clear_nomination(&self, pod: &PodInfo) {
        self.patch_status(pod, json!({ "nominatedNodeName": null })).await;
    }

    async fn patch_status(&self, pod: &PodInfo, status: Value) {
        let patch = Patch::Strategic(json!({ "metadata": { "uid": &*pod.uid }, "status": status }));
        match self.pods(pod).patch_status(&pod.name, &PatchParams::default(), &patch).await {
            Ok(_) => {}
            Err(error) if is_not_found(&error) || is_conflict(&error) => {}
            Err(error) => tracing::warn!(pod = pod.full_name(), %error, "failed to write a pod's status"),
        }
    }

    /// Writes the condition `PodGroupScheduled`.
    pub async fn report_group(&self, group: &ObjectKey, condition: GroupCondition) {
        let (status, reason, message) = match condition {
            GroupCondition::Scheduled => ("True", "Scheduled", String::new()),
            GroupCondition::Unschedulable { message } => ("False", "Unschedulable", message),
        };
        let patch = Patch::Strategic(json!({ "status": { "conditions": [{
            "type": "PodGroupScheduled",
            "status": status,
            "reason": reason,
            "message": message,
            "lastTransitionTime": self.clock.now().to_string(),
        }] } }));
        let groups: Api<PodGroup> = Api::namespaced(self.client.clone(), &group.namespace);
        match groups.patch_status(&group.name, &PatchParams::default(), &patch).await {
            Err(error) if !is_not_found(&error) => tracing::warn!(%group, %error, "failed to write a pod group's status"),
            _ => {}
        }
    }
}

fn details(pod: &PodInfo, kind: EventKind, reason: &'static str, action: &'static str, message: String) -> EventDetails {
    EventDetails { involved: reference(pod), kind, reason, action: Some(action), message }
}
