//! The messages of `proto/provider.proto`, and the names of its calls.

include!(concat!(env!("OUT_DIR"), "/trireme.provider.v1.rs"));

/// Enough for 50,000 machines.
pub const MAX_ANSWER_BYTES: usize = 16 << 20;
/// The values of `power`.
pub const ON: &str = "on";
pub const OFF: &str = "off";

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Operation {
    Describe,
    ListMachines,
    PowerOff,
    AddMachine,
    RemoveMachine,
    EnsureLoadBalancer,
    DeleteLoadBalancer,
}

impl Operation {
    const ALL: [Self; 7] = [
        Self::Describe,
        Self::ListMachines,
        Self::PowerOff,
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
}
