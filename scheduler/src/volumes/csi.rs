//! What CSI drivers say about themselves, their nodes, their attachments and their free space.

use std::collections::{BTreeSet, HashMap};

use k8s_openapi::api::storage::v1::{CSIDriver, CSINode, CSIStorageCapacity, VolumeAttachment};
use trireme_controlloop::ObjectKey;
use trireme_placement::nodes::LabelMap;
use trireme_primitives::{quantity::Quantity, selector::LabelSelector};

use crate::constraints::selector_with;

/// The drivers on a node, each with the most volumes that it can attach there.
pub type NodeDrivers = HashMap<String, Option<usize>>;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DriverSettings {
    /// `storageCapacity`.
    pub reports_capacity: bool,
    /// `preventPodSchedulingIfMissing`.
    pub must_be_installed: bool,
}

/// The room for one new volume on some nodes.
#[derive(Clone, Debug)]
struct Room {
    nodes: LabelSelector,
    bytes: i64,
}

/// A class, and the key and the value of a label that a node needs. Both are empty if the selector has no `matchLabels`.
type RoomIndexKey = (String, String, String);
type ByText<T> = HashMap<String, T>;

#[derive(Clone, Debug, Default)]
pub struct CsiView {
    drivers: ByText<DriverSettings>,
    nodes: ByText<NodeDrivers>,
    /// The node of each VolumeAttachment.
    attachment_nodes: ByText<String>,
    /// By node and by the name of the attachment: the name of the PersistentVolume.
    attachments: ByText<ByText<String>>,
    room_index_keys: HashMap<ObjectKey, RoomIndexKey>,
    /// By the parts of [`RoomIndexKey`]. A driver of local disks has one for each node, so a node looks only at its own.
    rooms: ByText<ByText<ByText<HashMap<ObjectKey, Room>>>>,
    /// The kinds whose first list is not complete.
    pub unlisted: BTreeSet<&'static str>,
}

/// Changes a value, and removes it if that returns true.
fn shrink<T>(map: &mut ByText<T>, key: &str, is_empty_after: impl FnOnce(&mut T) -> bool) -> bool {
    if map.get_mut(key).is_some_and(is_empty_after) {
        map.remove(key);
    }
    map.is_empty()
}

impl CsiView {
    /// `None` removes the object, here and below.
    pub fn set_driver(&mut self, name: &str, driver: Option<&CSIDriver>) {
        let Some(driver) = driver else {
            self.drivers.remove(name);
            return;
        };
        let settings = DriverSettings {
            reports_capacity: driver.spec.storage_capacity == Some(true),
            must_be_installed: driver.spec.prevent_pod_scheduling_if_missing == Some(true),
        };
        self.drivers.insert(name.to_owned(), settings);
    }

    pub fn driver(&self, name: &str) -> DriverSettings {
        self.drivers.get(name).copied().unwrap_or_default()
    }

    pub fn set_node(&mut self, name: &str, node: Option<&CSINode>) {
        let Some(node) = node else {
            self.nodes.remove(name);
            return;
        };
        let drivers = node.spec.drivers.iter().map(|driver| {
            let count = driver.allocatable.as_ref().and_then(|allocatable| allocatable.count);
            (driver.name.clone(), count.map(|count| usize::try_from(count).unwrap_or(0)))
        });
        self.nodes.insert(name.to_owned(), drivers.collect());
    }

    pub fn drivers_on(&self, node: &str) -> Option<&NodeDrivers> {
        self.nodes.get(node)
    }

    pub fn set_attachment(&mut self, name: &str, attachment: Option<&VolumeAttachment>) {
        if let Some(node) = self.attachment_nodes.remove(name) {
            shrink(&mut self.attachments, &node, |volumes| volumes.remove(name).is_some() && volumes.is_empty());
        }
        if let Some(VolumeAttachment { spec, .. }) = attachment
            && let Some(volume) = &spec.source.persistent_volume_name
        {
            self.attachment_nodes.insert(name.to_owned(), spec.node_name.clone());
            self.attachments.entry(spec.node_name.clone()).or_default().insert(name.to_owned(), volume.clone());
        }
    }

    /// The names of the PersistentVolumes with an attachment to the node. It outlasts the volume's last pod.
    pub fn attached_to(&self, node: &str) -> impl Iterator<Item = &str> {
        self.attachments.get(node).into_iter().flat_map(HashMap::values).map(String::as_str)
    }

    pub fn set_capacity(&mut self, key: &ObjectKey, capacity: Option<&CSIStorageCapacity>) {
        if let Some((class, label, value)) = self.room_index_keys.remove(key) {
            let remove = |rooms: &mut HashMap<ObjectKey, Room>| rooms.remove(key).is_some() && rooms.is_empty();
            shrink(&mut self.rooms, &class, |labels| shrink(labels, &label, |values| shrink(values, &value, remove)));
        }
        let Some(capacity) = capacity else { return };
        let size = capacity.maximum_volume_size.as_ref().or(capacity.capacity.as_ref());
        // Without a topology, no node reaches the storage.
        let (Some(topology), Some(Ok(size))) = (&capacity.node_topology, size.map(|size| Quantity::parse(&size.0))) else {
            return;
        };
        let (label, value) =
            topology.match_labels.iter().flatten().next().map(|(key, it)| (key.clone(), it.clone())).unwrap_or_default();
        let class = capacity.storage_class_name.clone();
        self.room_index_keys.insert(key.clone(), (class.clone(), label.clone(), value.clone()));
        let rooms = self.rooms.entry(class).or_default().entry(label).or_default().entry(value).or_default();
        rooms.insert(key.clone(), Room { nodes: selector_with(Some(topology), Vec::new()), bytes: size.value() });
    }

    /// Whether the class's driver has reported room for a volume of this size on a node with these labels.
    pub fn has_room(&self, class: &str, bytes: i64, labels: &LabelMap) -> bool {
        let by_label = self.rooms.get(class).into_iter().flatten();
        let near = by_label.filter_map(|(label, values)| values.get(labels.get(label).map_or("", String::as_str)));
        near.flat_map(HashMap::values).any(|room| room.bytes >= bytes && room.nodes.matches(labels))
    }
}
