//! Holds a new pod back until the rules of its policies are in the kernel. No container of the pod runs before that.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use tokio::{sync::watch, time::timeout};
use trireme_containers::{
    network::{Attachment, NetworkError},
    runtime::PodIdentity,
};

use super::objects::{Policies, Support};

/// After this time the pod gets an event, and the agent tries again.
const ADMISSION_TIMEOUT: Duration = Duration::from_secs(20);

#[derive(Clone, Debug)]
pub struct AttachedPod {
    pub identity: PodIdentity,
    pub addresses: Vec<IpAddr>,
    /// Each attachment has another one.
    pub number: u64,
}

/// The result of the enforcer's last pass.
#[derive(Debug, Default)]
pub struct Admitted {
    pub numbers: BTreeSet<u64>,
    pub failure: Option<String>,
}

#[derive(Default)]
pub struct Gate {
    /// By the id of the sandbox.
    pub(super) pods: watch::Sender<BTreeMap<String, AttachedPod>>,
    pub(super) admitted: watch::Sender<Admitted>,
    /// Without an enforcer, no pod waits.
    pub(super) policies: OnceLock<Arc<Policies>>,
    attachments: AtomicU64,
}

impl Gate {
    /// Notes a pod that has its addresses. Returns the number of its attachment.
    pub fn add(&self, attachment: &Attachment, addresses: Vec<IpAddr>) -> u64 {
        let number = self.attachments.fetch_add(1, Ordering::Relaxed);
        let pod = AttachedPod { identity: attachment.pod.clone(), addresses, number };
        self.pods.send_modify(|pods| drop(pods.insert(attachment.sandbox_id.clone(), pod)));
        number
    }

    pub fn retain(&self, is_kept: impl Fn(&str) -> bool) {
        self.pods.send_modify(|pods| pods.retain(|sandbox_id, _| is_kept(sandbox_id)));
    }

    /// Notes a new pod, and waits until each policy that was created before it is in force.
    pub async fn pass(&self, attachment: &Attachment, addresses: Vec<IpAddr>) -> Result<(), NetworkError> {
        let Some(policies) = self.policies.get() else { return Ok(()) };
        let passing = async {
            let support = policies.catch_up(&attachment.pod.namespace).await;
            let number = self.add(attachment, addresses);
            if support == Support::Enforced {
                // Cannot fail, because `self` owns the sender.
                let _ = self.admitted.subscribe().wait_for(|admitted| admitted.numbers.contains(&number)).await;
            }
        };
        timeout(ADMISSION_TIMEOUT, passing).await.map_err(|_| {
            let why = self.admitted.borrow().failure.clone().unwrap_or_else(|| "the masters have not sent them".to_owned());
            NetworkError::Invalid(format!("the pod's network policies are not enforced yet: {why}"))
        })
    }
}
