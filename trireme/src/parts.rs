//! The built-in parts that `--disable` switches off, so that another program can take their place.

use std::str::FromStr;

use serde::Serialize;
use trireme_controllers::gateway::{GATEWAY_API_PART, INGRESS_PART};

/// Chooses a node for each pod.
pub const SCHEDULER: &str = "scheduler";
/// The page at `/console`, on each master.
pub const CONSOLE: &str = "console";

/// Forwards the traffic of Services to pods, on each node.
pub const SERVICES: &str = "services";
/// Answers for the addresses of Services of type LoadBalancer, on each node.
pub const LOAD_BALANCERS: &str = "load-balancers";
/// Serves the cluster's DNS on each node.
pub const DNS: &str = "dns";
/// A line for each request that the gateway of a node has passed on.
pub const GATEWAY_ACCESS_LOG: &str = "gateway-access-log";
/// Gives each new volume of the built-in provisioner a file system of its size, on each node.
pub const VOLUME_SIZE_LIMITS: &str = "volume-size-limits";

/// The parts that are no controllers. A controller is a part with the name of the controller.
const OTHER_PARTS: &[&str] =
    &[SCHEDULER, CONSOLE, SERVICES, LOAD_BALANCERS, DNS, INGRESS_PART, GATEWAY_API_PART, GATEWAY_ACCESS_LOG, VOLUME_SIZE_LIMITS];

/// The name of a built-in part.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(transparent)]
pub struct Part(String);

impl Part {
    pub fn name(&self) -> &str {
        &self.0
    }
}

impl FromStr for Part {
    type Err = anyhow::Error;

    fn from_str(text: &str) -> anyhow::Result<Self> {
        let known: Vec<&str> = names().collect();
        anyhow::ensure!(known.contains(&text), "there is no component `{text}`; the components are {}", known.join(", "));
        Ok(Self(text.to_owned()))
    }
}

pub fn names() -> impl Iterator<Item = &'static str> {
    OTHER_PARTS
        .iter()
        .copied()
        .chain(trireme_controllers::names())
        .chain([trireme_cloud::NAME, trireme_federation::NAME])
        .chain(trireme_apiserver::loop_names())
}

/// Whether a part is to run.
pub fn is_enabled(disabled: &[Part], name: &str) -> bool {
    !disabled.iter().any(|part| part.name() == name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parts_and_controllers_are_known_by_name() {
        let disabled =
            ["scheduler", "deployment-controller", "resourcequota-controller"].map(|name| name.parse::<Part>().unwrap());
        assert!(!is_enabled(&disabled, SCHEDULER));
        assert!(is_enabled(&disabled, "namespace-controller"));
        let refused = "schedular".parse::<Part>().unwrap_err().to_string();
        assert!(refused.starts_with("there is no component `schedular`; the components are scheduler, "), "{refused}");
    }
}
