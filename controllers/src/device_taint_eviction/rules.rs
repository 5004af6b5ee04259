//! DeviceTaintRules: whether the cluster has them, which devices they taint, and what their condition says.

use k8s_openapi::{
    Resource,
    api::resource::{
        v1::{DeviceRequestAllocationResult, DeviceTaint},
        v1beta2::DeviceTaintRule,
    },
};
use kube::{Api, Client, api::ListParams};
use tracing::warn;
use trireme_controlloop::{
    ControllerError,
    error::{Doing, is_not_found},
};

use super::deadline::NO_EXECUTE;

pub const CONDITION: &str = "EvictionInProgress";
/// The effect with which an operator tries a rule.
pub const DRY_RUN: &str = "None";

/// They need their version of the API, and a feature gate, without which the controller's role lacks them.
pub async fn are_switched_on(client: &Client) -> Result<bool, ControllerError> {
    let served = match client.list_api_group_resources(DeviceTaintRule::API_VERSION).await {
        Err(error) if is_not_found(&error) => return Ok(false),
        outcome => outcome.doing(|| "looking for DeviceTaintRules".to_owned())?,
    };
    if !served.resources.iter().any(|resource| resource.name == DeviceTaintRule::URL_PATH_SEGMENT) {
        return Ok(false);
    }
    match Api::<DeviceTaintRule>::all(client.clone()).list(&ListParams::default().limit(1)).await {
        Err(kube::Error::Api(status)) if status.is_forbidden() => {
            warn!("DeviceTaintRules evict no pods; add --feature-gates DRADeviceTaintRules=true");
            Ok(false)
        }
        outcome => outcome.map(|_| true).doing(|| "listing DeviceTaintRules".to_owned()),
    }
}

/// A rule without a selector selects nothing.
pub fn selects(rule: &DeviceTaintRule, driver: &str, pool: &str, device: &str) -> bool {
    let selector = rule.spec.device_selector.as_ref();
    selector
        .is_some_and(|it| field_matches(&it.driver, driver) && field_matches(&it.pool, pool) && field_matches(&it.device, device))
}

/// A field that the selector leaves out matches every value.
fn field_matches(wanted: &Option<String>, actual: &str) -> bool {
    wanted.as_deref().is_none_or(|wanted| wanted == actual)
}

/// The taint that the rule gives the device, as if it had the effect NoExecute.
pub fn evicting_taint(rule: &DeviceTaintRule, device: &DeviceRequestAllocationResult) -> Option<DeviceTaint> {
    let taint = &rule.spec.taint;
    selects(rule, &device.driver, &device.pool, &device.device).then(|| DeviceTaint {
        effect: NO_EXECUTE.to_owned(),
        key: taint.key.clone(),
        time_added: taint.time_added.clone(),
        value: taint.value.clone(),
    })
}

#[derive(Clone, Copy, Debug, Default)]
pub struct Progress {
    pub published_devices: usize,
    pub allocated_devices: usize,
    pub pending_pods: usize,
    pub pending_namespaces: usize,
    pub evicted_pods: usize,
}

fn counted(count: usize, one: &str, many: &str) -> String {
    format!("{count} {}", if count == 1 { one } else { many })
}

/// Status, reason and message of the condition, in Kubernetes' words.
pub fn describe(effect: &str, progress: Progress) -> (&'static str, &'static str, String) {
    let namespaces = counted(progress.pending_namespaces, "namespace", "different namespaces");
    let (status, reason, message) = match effect {
        NO_EXECUTE if progress.pending_pods > 0 => {
            let pods = counted(progress.pending_pods, "pod needs", "pods need");
            ("True", "PodsPendingEviction", format!("{pods} to be evicted in {namespaces}."))
        }
        NO_EXECUTE if progress.evicted_pods > 0 => ("False", "Completed", String::new()),
        NO_EXECUTE => ("False", "NotStarted", String::new()),
        DRY_RUN => {
            let published = counted(progress.published_devices, "published device", "published devices");
            let allocated = counted(progress.allocated_devices, "allocated device", "allocated devices");
            let pods = counted(progress.pending_pods, "pod", "pods");
            let message = format!(
                "{published} selected. {allocated} selected. {pods} would be evicted in {namespaces} if the effect was NoExecute. \
                 This information will not be updated again. Recreate the DeviceTaintRule to trigger an update."
            );
            ("False", "NoEffect", message)
        }
        _ => ("False", "OtherEffect", "Eviction only happens for the NoExecute effect.".to_owned()),
    };
    if progress.evicted_pods == 0 {
        return (status, reason, message);
    }
    let evicted = counted(progress.evicted_pods, "pod", "pods");
    (status, reason, format!("{message} {evicted} evicted since starting the controller.").trim_start().to_owned())
}
