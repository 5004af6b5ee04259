//! The requests of a claim, with their classes and compiled selectors.

use std::sync::Arc;

use k8s_openapi::api::resource::v1::{
    DeviceClass, DeviceRequest, DeviceSelector, DeviceSubRequest, DeviceTaint, DeviceToleration, ExactDeviceRequest,
};
use trireme_controlloop::{ObjectKey, meta::name};
use trireme_placement::resource_claims::tolerates;
use trireme_primitives::quantity::Quantity;

use super::{
    budget::{Abort, Budget},
    capacity::amount,
    device::Device,
    selectors::Selector,
    view::DeviceView,
};

/// Why a request cannot be served on any node.
pub enum Refusal {
    /// It may be served after a change of the cluster.
    Unschedulable(String),
    Error(String),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Count {
    Exactly(usize),
    All,
}

/// One way to serve a request.
#[derive(Debug)]
pub struct Alternative {
    /// `gpu`, or `gpu/large` in a prioritized list.
    pub name: String,
    pub class: Arc<DeviceClass>,
    /// The selectors of the class come first.
    selectors: Vec<Arc<Selector>>,
    pub count: Count,
    pub has_admin_access: bool,
    pub tolerations: Vec<DeviceToleration>,
    pub capacities: Vec<(String, Quantity)>,
}

/// The first alternative that fits is used.
#[derive(Debug)]
pub struct Request {
    pub name: String,
    pub alternatives: Vec<Alternative>,
    pub is_prioritized: bool,
}

impl Request {
    pub fn new(given: &DeviceRequest, claim: &ObjectKey, view: &DeviceView) -> Result<Self, Refusal> {
        let name = given.name.clone();
        let alternatives = match (&given.exactly, given.first_available.as_deref()) {
            (Some(exact), _) => vec![Alternative::new(name.clone(), exact, claim, view)?],
            (None, Some(list @ [_, ..])) => {
                let mut alternatives = Vec::with_capacity(list.len());
                for sub in list {
                    alternatives.push(Alternative::new(format!("{name}/{}", sub.name), &as_exact(sub), claim, view)?);
                }
                alternatives
            }
            (None, _) => {
                return Err(Refusal::Unschedulable(format!("resource claim {claim}, request {name}: unknown request type")));
            }
        };
        Ok(Self { name, alternatives, is_prioritized: given.exactly.is_none() })
    }

    /// The fewest devices that serve it.
    pub fn min_devices(&self) -> usize {
        let each = self.alternatives.iter().map(|it| if let Count::Exactly(count) = it.count { count } else { 1 });
        each.min().unwrap_or(0)
    }
}

/// The length of the request's own expressions.
pub fn selector_bytes(request: &DeviceRequest) -> usize {
    let alternatives = request.first_available.iter().flatten().map(|alternative| &alternative.selectors);
    let selectors = request.exactly.iter().map(|exact| &exact.selectors).chain(alternatives).flatten().flatten();
    selectors.filter_map(|selector| selector.cel.as_ref()).map(|cel| cel.expression.len()).sum()
}

fn as_exact(sub: &DeviceSubRequest) -> ExactDeviceRequest {
    let DeviceSubRequest { allocation_mode, capacity, count, device_class_name, name: _, selectors, tolerations } = sub.clone();
    ExactDeviceRequest { admin_access: None, allocation_mode, capacity, count, device_class_name, selectors, tolerations }
}

fn class_selectors(class: &DeviceClass) -> &[DeviceSelector] {
    class.spec.selectors.as_deref().unwrap_or_default()
}

/// Names a selector in Kubernetes' words. `position` counts the class's selectors first.
fn selector_error(class: &DeviceClass, claim: &ObjectKey, position: usize, why: &str) -> String {
    match position.checked_sub(class_selectors(class).len()) {
        None => format!("class {}: selector #{position}: {why}", name(&class.metadata)),
        Some(own) => format!("claim {claim}: selector #{own}: {why}"),
    }
}

impl Alternative {
    fn new(name: String, given: &ExactDeviceRequest, claim: &ObjectKey, view: &DeviceView) -> Result<Self, Refusal> {
        let Some(class) = view.class(&given.device_class_name) else {
            return Err(Refusal::Unschedulable(format!(
                "request {name}: device class {} does not exist",
                given.device_class_name
            )));
        };
        let count = match given.allocation_mode.as_deref().unwrap_or("ExactCount") {
            "ExactCount" => Count::Exactly(usize::try_from(given.count.unwrap_or(1)).unwrap_or(usize::MAX)),
            "All" => Count::All,
            other => return Err(Refusal::Error(format!("claim {claim}, request {name}: unsupported count mode {other}"))),
        };
        let mut selectors = Vec::new();
        for selector in class_selectors(class).iter().chain(given.selectors.iter().flatten()) {
            let compiled = match &selector.cel {
                Some(cel) => view.selectors.get(&cel.expression).map_err(|error| format!("CEL compile error: {error}")),
                None => Err("CEL expression empty (unsupported selector type?)".to_owned()),
            };
            selectors.push(compiled.map_err(|why| Refusal::Error(selector_error(class, claim, selectors.len(), &why)))?);
        }
        let capacities = given.capacity.iter().flat_map(|capacity| capacity.requests.iter().flatten());
        Ok(Self {
            name,
            class: Arc::clone(class),
            selectors,
            count,
            has_admin_access: given.admin_access == Some(true),
            tolerations: given.tolerations.clone().unwrap_or_default(),
            capacities: capacities.map(|(name, text)| (name.clone(), amount(text))).collect(),
        })
    }

    pub fn selects(&self, device: &Device, claim: &ObjectKey, budget: &Budget) -> Result<bool, Abort> {
        for (position, selector) in self.selectors.iter().enumerate() {
            budget.spend(1)?;
            match selector.matches(device, budget) {
                Ok(true) => {}
                Err(Abort::Error(why)) => return Err(Abort::Error(selector_error(&self.class, claim, position, &why))),
                other => return other,
            }
        }
        Ok(true)
    }

    /// Taints with the effect `None`, or an unknown one, only inform.
    pub fn tolerates(&self, taint: &DeviceTaint) -> bool {
        !matches!(taint.effect.as_str(), "NoSchedule" | "NoExecute") || self.tolerations.iter().any(|it| tolerates(it, taint))
    }

    /// What it would take of each of the device's capacities, in their order. `None` if the device can never give that.
    pub fn consumption(&self, device: &Device) -> Option<Vec<Quantity>> {
        let mut named = 0;
        let mut consumed = Vec::with_capacity(device.capacities.len());
        for (name, capacity) in &device.capacities {
            let requested = self.capacities.iter().find(|(wanted, _)| device.qualified(wanted) == device.qualified(name));
            named += usize::from(requested.is_some());
            consumed.push(capacity.consumed_by(requested.map(|(_, amount)| *amount)).filter(|it| *it <= capacity.total)?);
        }
        (named >= self.capacities.len()).then_some(consumed)
    }
}
