//! BackendTLSPolicies: which one counts for a port of a Service, and their statuses.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::json;
use trireme_controlloop::ObjectKey;
use trireme_schema::json::Json;

use super::conditions::{Conditions, Fault, fault, own_entry, with_own_entries};
use crate::{
    inputs::{Inputs, has_ca},
    kinds::{CONFIG_MAP, GROUP, Object, Reference, SECRET, SERVICE},
    names::CONTROLLER,
    plan::Plan,
    table::{BackendTls, ServicePort, Trust},
};

/// The limit of the CRD.
const MAX_ANCESTORS: usize = 16;

/// A Service, and the name of one of its ports or `None` for all.
type PolicyTarget<'a> = (ObjectKey, Option<&'a str>);

pub struct Policies<'a> {
    all: Vec<Policy<'a>>,
    /// The oldest policy of each target.
    winners: BTreeMap<PolicyTarget<'a>, usize>,
}

struct Policy<'a> {
    object: &'a dyn Object,
    targets: Vec<PolicyTarget<'a>>,
    tls: Result<BackendTls, Fault>,
    unresolved: Option<Fault>,
}

impl<'a> Policies<'a> {
    /// `objects` are sorted by age.
    pub fn new(objects: Vec<&'a dyn Object>, inputs: &Inputs) -> Self {
        let all: Vec<Policy<'a>> = objects.into_iter().map(|object| Policy::new(object, inputs)).collect();
        let mut winners = BTreeMap::new();
        for (position, policy) in all.iter().enumerate() {
            for target in &policy.targets {
                winners.entry(target.clone()).or_insert(position);
            }
        }
        Policies { all, winners }
    }

    /// `None` if no policy asks for TLS.
    pub fn tls_for(&self, port: &ServicePort) -> Option<&Result<BackendTls, Fault>> {
        let service = ObjectKey::new(&port.namespace, &port.name);
        let of_port = self.winners.iter().find(|((key, section), _)| *key == service && *section == Some(port.port.as_str()));
        let position = of_port.map(|(_, position)| position).or_else(|| self.winners.get(&(service, None)))?;
        Some(&self.all[*position].tls)
    }

    /// `gateways` has the Gateways whose routes lead to each Service.
    pub fn add_statuses(&self, plan: &mut Plan, gateways: &BTreeMap<ObjectKey, BTreeSet<ObjectKey>>, inputs: &Inputs) {
        for (position, policy) in self.all.iter().enumerate() {
            let object = policy.object;
            let refusal = policy.tls.as_ref().err().cloned().or_else(|| self.target_fault(position, inputs));
            let ancestors: BTreeSet<&ObjectKey> =
                policy.targets.iter().filter_map(|(service, _)| gateways.get(service)).flatten().collect();
            let current = &object.status()["ancestors"];
            let mut own_entries = Vec::new();
            for gateway in ancestors {
                let reference =
                    json!({ "group": GROUP, "kind": "Gateway", "namespace": gateway.namespace, "name": gateway.name });
                let mut conditions = Conditions::new(object, own_entry(current, "ancestorRef", &reference), inputs.now);
                conditions.unless("Accepted", refusal.as_ref());
                conditions.unless("ResolvedRefs", policy.unresolved.as_ref());
                own_entries
                    .push(json!({ "ancestorRef": reference, "controllerName": CONTROLLER, "conditions": conditions.finish() }));
            }
            let mut entries = with_own_entries(current.items(), own_entries);
            entries.truncate(MAX_ANCESTORS);
            plan.set_status(object.subject(), object.meta(), object.status(), json!({ "ancestors": entries }));
        }
    }

    fn target_fault(&self, position: usize, inputs: &Inputs) -> Option<Fault> {
        self.all[position].targets.iter().find_map(|target @ (key, section)| {
            let winner = self.winners[target];
            if winner != position {
                return Some(fault(
                    "Conflicted",
                    format!("the older policy {} has the same target", self.all[winner].object.key()),
                ));
            }
            let mut ports = inputs.services.get(key)?.spec.iter().flat_map(|spec| spec.ports.iter().flatten());
            let missing = section.filter(|section| !ports.any(|port| port.name.as_deref() == Some(*section)))?;
            Some(fault("TargetNotFound", format!("the Service {key} has no port with the name {missing:?}")))
        })
    }
}

impl<'a> Policy<'a> {
    fn new(object: &'a dyn Object, inputs: &Inputs) -> Self {
        let mut targets = Vec::new();
        for target in object.spec()["targetRefs"].items() {
            let reference = Reference::new(target, SERVICE, object.namespace());
            if reference.is(SERVICE) && reference.key.namespace == object.namespace() {
                targets.push((reference.key, target["sectionName"].as_str()));
            }
        }
        let validation = &object.spec()["validation"];
        let mut unresolved = None;
        let mut ca_bundle = String::new();
        for reference in validation["caCertificateRefs"].items() {
            let mut reference = Reference::new(reference, CONFIG_MAP, object.namespace());
            reference.key.namespace = object.namespace().to_owned();
            match read_ca_certificates(&reference, "InvalidKind", inputs) {
                Ok(text) => ca_bundle += &format!("{text}\n"),
                Err(fault) => unresolved = Some(fault),
            }
        }
        let trust = match validation["wellKnownCACertificates"].as_str() {
            _ if !object.spec()["options"].is_zero() => Err(fault("Invalid", "the gateway does not support TLS options")),
            Some("System") => Ok(Trust::System),
            Some(other) => {
                Err(fault("Invalid", format!("the gateway does not support the well-known CA certificates {other:?}")))
            }
            None if ca_bundle.is_empty() => Err(fault("NoValidCACertificate", "none of the caCertificateRefs can be used")),
            None => Ok(Trust::CaBundle(ca_bundle.into())),
        };
        let names =
            validation["subjectAltNames"].items().iter().filter_map(|name| name["hostname"].as_str().or(name["uri"].as_str()));
        let alternative_names = names.map(str::to_owned).collect();
        let server_name = validation["hostname"].as_str().map(str::to_owned);
        let tls = trust.map(|trust| BackendTls { server_name, trust, alternative_names, ..BackendTls::default() });
        Policy { object, targets, tls, unresolved }
    }
}

/// `wrong_kind` is the reason for a reference to something else than a ConfigMap or a Secret.
pub fn read_ca_certificates<'a>(
    reference: &Reference<'_>,
    wrong_kind: &'static str,
    inputs: &'a Inputs,
) -> Result<&'a String, Fault> {
    let key = &reference.key;
    let text = if reference.is(CONFIG_MAP) {
        inputs.config_maps.get(key).and_then(|map| map.ca_bundle.as_ref())
    } else if reference.is(SECRET) {
        inputs.secrets.get(key).and_then(|secret| secret.texts().get("ca.crt"))
    } else {
        return Err(fault(wrong_kind, "CA certificates must be in a ConfigMap or a Secret"));
    };
    let message = format!("there is no {} {key} with a certificate in its key ca.crt", reference.kind);
    text.filter(|text| has_ca(text)).ok_or_else(|| fault("InvalidCACertificateRef", message))
}
