//! NodeVolumeLimits: a node takes no more volumes of a CSI driver than its CSINode allows.

use std::{
    borrow::Cow,
    collections::{BTreeMap, HashSet},
};

use trireme_controlloop::ObjectKey;
use trireme_placement::volumes::{
    ClaimExt, Volume,
    migration::{driver_of_plugin, translate_object},
};

use crate::{
    node::NodeState,
    pod::PodInfo,
    rejection::{Plugin, Rejection, RejectionCode},
    volumes::view::StorageView,
};

/// Equal for all uses of one volume of a driver.
#[derive(PartialEq, Eq, Hash)]
enum Identity<'a> {
    Handle(Cow<'a, str>),
    /// The volume that a claim will get.
    Future(ObjectKey),
}

type DriverVolume<'a> = (Cow<'a, str>, Identity<'a>);

fn identify_volume(volume: &Volume) -> Option<DriverVolume<'_>> {
    if let Some(csi) = &volume.spec.as_ref()?.csi {
        return Some((csi.driver.as_str().into(), Identity::Handle(csi.volume_handle.as_str().into())));
    }
    let csi = translate_object(volume)?.ok()?.csi?;
    Some((csi.driver.into(), Identity::Handle(csi.volume_handle.into())))
}

fn identify_pvc(key: ObjectKey, storage: &StorageView) -> Option<DriverVolume<'_>> {
    let claim = storage.claim(&key)?;
    if let Some(volume) =
        claim.volume_name().and_then(|name| storage.volumes.get(name)).or_else(|| storage.volumes.reserved_for(claim))
    {
        return identify_volume(volume);
    }
    let provisioner = storage.classes.get(claim.class()?)?.provisioner.as_str();
    // No CSI driver has a slash in its name.
    let driver = driver_of_plugin(provisioner).or(Some(provisioner).filter(|name| !name.contains('/')))?;
    Some((driver.into(), Identity::Future(key)))
}

/// A pod's own `csi` volumes are never attached, and do not count.
fn driver_volumes<'a>(pod: &'a PodInfo, storage: &'a StorageView) -> impl Iterator<Item = DriverVolume<'a>> {
    let inline = pod.disks.migrated.iter().map(|(driver, handle)| (driver.into(), Identity::Handle(handle.into())));
    pod.pvc_keys().filter_map(|key| identify_pvc(key, storage)).chain(inline)
}

pub struct VolumeLimits<'a> {
    storage: &'a StorageView,
    /// The pod's volumes by their drivers. Never empty.
    wanted: BTreeMap<Cow<'a, str>, HashSet<Identity<'a>>>,
}

impl<'a> VolumeLimits<'a> {
    /// `None` for a pod without volumes of CSI drivers.
    pub fn new(pod: &'a PodInfo, storage: &'a StorageView) -> Option<Self> {
        let mut wanted: BTreeMap<_, HashSet<_>> = BTreeMap::new();
        for (driver, volume) in driver_volumes(pod, storage) {
            wanted.entry(driver).or_default().insert(volume);
        }
        (!wanted.is_empty()).then_some(Self { storage, wanted })
    }

    pub fn check(&self, node: &NodeState) -> Result<(), Rejection> {
        let csi = &self.storage.csi;
        for (driver, wanted) in &self.wanted {
            match csi.drivers_on(&node.name).and_then(|drivers| drivers.get(&**driver)) {
                None if csi.driver(driver).must_be_installed => {
                    return Err(Rejection::new(
                        Plugin::NodeVolumeLimits,
                        RejectionCode::Unschedulable,
                        format!("{driver} CSI driver is not installed on the node"),
                    ));
                }
                Some(Some(limit)) if self.exceeds(*limit, driver, wanted, node) => {
                    return Err(Rejection::new(
                        Plugin::NodeVolumeLimits,
                        RejectionCode::Unschedulable,
                        "node(s) exceed max volume count",
                    ));
                }
                _ => {}
            }
        }
        Ok(())
    }

    fn exceeds(&self, limit: usize, driver: &str, wanted: &HashSet<Identity<'_>>, node: &NodeState) -> bool {
        let storage = self.storage;
        let in_use = node.pods.values().flat_map(|pod| driver_volumes(pod, storage));
        let attached = storage.csi.attached_to(&node.name).filter_map(|name| identify_volume(storage.volumes.get(name)?));
        let present: HashSet<Identity<'_>> =
            in_use.chain(attached).filter(|(own, _)| own == driver).map(|(_, volume)| volume).collect();
        let added = wanted.iter().filter(|volume| !present.contains(*volume)).count();
        added > 0 && present.len() + added > limit
    }
}
