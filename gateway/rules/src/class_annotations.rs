//! The annotations of an IngressClass or a GatewayClass that decide which ports of the nodes it may take.

/// On a class: the ports that its fronts may take on the nodes, separated by commas. If it is empty, they get load balancers.
pub const HOST_PORTS: &str = "trireme.io/host-ports";
/// On a GatewayClass: the namespaces whose Gateways may take ports of the nodes, separated by commas. Without it, all may.
pub const HOST_PORT_NAMESPACES: &str = "trireme.io/host-port-namespaces";
