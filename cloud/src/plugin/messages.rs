//! The messages of `proto/provider.proto`, and the names of its calls.

use k8s_openapi::api::core::v1::Node;
use trireme_controlloop::meta::name;

include!(concat!(env!("OUT_DIR"), "/trireme.provider.v1.rs"));

/// Enough for 50,000 machines.
pub const MAX_RESPONSE_BYTES: usize = 16 << 20;
/// The values of `power`.
pub const ON: &str = "on";
pub const OFF: &str = "off";

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Operation {
    Describe,
    ListMachines,
    PowerOff,
    PowerOn,
    AddMachine,
    RemoveMachine,
    EnsureLoadBalancer,
    DeleteLoadBalancer,
}

impl Operation {
    const ALL: [Self; 8] = [
        Self::Describe,
        Self::ListMachines,
        Self::PowerOff,
        Self::PowerOn,
        Self::AddMachine,
        Self::RemoveMachine,
        Self::EnsureLoadBalancer,
        Self::DeleteLoadBalancer,
    ];

    /// The argument of an executable.
    pub fn name(self) -> &'static str {
        match self {
            Self::Describe => "describe",
            Self::ListMachines => "list-machines",
            Self::PowerOff => "power-off",
            Self::PowerOn => "power-on",
            Self::AddMachine => "add-machine",
            Self::RemoveMachine => "remove-machine",
            Self::EnsureLoadBalancer => "ensure-load-balancer",
            Self::DeleteLoadBalancer => "delete-load-balancer",
        }
    }

    pub fn grpc_path(self) -> &'static str {
        match self {
            Self::Describe => "/trireme.provider.v1.Provider/Describe",
            Self::ListMachines => "/trireme.provider.v1.Provider/ListMachines",
            Self::PowerOff => "/trireme.provider.v1.Provider/PowerOff",
            Self::PowerOn => "/trireme.provider.v1.Provider/PowerOn",
            Self::AddMachine => "/trireme.provider.v1.Provider/AddMachine",
            Self::RemoveMachine => "/trireme.provider.v1.Provider/RemoveMachine",
            Self::EnsureLoadBalancer => "/trireme.provider.v1.Provider/EnsureLoadBalancer",
            Self::DeleteLoadBalancer => "/trireme.provider.v1.Provider/DeleteLoadBalancer",
        }
    }

    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|operation| operation.name() == name)
    }
}

impl Request {
    pub fn about(machine: &str) -> Self {
        Self { machine: Some(Machine { name: machine.to_owned(), ..Machine::default() }), ..Self::default() }
    }

    /// With its id, a plug-in need not search for the machine. Searches are the first calls that fail in a cloud's outage.
    pub fn about_node(node: &Node) -> Self {
        let id = node.spec.as_ref().and_then(|spec| spec.provider_id.clone()).unwrap_or_default();
        Self { machine: Some(Machine { name: name(&node.metadata).to_owned(), id, ..Machine::default() }), ..Self::default() }
    }
}

/// The context of an error with which a plug-in asks to be called again later.
#[derive(Debug, thiserror::Error)]
#[error("throttled")]
pub struct Throttled;
