//! Makes the plan for all classes and Gateways, which share the gateway's ports.

use crate::{front::Ports, gateway_api, ingress, inputs::Inputs, plan::Plan};

pub fn plan(inputs: &Inputs) -> Plan {
    let mut plan = Plan::default();
    let mut ports = Ports::new(inputs);
    ingress::add_to(&mut plan, &mut ports, inputs);
    gateway_api::add_to(&mut plan, &mut ports, inputs);
    plan
}
