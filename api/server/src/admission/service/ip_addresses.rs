//! Each allocated cluster IP also has an IPAddress object. Users can delete these objects, and stored data may lack them,
//! so the key of the allocation decides whether a Service has an address. An IPAddress without such a key reserves its address
//! too.

use std::{collections::HashSet, net::IpAddr, sync::Arc};

use serde_json::json;
use trireme_kinds::{names::BuiltIn, status::Status};
use trireme_primitives::ip_family::IpFamily;
use trireme_schema::json::Json;
use trireme_storage::model::{Compare, Operation, Revision, Transaction};

use super::ranges::{address_key, address_object_key, allocated_addresses};
use crate::{
    caller::context::RequestContext,
    objects::{Objects, cache::CachedObject, form, metadata, store_error::status_of, target::TransactionExtras},
};

const MANAGED_BY: &str = "ipaddress.kubernetes.io/managed-by";
const ALLOCATOR: &str = "ipallocator.k8s.io";

/// Writes the object of an address if its key has the revision `seen`. `owner` is the path of the Service: `default/web`.
pub fn put(objects: &Objects, address: IpAddr, owner: &str, seen: Revision) -> TransactionExtras {
    let (namespace, name) = owner.split_once('/').unwrap_or_default();
    let mut object = json!({
        "apiVersion": "networking.k8s.io/v1", "kind": "IPAddress",
        "metadata": { "labels": { "ipaddress.kubernetes.io/ip-family": IpFamily::of(address).name(), MANAGED_BY: ALLOCATOR } },
        "spec": { "parentRef": { "resource": "services", "namespace": namespace, "name": name } },
    });
    metadata::fill_new(&mut object, None, &address.to_string(), objects.new_uid(), objects.now());
    let key = address_object_key(address);
    TransactionExtras {
        compares: vec![Compare::mod_revision(key.clone(), seen)],
        operations: vec![Operation::put(key, form::to_json(&object))],
    }
}

/// Makes the objects agree with the allocations. A change that conflicts with a newer allocation or object is left out.
pub async fn repair(objects: &Objects, context: &RequestContext) -> Result<(), Status> {
    let Some(resource) = objects.resource(BuiltIn::IpAddresses) else { return Ok(()) };
    let allocations = allocated_addresses(objects).await?;
    objects.catch_up().await?;
    let cache = objects.cache(resource)?;
    let mut repairs = Vec::new();
    for (address, allocation) in &allocations {
        let object = cache.object(&address.to_string());
        let owner = String::from_utf8_lossy(&allocation.value);
        if object.as_ref().and_then(allocated_for).as_deref() != Some(&owner) {
            let seen = object.map(|object| object.revision).unwrap_or_default();
            repairs.push((*address, allocation.mod_revision, put(objects, *address, &owner, seen)));
        }
    }
    // During an upgrade, a master that knows no IPAddresses removes only the allocation.
    let in_use: HashSet<IpAddr> = allocations.iter().map(|(address, _)| *address).collect();
    for object in cache.snapshot(objects.caches().applied()).iter(None, None) {
        let leaked = object.name().parse().ok().filter(|address| !in_use.contains(address) && allocated_for(object).is_some());
        if let Some(address) = leaked {
            let key = address_object_key(address);
            let compares = vec![Compare::mod_revision(key.clone(), object.revision)];
            repairs.push((
                address,
                Revision::default(),
                TransactionExtras { compares, operations: vec![Operation::delete(key)] },
            ));
        }
    }
    for (address, allocated_at, TransactionExtras { mut compares, operations }) in repairs {
        compares.push(Compare::mod_revision(address_key(address), allocated_at));
        let transaction = Transaction { compares, success: operations, failure: Vec::new(), fence: context.fence };
        objects.store().transact(transaction).await.map_err(|error| status_of(&error))?;
    }
    Ok(())
}

/// The path of the Service; `None` for an object that a user has made.
fn allocated_for(object: &Arc<CachedObject>) -> Option<String> {
    let object = object.value();
    let parent = object.at("spec.parentRef");
    (object.at("metadata.labels")[MANAGED_BY] == ALLOCATOR).then(|| [parent["namespace"].text(), parent["name"].text()].join("/"))
}
