//! The names and numbers that users and other parts see.

/// The value of `spec.controller` in an IngressClass, and of `spec.controllerName` in a GatewayClass.
pub const CONTROLLER: &str = "trireme.io/gateway";
/// The name of the IngressClass and of the GatewayClass that the leader creates.
pub const CLASS: &str = "trireme";
/// The addresses that a Service should have, separated by commas. It replaces `spec.loadBalancerIP`, which is deprecated and
/// holds only one.
pub const REQUESTED_ADDRESSES: &str = "trireme.io/load-balancer-ips";
/// The prefixes of MetalLB's annotations, which load balancers follow too. The second one is deprecated there.
pub const METALLB_PREFIXES: [&str; 2] = ["metallb.io/", "metallb.universe.tf/"];
/// The gateway's listeners have this port or a higher one. The kernel gives lower ones to outgoing connections.
pub const FIRST_GATEWAY_PORT: u16 = 61_000;
