//! The pods with devices between their reservation and their binding: the claims are written, the drivers report the binding
//! conditions, and then the pod goes on like any other.

use std::{
    collections::{BTreeSet, HashMap},
    sync::Arc,
    time::Duration,
};

use trireme_controlloop::ObjectKey;
use trireme_placement::resource_claims::is_reserved_for;

use crate::{
    devices::{
        claims::{has_binding_conditions, is_ready_for_binding},
        error::ResourceClaimError,
        view::DeviceView,
        writes::{ClaimRelease, ReleaseCause},
    },
    reservation::Reservation,
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    /// The writes are in flight. Their result must reach the view, even if the pod is gone.
    Writing,
    Waiting {
        until: Duration,
    },
    /// The pod waits for its volumes or its binding.
    Binding,
}

#[derive(Debug)]
pub struct DevicePod {
    /// Its volume writes are taken out when they are sent.
    pub reservation: Reservation,
    pub stage: Stage,
}

impl DevicePod {
    /// A claim whose binding conditions are not true yet.
    ///
    /// # Errors
    /// Why the pod must be scheduled again.
    pub fn unready_claim(&self, view: &DeviceView) -> Result<Option<ObjectKey>, ResourceClaimError> {
        let uid = &*self.reservation.pod.uid;
        let mut unready = None;
        for write in self.reservation.resource_claim_writes.iter().filter(|write| has_binding_conditions(&write.allocation)) {
            let key = write.key();
            let is_ready = match view.claim(&key) {
                Some(entry) if entry.is_being_written_for(uid) => false,
                Some(entry) if is_reserved_for(&entry.claim, uid) => is_ready_for_binding(&entry.claim)?,
                _ => return Err(ResourceClaimError::DeallocatedElsewhere(key)),
            };
            if !is_ready {
                unready = Some(key);
            }
        }
        Ok(unready)
    }

    pub fn releases(&self) -> Vec<ClaimRelease> {
        let releases = self.reservation.resource_claim_writes.iter().map(|write| {
            let cause = if write.mappings.is_empty() { ReleaseCause::Undo } else { ReleaseCause::Extended };
            ClaimRelease { key: write.key(), cause }
        });
        releases.collect()
    }
}

/// By the pods' uids.
#[derive(Debug, Default)]
pub struct DevicePods {
    by_uid: HashMap<Arc<str>, DevicePod>,
    deadlines: BTreeSet<(Duration, Arc<str>)>,
}

impl DevicePods {
    pub fn put(&mut self, device_pod: DevicePod) {
        let uid = Arc::clone(&device_pod.reservation.pod.uid);
        if let Stage::Waiting { until } = device_pod.stage {
            self.deadlines.insert((until, Arc::clone(&uid)));
        }
        self.by_uid.insert(uid, device_pod);
    }

    pub fn take(&mut self, uid: &str) -> Option<DevicePod> {
        let (uid, device_pod) = self.by_uid.remove_entry(uid)?;
        if let Stage::Waiting { until } = device_pod.stage {
            self.deadlines.remove(&(until, uid));
        }
        Some(device_pod)
    }

    pub fn stage(&self, uid: &str) -> Option<Stage> {
        self.by_uid.get(uid).map(|device_pod| device_pod.stage)
    }

    pub fn next_deadline(&self) -> Option<&(Duration, Arc<str>)> {
        self.deadlines.first()
    }
}
