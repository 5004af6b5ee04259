//! One pass: collects the inputs, plans, and writes.

use std::{
    collections::BTreeSet,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use futures::{StreamExt, future::BoxFuture, stream};
use k8s_openapi::api::{
    core::v1::{Namespace, Node, ObjectReference, Secret, Service},
    discovery::v1::EndpointSlice,
    networking::v1::{Ingress, IngressClass},
};
use kube::{
    Api,
    api::{ApiResource, DynamicObject, Patch, PatchParams},
};
use parking_lot::Mutex;
use serde_json::json;
use tokio::time::Instant;
use trireme_controlloop::{
    ControllerError, EventKind, Informer, Next, ObjectKey, WorkQueue,
    error::{Doing, is_namespace_terminating},
    meta::name,
};
use trireme_gateway_rules::{
    ingress::{class_of, is_own},
    inputs::{ConfigMapSummary, Inputs, SecretSummary},
    names::{CLASS, CONTROLLER},
    plan::{Plan, Status, Warning},
    shards::{
        Omitted, SHARD_LIMIT_BYTES, {self},
    },
};
use trireme_placement::traffic::GATEWAY_PART;

use super::{
    classes,
    fronts::{FRONT_LABEL, Fronts, GatewayNode},
    table,
    watches::{Named, Passes},
};
use crate::{
    common::{gateway_kinds::GatewayKinds, owned},
    context::ControllerContext,
};

/// The controller's name in logs and events.
pub const NAME: &str = GATEWAY_PART;
/// The names with which `--disable` switches off one half.
pub const INGRESS_PART: &str = "ingress";
pub const GATEWAY_API_PART: &str = "gateway-api";

/// The next pass writes the others, so that many statuses do not hold up a change of the table.
const STATUSES_PER_PASS: usize = 250;
const CONCURRENT_WRITES: usize = 8;
/// The recorder drops the events of an object beyond a burst of 25, and merges those beyond 10 with one reason.
const WARNINGS_PER_OBJECT: usize = 8;
/// Events expire after an hour.
const WARNING_INTERVAL: Duration = Duration::from_secs(1800);

struct Controller {
    context: ControllerContext,
    passes: Passes,
    ingress_classes: Arc<Informer<IngressClass>>,
    ingresses: Arc<Informer<Ingress>>,
    gateway_kinds: GatewayKinds,
    namespaces: Arc<Informer<Namespace>>,
    nodes: Arc<Informer<Node>>,
    stored: Arc<Informer<Secret>>,
    services: Named<Service>,
    secrets: Named<SecretSummary>,
    config_maps: Named<ConfigMapSummary>,
    fronts: Fronts,
    /// A leader creates each class once, so that a user can replace it.
    has_seen_ingress_class: AtomicBool,
    has_seen_gateway_class: AtomicBool,
    /// The warnings that have been recorded since that time.
    warned: Mutex<(Instant, BTreeSet<Warning>)>,
}

pub fn start(context: ControllerContext) -> BoxFuture<'static, ()> {
    let informers = &context.informers;
    let passes = Passes(WorkQueue::new(NAME, context.seed));
    let requesting = passes.clone();
    let controller = Arc::new(Controller {
        ingress_classes: informers.get(),
        ingresses: informers.get(),
        gateway_kinds: GatewayKinds::new(informers, move || requesting.request()),
        namespaces: informers.get(),
        nodes: informers.get(),
        stored: informers.selected(&shards::field_selector()),
        services: Named::default(),
        secrets: Named::default(),
        config_maps: Named::default(),
        fronts: Fronts {
            client: context.client.clone(),
            services: informers.get(),
            slices: informers.get(),
            applied: Mutex::default(),
        },
        has_seen_ingress_class: AtomicBool::new(false),
        has_seen_gateway_class: AtomicBool::new(false),
        warned: Mutex::new((Instant::now(), BTreeSet::new())),
        passes: passes.clone(),
        context: context.clone(),
    });
    passes.follow(&controller.nodes, GatewayNode::of);
    passes.follow(&controller.fronts.slices, |slice: &EndpointSlice| {
        slice.metadata.labels.as_ref()?.contains_key(FRONT_LABEL).then(|| slice.metadata.resource_version.clone())
    });
    passes.request();
    context
        .control_loop(&controller, &passes.0)
        .on_later(&controller.ingress_classes, |controller, _| controller.passes.request())
        .on_later(&controller.ingresses, |controller, _| controller.passes.request())
        .on_later(&controller.stored, |controller, _| controller.passes.request())
        // Only a Gateway selects namespaces.
        .on_later(&controller.namespaces, |controller, _| {
            if controller.gateway_kinds.bundle_version().is_some() {
                controller.passes.request();
            }
        })
        .reads(&controller.gateway_kinds.crds)
        .reads(&controller.nodes)
        .reads(&controller.fronts.services)
        .reads(&controller.fronts.slices)
        .workers(1)
        .run(|controller, ()| async move { controller.pass().await })
}

impl Controller {
    fn is_enabled(&self, part: &str) -> bool {
        let disabled = &self.context.config.disabled;
        !disabled.contains(NAME) && !disabled.contains(part)
    }

    async fn pass(&self) -> Result<Next, ControllerError> {
        let client = &self.context.client;
        let stored = self.stored.list_in(shards::NAMESPACE);
        let nodes: Vec<GatewayNode> = self.nodes.list().iter().filter_map(|node| GatewayNode::of(node)).collect();
        let mut inputs = self.inputs(&nodes).await?;
        let classes = self
            .keep_classes(inputs.gateway_objects.iter().any(|it| it.kind() == "GatewayClass" && it.key().name == CLASS))
            .await;
        let old = stored.clone();
        // Thousands of routes take long enough to delay the other controllers.
        let planning = trireme_system::spawn_blocking(move || {
            inputs.claims = table::stored_claims(&old);
            let mut plan = trireme_gateway_rules::plan(&inputs);
            let encoded = table::encode(std::mem::take(&mut plan.items));
            (inputs, plan, encoded)
        });
        let failed =
            |error: &dyn ToString| ControllerError::NotReady(format!("planning the gateway's table: {}", error.to_string()));
        let (inputs, Plan { fronts, statuses, warnings, .. }, encoded) = planning.await.map_err(|error| failed(&error))?;
        self.services.end_pass(inputs.services);
        self.secrets.end_pass(inputs.secrets);
        self.config_maps.end_pass(inputs.config_maps);
        let encoded = encoded.map_err(|error| failed(&error))?;
        if table::write(client, &stored, &encoded).await? != Next::Done {
            return Ok(Next::Retry);
        }
        let mut outcomes = vec![classes, self.fronts.delete_others(&fronts).await.map(|()| Next::Done)];
        for front in &fronts {
            // A quota or a webhook may refuse one Service. The others must not wait for that.
            match self.fronts.apply(front, &nodes).await {
                Err(ControllerError::Api { source, .. }) if is_namespace_terminating(&source) => {}
                Err(error) => {
                    self.context.recorder.event_about(
                        front.owner.reference(),
                        EventKind::Warning,
                        "FailedService",
                        error.to_string(),
                    );
                    outcomes.push(Err(error));
                }
                Ok(()) => {}
            }
        }
        self.warn(warnings, &encoded.omitted);
        if statuses.len() > STATUSES_PER_PASS {
            self.passes.request();
        }
        let writes: Vec<_> = statuses.into_iter().take(STATUSES_PER_PASS).map(|status| self.write_status(status)).collect();
        outcomes.extend(stream::iter(writes).buffer_unordered(CONCURRENT_WRITES).collect::<Vec<_>>().await);
        let outcomes: Vec<Next> = outcomes.into_iter().collect::<Result<_, _>>()?;
        Ok(if outcomes.contains(&Next::Retry) { Next::Retry } else { Next::After(WARNING_INTERVAL) })
    }

    async fn inputs(&self, nodes: &[GatewayNode]) -> Result<Inputs, ControllerError> {
        let ControllerContext { informers, config, clock, .. } = &self.context;
        let mut inputs = Inputs {
            now: clock.now(),
            node_addresses: nodes.iter().filter(|node| node.is_ready).flat_map(|node| node.public_addresses.clone()).collect(),
            // Without the built-in ones, another program gives the addresses.
            has_load_balancers: !config.load_balancer_pool.is_empty() || config.disabled.contains("load-balancers"),
            services: self.services.begin_pass(informers, &self.passes).await,
            ..Inputs::default()
        };
        if self.is_enabled(INGRESS_PART) {
            inputs.ingress_classes = self.ingress_classes.list().into_iter().filter(|class| is_own(class)).collect();
            inputs.ingresses = self
                .ingresses
                .list()
                .into_iter()
                .filter(|ingress| inputs.ingress_classes.iter().any(|class| class_of(ingress) == Some(name(&class.metadata))))
                .collect();
        }
        if let Some(version) = self.gateway_kinds.bundle_version()
            && self.is_enabled(GATEWAY_API_PART)
        {
            inputs.bundle_version = version;
            inputs.gateway_objects = self.gateway_kinds.objects().await?;
            inputs.namespaces = self
                .namespaces
                .list()
                .iter()
                .map(|namespace| (name(&namespace.metadata).to_owned(), namespace.metadata.labels.clone().unwrap_or_default()))
                .collect();
        }
        let has_gateways = inputs.gateway_objects.iter().any(|object| object.kind() == "Gateway");
        let needs_config_maps = inputs.needs_config_maps();
        if !inputs.ingresses.is_empty() || has_gateways || needs_config_maps {
            inputs.secrets = self.secrets.begin_pass(informers, &self.passes).await;
        }
        if needs_config_maps {
            inputs.config_maps = self.config_maps.begin_pass(informers, &self.passes).await;
        }
        Ok(inputs)
    }

    async fn keep_classes(&self, has_gateway_class: bool) -> Result<Next, ControllerError> {
        let client = &self.context.client;
        let existing = self.ingress_classes.list();
        let mut next = Next::Done;
        if !self.is_enabled(INGRESS_PART) {
            next = classes::delete_ingress_class(client, &existing).await?;
        } else if existing.iter().any(|class| name(&class.metadata) == CLASS) {
            self.has_seen_ingress_class.store(true, Ordering::Relaxed);
        } else if !self.has_seen_ingress_class.load(Ordering::Relaxed) {
            let system = self.namespaces.get(&ObjectKey::new("", shards::NAMESPACE));
            let is_default =
                classes::may_be_default(system.as_deref(), &existing, &self.ingresses.list(), self.context.clock.now());
            next = classes::create_ingress_class(client, is_default).await?;
        }
        let is_served = self.is_enabled(GATEWAY_API_PART) && self.gateway_kinds.bundle_version().is_some();
        if has_gateway_class || !is_served {
            self.has_seen_gateway_class.store(has_gateway_class, Ordering::Relaxed);
        } else if !self.has_seen_gateway_class.load(Ordering::Relaxed)
            && classes::create_gateway_class(client).await? == Next::Retry
        {
            next = Next::Retry;
        }
        Ok(next)
    }

    async fn write_status(&self, Status { subject, resource_version, fields }: Status) -> Result<Next, ControllerError> {
        let (group, version) = subject.api_version.split_once('/').unwrap_or_default();
        let resource = ApiResource {
            group: group.to_owned(),
            version: version.to_owned(),
            api_version: subject.api_version.to_owned(),
            kind: subject.kind.to_owned(),
            plural: subject.plural.to_owned(),
        };
        let client = self.context.client.clone();
        let api: Api<DynamicObject> = match &subject.namespace {
            Some(namespace) => Api::namespaced_with(client, namespace, &resource),
            None => Api::all_with(client, &resource),
        };
        let patch = Patch::Merge(json!({ "metadata": { "resourceVersion": resource_version }, "status": fields }));
        let written = api.patch_status(&subject.name, &PatchParams::default(), &patch).await;
        owned::outcome(written.map(drop)).doing(|| format!("writing the status of the {} {}", subject.kind, subject.name))
    }

    fn warn(&self, warnings: Vec<Warning>, omitted: &[Omitted]) {
        let recorder = &self.context.recorder;
        let (since, warned) = &mut *self.warned.lock();
        if since.elapsed() >= WARNING_INTERVAL {
            *since = Instant::now();
            warned.clear();
        }
        let warnings = summarized(warnings.into_iter().collect());
        for Warning { subject, reason, message } in warnings.difference(warned) {
            recorder.event_about(subject.reference(), EventKind::Warning, reason, message);
        }
        *warned = warnings;
        for omitted in omitted {
            let (kind, namespace, name, what) = match omitted {
                Omitted::Route(source) => {
                    (source.kind.as_str(), source.namespace.as_str(), source.name.as_str(), "its routes".to_owned())
                }
                Omitted::Listener(front, host) => {
                    let (namespace, name) = front.split_once('/').unwrap_or_default();
                    ("Service", namespace, name, format!("the listener for {host:?}"))
                }
            };
            let [kind, namespace, name] = [kind, namespace, name].map(|text| Some(text.to_owned()));
            let message = format!("{CONTROLLER} omits {what}: the routing table shard would exceed {SHARD_LIMIT_BYTES} bytes");
            recorder.event_about(
                ObjectReference { kind, namespace, name, ..Default::default() },
                EventKind::Warning,
                "TooLarge",
                message,
            );
        }
    }
}

/// Replaces the warnings of an object beyond the first few with one that counts them. Those that close routes come first.
fn summarized(warnings: BTreeSet<Warning>) -> BTreeSet<Warning> {
    let mut warnings = Vec::from_iter(warnings);
    let mut kept = BTreeSet::new();
    for of_object in warnings.chunk_by_mut(|left, right| left.subject == right.subject) {
        of_object.sort_by_key(|warning| !warning.closes_routes());
        let (shown, rest) = of_object.split_at(of_object.len().min(WARNINGS_PER_OBJECT));
        kept.extend(shown.iter().cloned());
        kept.extend(rest.first().map(|first| Warning {
            subject: first.subject.clone(),
            reason: "MoreProblems",
            message: format!(
                "{} more problems are shown once these are corrected, or by kubectl apply --dry-run=server",
                rest.len()
            ),
        }));
    }
    kept
}
