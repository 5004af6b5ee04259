//! What one pod needs from dynamic resource allocation, on whichever node (Kubernetes' PreFilter).

use std::{
    collections::{BTreeMap, HashSet},
    sync::Arc,
};

use k8s_openapi::api::resource::v1::{AllocationResult, DeviceConstraint, ResourceClaim};
use trireme_controlloop::{
    ObjectKey,
    meta::{is_deleting, name},
};
use trireme_placement::{
    nodes::{LabelMap, NodeTerm},
    resource_claims::check_owner,
};

use super::{
    budget::Budget,
    claims::{allocation, is_ready_for_binding},
    extended::ResourceRequests,
    request::{Refusal, Request, selector_bytes},
    view::{ClaimEntry, DeviceView},
};
use crate::{
    node::NodeSpec,
    pod::PodInfo,
    pod_devices::{ContainerResource, MAX_CLAIMS_PER_POD, UsedClaim},
    rejection::Plugin,
};

/// The API's limit for the devices of one claim.
pub const MAX_DEVICES_PER_CLAIM: usize = 32;
/// For all claims that one pod has allocated at once. The search recurses for each device.
pub const MAX_DEVICES_PER_POD: usize = 256;
/// For the selectors in those claims, which are compiled before the search.
const MAX_SELECTOR_BYTES_PER_POD: usize = 256 << 10;
/// The name of the claim for extended resources in messages, as in Kubernetes.
const EXTENDED_CLAIM_NAME: &str = "<extended-resources>";

/// Why no node fits a pod, whatever it is like.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DeviceObstacle {
    /// The scheduler has just started.
    Unlisted(String),
    /// About the pod's claims, and expected to go away within moments, as while the controller creates one from a template.
    Transient(String),
    /// Only a change of one of the pod's claims helps.
    Claim(String),
    /// A change of a class may help.
    Class(String),
    Error(String),
}

impl DeviceObstacle {
    pub fn message(&self) -> &str {
        let (Self::Unlisted(why) | Self::Transient(why) | Self::Claim(why) | Self::Class(why) | Self::Error(why)) = self;
        why
    }
}

impl From<Refusal> for DeviceObstacle {
    fn from(refusal: Refusal) -> Self {
        match refusal {
            Refusal::Unschedulable(why) => Self::Class(why),
            Refusal::Error(why) => Self::Error(why),
        }
    }
}

#[derive(Debug)]
pub struct AllocatedClaim {
    pub claim: Arc<ResourceClaim>,
    pub allocation: Arc<AllocationResult>,
    /// Whether the allocation is the scheduler's choice for another pod, and not known to be written.
    pub is_assumed: bool,
    /// `None` if all nodes can use it.
    terms: Option<Vec<NodeTerm>>,
    has_failed: bool,
}

impl AllocatedClaim {
    pub fn is_available_on(&self, node: &str, labels: &LabelMap) -> bool {
        !self.has_failed && self.terms.as_ref().is_none_or(|terms| terms.iter().any(|term| term.matches(node, labels)))
    }
}

#[derive(Debug)]
pub struct PendingClaim {
    pub key: ObjectKey,
    pub claim: Arc<ResourceClaim>,
    pub requests: Vec<Request>,
}

#[derive(Debug)]
pub struct ExtendedResource {
    pub name: String,
    pub given: ResourceRequests,
    pub requests: Vec<Request>,
}

/// A claim to allocate on one node.
pub struct Task<'a> {
    pub key: &'a ObjectKey,
    pub requests: Vec<&'a Request>,
    pub constraints: &'a [DeviceConstraint],
}

#[derive(Debug)]
pub struct Demand {
    pub allocated: Vec<AllocatedClaim>,
    pub pending: Vec<PendingClaim>,
    extended: Vec<ExtendedResource>,
    extended_key: ObjectKey,
    resources: Vec<ContainerResource>,
    selector_bytes: usize,
}

/// The pod's extended resources with a class behind them.
fn class_resources<'a>(pod: &'a PodInfo, view: &'a DeviceView) -> impl Iterator<Item = &'a ContainerResource> {
    pod.devices.resources.iter().filter(|user| view.class_of_resource(&user.resource).is_some())
}

impl Demand {
    /// `None` for a pod that needs no claim on any node.
    pub fn for_pod(pod: &PodInfo, view: &DeviceView) -> Result<Option<Self>, DeviceObstacle> {
        let has_none = pod.devices.claims.is_empty() && class_resources(pod, view).next().is_none();
        if has_none || !pod.profile.runs(Plugin::DynamicResources) {
            return Ok(None);
        }
        if let Some(kind) = view.unlisted.first() {
            return Err(DeviceObstacle::Unlisted(format!("waiting for the API server to list the objects of kind {kind}")));
        }
        if view.releasing.contains(&pod.uid) || view.extended_claims(pod).next().is_some() {
            return Err(DeviceObstacle::Transient("waiting for the claims of an earlier attempt to be released".to_owned()));
        }
        let mut demand = Self {
            allocated: Vec::new(),
            pending: Vec::new(),
            extended: Vec::new(),
            extended_key: ObjectKey::new(pod.namespace(), EXTENDED_CLAIM_NAME),
            resources: class_resources(pod, view).cloned().collect(),
            selector_bytes: 0,
        };
        let mut seen = HashSet::new();
        let mut devices = 0;
        for used in &pod.devices.claims {
            let entry = usable_claim(pod, used, view)?;
            if seen.insert(name(&entry.claim.metadata)) {
                devices += demand.add_claim(entry, view)?;
            }
            if devices > MAX_DEVICES_PER_POD {
                return Err(DeviceObstacle::Error(format!("the pod's claims request more than {MAX_DEVICES_PER_POD} devices")));
            }
        }
        demand.add_extended(view)?;
        Ok(Some(demand))
    }

    /// Returns how many devices it needs at least.
    fn add_claim(&mut self, entry: &ClaimEntry, view: &DeviceView) -> Result<usize, DeviceObstacle> {
        let claim = Arc::clone(&entry.claim);
        if let Some(found) = entry.allocation() {
            self.allocated.push(AllocatedClaim {
                allocation: Arc::new(found.clone()),
                is_assumed: allocation(&claim).is_none(),
                terms: found.node_selector.as_ref().map(|it| it.node_selector_terms.iter().map(NodeTerm::new).collect()),
                has_failed: is_ready_for_binding(&claim).is_err(),
                claim,
            });
            return Ok(0);
        }
        let key = ObjectKey::of(&*claim);
        let given = claim.spec.devices.iter().flat_map(|devices| devices.requests.iter().flatten());
        self.selector_bytes += given.clone().map(selector_bytes).sum::<usize>();
        if self.selector_bytes > MAX_SELECTOR_BYTES_PER_POD {
            return Err(DeviceObstacle::Error(format!(
                "the selectors of the pod's claims exceed {MAX_SELECTOR_BYTES_PER_POD} bytes"
            )));
        }
        let requests: Vec<Request> = given.map(|request| Request::new(request, &key, view)).collect::<Result<_, _>>()?;
        let devices = requests.iter().map(Request::min_devices).fold(0, usize::saturating_add);
        if devices > MAX_DEVICES_PER_CLAIM {
            let why = format!("number of requested devices {devices} exceeds the claim limit of {MAX_DEVICES_PER_CLAIM}");
            return Err(DeviceObstacle::Error(format!("claim {key}: {why}")));
        }
        self.pending.push(PendingClaim { key, claim, requests });
        Ok(devices)
    }

    fn add_extended(&mut self, view: &DeviceView) -> Result<(), DeviceObstacle> {
        if self.resources.len() > MAX_DEVICES_PER_POD {
            return Err(DeviceObstacle::Error(format!(
                "the pod's containers request devices more than {MAX_DEVICES_PER_POD} times"
            )));
        }
        let mut by_resource: BTreeMap<&str, Vec<&ContainerResource>> = BTreeMap::new();
        for user in &self.resources {
            by_resource.entry(&user.resource).or_default().push(user);
        }
        for (resource, users) in by_resource {
            let Some(class) = view.class_of_resource(resource) else { continue };
            let given = ResourceRequests::new(&users, name(&class.metadata));
            let requests = given.requests.iter().map(|request| Request::new(request, &self.extended_key, view));
            let requests = requests.collect::<Result<_, _>>()?;
            self.extended.push(ExtendedResource { name: resource.to_owned(), given, requests });
        }
        Ok(())
    }

    /// The extended resources that no device plug-in offers on the node.
    pub fn extended_on(&self, node: &NodeSpec) -> impl Iterator<Item = &ExtendedResource> {
        self.extended.iter().filter(|resource| node.allocatable.get(&resource.name) == 0)
    }

    /// One for each pending claim, and last the one for extended resources, if the node needs it.
    pub fn tasks(&self, node: &NodeSpec) -> Vec<Task<'_>> {
        let pending = self.pending.iter().map(|pending| Task {
            key: &pending.key,
            requests: pending.requests.iter().collect(),
            constraints: pending.claim.spec.devices.as_ref().and_then(|it| it.constraints.as_deref()).unwrap_or_default(),
        });
        let requests: Vec<&Request> = self.extended_on(node).flat_map(|resource| &resource.requests).collect();
        let extended =
            if requests.is_empty() { None } else { Some(Task { key: &self.extended_key, requests, constraints: &[] }) };
        pending.chain(extended).collect()
    }

    fn requests(&self) -> impl Iterator<Item = &Request> {
        self.pending.iter().flat_map(|it| &it.requests).chain(self.extended.iter().flat_map(|it| &it.requests))
    }

    pub fn has_prioritized_lists(&self) -> bool {
        self.requests().any(|request| request.is_prioritized)
    }

    /// Equal for pods that get the same result on every node, as the pods with one template do.
    pub fn shape(&self) -> impl PartialEq + std::fmt::Debug {
        let specs: Vec<_> = self.pending.iter().map(|pending| &pending.claim.spec).collect();
        let allocated: Vec<_> = self.allocated.iter().map(|claim| (&claim.terms, claim.has_failed)).collect();
        (specs, allocated, &self.resources)
    }

    /// Whether the pod may get a device that several nodes can use. In doubt it returns true.
    pub fn may_use_shared_devices(&self, view: &DeviceView, budget: &Budget) -> bool {
        view.inventory.shared_devices().any(|device| {
            budget.start_node();
            let mut alternatives = self.requests().flat_map(|request| &request.alternatives);
            alternatives.any(|alternative| alternative.selects(device, &self.extended_key, budget) != Ok(false))
        })
    }
}

fn usable_claim<'a>(pod: &PodInfo, used: &UsedClaim, view: &'a DeviceView) -> Result<&'a ClaimEntry, DeviceObstacle> {
    let (name, is_generated) = match used {
        UsedClaim::Named(name) => (name, false),
        UsedClaim::Generated(name) => (name, true),
        UsedClaim::TooMany => {
            return Err(DeviceObstacle::Error(format!("the pod has more than {MAX_CLAIMS_PER_POD} resourceClaims")));
        }
        UsedClaim::NotCreatedYet => {
            return Err(DeviceObstacle::Transient(format!("pod {:?}: ResourceClaim not created yet", pod.full_name())));
        }
    };
    let key = ObjectKey::new(pod.namespace(), name);
    let Some(entry) = view.claim(&key).filter(|entry| entry.claim.metadata.uid.is_some()) else {
        let why = format!("could not find ResourceClaim \"{key}\"");
        return Err(if is_generated { DeviceObstacle::Transient(why) } else { DeviceObstacle::Claim(why) });
    };
    if is_deleting(&entry.claim.metadata) {
        return Err(DeviceObstacle::Claim(format!("resourceclaim {name:?} is being deleted")));
    }
    if is_generated {
        check_owner(&entry.claim.metadata, &pod.name, &pod.uid).map_err(|error| DeviceObstacle::Claim(error.to_string()))?;
    }
    if entry.has_room_for(&pod.uid) { Ok(entry) } else { Err(DeviceObstacle::Claim("resourceclaim in use".to_owned())) }
}
