//! Follows the cluster's objects and the avoided machines, and plans each Service again that a change may affect. It knows no kernel.

use std::{net::IpAddr, sync::Arc};

use k8s_openapi::api::core::v1::{Node, Service};
use trireme_controlloop::{Informers, ObjectKey};
use trireme_primitives::ip_cidr::IpCidr;

use super::{
    objects::{Changed, Objects},
    service_plan::ServicePlan,
    this_node::ThisNode,
};
use crate::avoided::AvoidedReceiver;

#[derive(Clone, Debug)]
pub struct ServicesConfig {
    pub node_name: String,
    /// Services that a server on this node answers itself, such as the cluster's DNS.
    pub answered_here: Vec<ObjectKey>,
    /// How the names of pods' interfaces start; `None` if another program connects the pods.
    pub pod_interface_prefix: Option<String>,
    /// Where this node reaches the masters. No Service may take these addresses.
    pub masters: Vec<IpAddr>,
    pub avoided: AvoidedReceiver,
}

pub struct Planner {
    objects: Arc<Objects>,
    node: ThisNode,
    masters: Vec<IpAddr>,
    avoided: AvoidedReceiver,
}

/// What has changed since the last update.
pub struct Update {
    /// By the namespace and name of the Service. The plan of a deleted Service is empty.
    pub plans: Vec<(String, ServicePlan)>,
    /// This node's object, if it has changed.
    pub node: Option<Arc<Node>>,
    /// The node has another zone or other addresses.
    pub has_node_moved: bool,
    pub has_more_silent_machines: bool,
}

impl Planner {
    /// Returns when all objects are known. With a part of them, Services would lose endpoints that they still have.
    pub async fn start(informers: &Informers, config: ServicesConfig) -> Self {
        let objects = Objects::watch(informers, &config.node_name);
        objects.synced().await;
        let node = ThisNode {
            name: config.node_name,
            answered_here: config.answered_here.into_iter().collect(),
            pod_interface_prefix: config.pod_interface_prefix,
            ..ThisNode::default()
        };
        Self { objects, node, masters: config.masters, avoided: config.avoided }
    }

    /// The node as of the last update.
    pub fn node(&self) -> &ThisNode {
        &self.node
    }

    pub fn service(&self, service: &ObjectKey) -> Option<Arc<Service>> {
        self.objects.service(service)
    }

    /// Waits until an update may find a change. Safe to cancel.
    pub async fn changed(&mut self) {
        tokio::select! {
            () = self.objects.changed() => {}
            Ok(()) = self.avoided.changed() => {}
        }
    }

    pub fn update(&mut self) -> Update {
        let objects = &self.objects;
        let Changed { mut services, node, has_other_ranges } = objects.take_changed();
        if has_other_ranges {
            let masters = self.masters.iter().copied().map(IpCidr::single);
            self.node.protected = objects.ranges_of_pods_and_masters().into_iter().chain(masters).collect();
            services.extend(objects.services_with_external_ips());
        }
        let has_node_moved = node.as_ref().is_some_and(|node| self.node.update(node));
        let avoided = self.avoided.borrow_and_update().clone();
        let has_more_silent_machines = !avoided.silent.names.is_subset(&self.node.avoided.silent.names);
        if has_node_moved || !Arc::ptr_eq(&avoided, &self.node.avoided) {
            self.node.avoided = avoided;
            services.extend(objects.all_services());
        }
        let plans = services.iter().map(|service| (service.to_string(), objects.plan(service, &self.node))).collect();
        Update { plans, node, has_node_moved, has_more_silent_machines }
    }
}
