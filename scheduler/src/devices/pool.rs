//! A pool of devices: the slices of its newest generation, and how its devices are used.

use std::{
    collections::{BTreeMap, HashMap},
    sync::{Arc, OnceLock},
};

use k8s_openapi::api::resource::v1::DeviceRequestAllocationResult;
use trireme_primitives::quantity::Quantity;

use super::{
    capacity::amount,
    device::{Device, Slice},
};

#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct PoolId {
    pub driver: Arc<str>,
    pub name: Arc<str>,
}

/// How the claims use one device.
#[derive(Clone, Debug, Default)]
pub struct Usage {
    pub exclusive: i64,
    pub shares: i64,
    /// The sum over the shares, in nano units, by the name of the capacity.
    consumed: BTreeMap<String, i128>,
}

impl Usage {
    pub fn consumed_nanos(&self, capacity: &str) -> i128 {
        self.consumed.get(capacity).copied().unwrap_or(0)
    }
}

/// A device of a complete and valid pool.
#[derive(Clone, Debug)]
pub struct Member {
    pub device: Arc<Device>,
    /// Positions in [`Contents::counters`], with the amounts that the device takes while it is in use.
    pub consumes: Vec<(usize, i128)>,
}

#[derive(Clone, Debug, Default)]
pub struct Contents {
    /// In the order of the slices' names.
    pub members: Vec<Member>,
    pub by_name: HashMap<String, usize>,
    /// Positions in `members`. `None` has the devices that are not limited to a node by its name.
    pub by_node: HashMap<Option<Arc<str>>, Vec<usize>>,
    pub counters: Vec<i128>,
    pub has_binding_conditions: bool,
}

/// Why a pool's devices cannot be allocated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Defect {
    /// The driver has not published all slices of the newest generation yet.
    Incomplete,
    Invalid,
    Unsupported(&'static str),
}

impl Contents {
    fn new(slices: &BTreeMap<String, Arc<Slice>>) -> Result<Self, Defect> {
        if slices.values().any(|slice| slice.slice_count != slices.len() as i64) {
            return Err(Defect::Incomplete);
        }
        let mut contents = Self::default();
        let mut slice_of_set = HashMap::new();
        let mut positions = HashMap::new();
        for (name, slice) in slices {
            for counter in &slice.counters {
                if *slice_of_set.entry(&counter.set).or_insert(name) != name {
                    return Err(Defect::Invalid);
                }
                positions.insert((&counter.set, &counter.name), contents.counters.len());
                contents.counters.push(counter.nanos);
            }
        }
        for device in slices.values().flat_map(|slice| &slice.devices) {
            if let Some(why) = device.unsupported {
                return Err(Defect::Unsupported(why));
            }
            let consumes = device.consumes.iter().map(|it| Some((*positions.get(&(&it.set, &it.name))?, it.nanos)));
            let consumes = consumes.collect::<Option<_>>().ok_or(Defect::Invalid)?;
            let position = contents.members.len();
            if contents.by_name.insert(device.name.clone(), position).is_some() {
                return Err(Defect::Invalid);
            }
            contents.by_node.entry(device.reach.node().cloned()).or_default().push(position);
            contents.has_binding_conditions |= device.binding_conditions.is_some();
            contents.members.push(Member { device: Arc::clone(device), consumes });
        }
        Ok(contents)
    }
}

#[derive(Clone, Debug, Default)]
pub struct Pool {
    /// The slices by generation and name. No generation is empty.
    generations: BTreeMap<i64, BTreeMap<String, Arc<Slice>>>,
    /// How often the slices name each node. `None` counts the other ways to select nodes.
    pub homes: HashMap<Option<Arc<str>>, usize>,
    /// By the name of the device. Claims can use devices that no slice lists.
    pub usage: HashMap<String, Usage>,
    /// Computed when a pod needs it, so that a pool of many slices is not built again for each of them.
    contents: OnceLock<Result<Contents, Defect>>,
}

impl Pool {
    pub fn add_slice(&mut self, name: &str, slice: Slice) {
        for reach in &slice.reaches {
            *self.homes.entry(reach.node().cloned()).or_default() += 1;
        }
        self.generations.entry(slice.generation).or_default().insert(name.to_owned(), Arc::new(slice));
        self.contents.take();
    }

    pub fn remove_slice(&mut self, name: &str, generation: i64) -> Option<Arc<Slice>> {
        let slices = self.generations.get_mut(&generation)?;
        let slice = slices.remove(name)?;
        if slices.is_empty() {
            self.generations.remove(&generation);
        }
        for reach in &slice.reaches {
            if let Some((home, count @ 2..)) = self.homes.remove_entry(&reach.node().cloned()) {
                self.homes.insert(home, count - 1);
            }
        }
        self.contents.take();
        Some(slice)
    }

    /// `sign` is 1 to add the allocation, and -1 to remove it.
    pub fn count(&mut self, result: &DeviceRequestAllocationResult, sign: i64) {
        let usage = self.usage.entry(result.device.clone()).or_default();
        if result.share_id.is_some() {
            usage.shares += sign;
            for (name, text) in result.consumed_capacity.iter().flatten() {
                let sum = usage.consumed.entry(name.clone()).or_default();
                // Unlike saturation, wrapping is undone by the removal.
                *sum = sum.wrapping_add(i128::from(sign) * amount(text).max(Quantity::ZERO).nanos());
            }
        } else {
            usage.exclusive += sign;
        }
        if usage.exclusive == 0 && usage.shares == 0 {
            self.usage.remove(&result.device);
        }
    }

    pub fn is_empty(&self) -> bool {
        self.generations.is_empty() && self.usage.is_empty()
    }

    pub fn newest_slices(&self) -> impl Iterator<Item = &Arc<Slice>> {
        self.generations.last_key_value().into_iter().flat_map(|(_, slices)| slices.values())
    }

    pub fn contents(&self) -> Result<&Contents, Defect> {
        let contents = self.contents.get_or_init(|| match self.generations.last_key_value() {
            Some((_, slices)) => Contents::new(slices),
            None => Err(Defect::Incomplete),
        });
        contents.as_ref().map_err(|defect| *defect)
    }

    /// The node that has all of the pool's devices.
    pub fn only_node(&self) -> Option<&Arc<str>> {
        if self.homes.len() == 1 { self.homes.keys().next()?.as_ref() } else { None }
    }

    /// Whether several nodes can use devices of the pool.
    pub fn is_shared(&self) -> bool {
        !self.homes.is_empty() && self.only_node().is_none()
    }
}
