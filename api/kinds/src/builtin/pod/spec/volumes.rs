//! The volumes of a pod.

use std::collections::{HashMap, HashSet};

use serde_json::Value;
use trireme_primitives::names;
use trireme_schema::json::Json;

use super::projections;
use crate::{
    builtin::storage::{
        claim_spec, driver_name,
        sources::{self, Owner},
    },
    validation::Field,
};

/// If a volume has several sources, the first in this order counts.
const SOURCES: &str = "emptyDir hostPath gitRepo gcePersistentDisk awsElasticBlockStore secret nfs iscsi glusterfs flocker \
                       persistentVolumeClaim rbd cinder cephfs quobyte downwardAPI fc flexVolume configMap azureFile \
                       vsphereVolume photonPersistentDisk portworxVolume azureDisk storageos projected scaleIO csi \
                       ephemeral image";

/// Returns the valid volumes by their names.
pub fn validate<'a>(volumes: &Field<'a>, pod_name: Option<&str>) -> HashMap<&'a str, &'a Value> {
    // An invalid name has its own error, and may be too long to copy for each volume.
    let claim_prefix = pod_name.filter(|name| names::is_dns1123_subdomain(name).is_empty());
    let created_claim =
        |volume: &Value| volume.get("ephemeral").and(claim_prefix).map(|pod| format!("{pod}-{}", volume["name"].text()));
    let created_claims: HashSet<String> = volumes.items().iter().filter_map(created_claim).collect();
    let mut valid = HashMap::new();
    for volume in volumes.each() {
        let name = volume.at("name");
        let errors = volume.error_count();
        one_source(&volume, pod_name);
        if sources::iscsi_name_is_too_long(&volume["iscsi"], name.text()) {
            name.invalid(sources::ISCSI_NAME_TOO_LONG);
        }
        if let Some(claim) = created_claim(&volume)
            && !name.is_zero()
        {
            for why in names::is_dns1123_subdomain(&claim).iter() {
                name.invalid(format!("PVC name {claim:?}: {why}"));
            }
        }
        name.required_syntax(names::is_dns1123_label);
        if valid.contains_key(name.text()) {
            name.duplicate();
        } else if volume.error_count() == errors {
            valid.insert(name.text(), volume.value());
        }
        if let Some(claim) = volume.given("persistentVolumeClaim.claimName").filter(|claim| created_claims.contains(claim.text()))
        {
            claim.invalid("must not reference a PVC that gets created for an ephemeral volume");
        }
    }
    valid
}

fn one_source(volume: &Field, pod_name: Option<&str>) {
    let mut given: Vec<&str> = volume.entries().map(|(field, _)| field.as_str()).filter(|field| *field != "name").collect();
    given.sort_by_cached_key(|name| SOURCES.split(' ').position(|known| known == *name));
    let Some((first, others)) = given.split_first() else { return volume.missing("must specify a volume type") };
    let shown = if *first == "gcePersistentDisk" { "persistentDisk" } else { first };
    source(first, &volume.at(shown).with(&volume[first]), pod_name);
    for name in others {
        let shown = match *name {
            "cephfs" => "cephFS",
            "downwardAPI" => "downwarAPI",
            name => name,
        };
        volume.at(shown).forbidden("may not specify more than 1 volume type");
    }
}

fn source(name: &str, source: &Field, pod_name: Option<&str>) {
    match name {
        "configMap" => projections::keys(source, "name"),
        "csi" => {
            driver_name::validate(&source.at("driver"));
            if let Some(secret) = source.given("nodePublishSecretRef").filter(|secret| secret.at("name").require()) {
                source.with(&secret).at("name").syntax(names::is_dns1123_subdomain);
            }
        }
        "downwardAPI" => projections::downward_api(source),
        "emptyDir" if source.at("sizeLimit").quantity().sign() < 0 => {
            source.at("sizeLimit").forbidden("SizeLimit field must be a valid resource quantity");
        }
        "ephemeral" => claim_template(&source.at("volumeClaimTemplate")),
        "gitRepo" => {
            source.at("repository").require();
            source.at("directory").descending_path();
        }
        "image" => {
            if pod_name.is_some() {
                source.at("reference").require();
            }
            source.at("pullPolicy").one_of(&["Always", "IfNotPresent", "Never"]);
        }
        "persistentVolumeClaim" => _ = source.at("claimName").require(),
        "projected" => projections::projected(source),
        "secret" => projections::keys(source, "secretName"),
        _ => sources::validate(name, source, Owner::Pod),
    }
}

fn claim_template(template: &Field) {
    if !template.require() {
        return;
    }
    template.at("metadata").template_metadata();
    claim_spec::validate(&template.at("spec"));
}
