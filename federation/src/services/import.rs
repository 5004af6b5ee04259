//! Imports one Service into one member, and writes the conditions of that member's export.

use std::{collections::BTreeMap, sync::Arc};

use k8s_openapi::api::{core::v1::Service, discovery::v1::EndpointSlice};
use kube::{
    Api, Resource,
    api::{ApiResource, DynamicObject, Patch, PatchParams},
};
use serde::Serialize;
use serde_json::{Value, json};
use trireme_controlloop::{
    ObjectKey,
    conditions::{self, Finding},
    meta::{is_deleting, name},
};
use trireme_placement::federation::imported_name;

use super::{
    plan::{Export, Imported, SOURCE_LABEL},
    view::{Offer, label, slices_of},
};
use crate::{
    service_objects::{ExportingCluster, ServiceExport, ServiceImport},
    state::{Federation, ServiceView, Session},
    writer::WriteError,
};

pub struct Importer<'a> {
    pub federation: &'a Federation,
    pub session: &'a Session,
    pub view: &'a ServiceView,
    pub key: &'a ObjectKey,
    /// By member.
    pub offers: &'a BTreeMap<String, Offer>,
}

fn dynamic(object: Value) -> kube::Result<DynamicObject> {
    serde_json::from_value(object).map_err(kube::Error::SerdeError)
}

impl Importer<'_> {
    pub async fn run(&self) -> Result<(), WriteError> {
        let valid = self.offers.values().filter_map(|offer| if let Offer::Valid(export) = offer { Some(export) } else { None });
        let imported = Imported::new(self.key, valid.map(|export| Export::clone(export)).collect());
        self.report_export(imported.as_ref()).await?;
        let namespace = self.view.namespaces.get(&ObjectKey::new("", &self.key.namespace));
        if namespace.is_none_or(|namespace| is_deleting(&namespace.metadata)) {
            return Ok(());
        }

        let service_key = ObjectKey::new(&self.key.namespace, imported_name(&self.key.name));
        let import = self.own(self.session.imports.get(self.key));
        let service = self.own(self.view.services.get(&service_key));
        let mut slices = slices_of(self.view, &service_key);
        slices.retain(|slice| self.session.import_writer.marks.are_on("EndpointSlice", &slice.metadata));
        let wanted_slices = imported.as_ref().map(|imported| imported.slices(&self.session.member)).unwrap_or_default();
        // As in one cluster, a Service keeps its endpoints if all would go. The host may be the one that is cut off.
        let has_other_way = imported.iter().flat_map(|imported| imported.exports()).any(Export::can_serve);
        let stays = |slice: &EndpointSlice| match label(&slice.metadata.labels, SOURCE_LABEL).and_then(|it| self.offers.get(it)) {
            Some(Offer::Unknown) => true,
            Some(Offer::Away) => !has_other_way,
            _ => false,
        };
        let is_wanted = |slice: &EndpointSlice| wanted_slices.iter().any(|it| it["metadata"]["name"] == name(&slice.metadata));
        for slice in slices.iter().filter(|slice| !stays(slice) && !is_wanted(slice)) {
            self.delete(Some(&**slice)).await?;
        }
        let Some(imported) = imported else {
            let is_undecided = matches!(self.offers.get(&self.session.member), Some(Offer::Unknown | Offer::Away));
            if !is_undecided && !slices.iter().any(|slice| stays(slice)) {
                self.delete(service.as_deref()).await?;
                self.delete(import.as_deref()).await?;
            }
            return Ok(());
        };

        // The import is created first and deleted last, as a new leader finds the others by it.
        let addresses = service.as_ref().and_then(|service| service.spec.as_ref()?.cluster_ips.clone()).unwrap_or_default();
        self.converge(import.as_deref(), imported.import(&addresses)).await?;
        self.converge::<Service>(service.as_deref(), imported.service(&self.session.member)).await?;
        for wanted in &wanted_slices {
            let current = slices.iter().find(|slice| wanted["metadata"]["name"] == name(&slice.metadata));
            self.converge(current.map(Arc::as_ref), wanted.clone()).await?;
        }
        match import {
            Some(import) if !addresses.is_empty() => Ok(self.report_import(&import, &imported).await?),
            _ => Ok(()),
        }
    }

    fn own<K: Resource<DynamicType = ()>>(&self, object: Option<Arc<K>>) -> Option<Arc<K>> {
        object.filter(|object| self.session.import_writer.marks.are_on(&K::kind(&()), object.meta()))
    }

    async fn converge<K>(&self, current: Option<&K>, wanted: Value) -> Result<(), WriteError>
    where
        K: Resource<DynamicType = ()> + Serialize + Sync,
    {
        let writer = &self.session.import_writer;
        let current = current.map(|current| dynamic(json!(current))).transpose()?;
        writer.converge(&ApiResource::erase::<K>(&()), current.as_ref(), &writer.marks.stamp(dynamic(wanted)?)).await
    }

    async fn delete<K: Resource<DynamicType = ()> + Sync>(&self, current: Option<&K>) -> Result<(), WriteError> {
        let Some(current) = current else { return Ok(()) };
        self.session.import_writer.delete(&ApiResource::erase::<K>(&()), current.meta()).await
    }

    async fn report_import(&self, import: &ServiceImport, imported: &Imported<'_>) -> kube::Result<()> {
        let mut status = import.status.clone();
        // A new leader hears from the members one by one.
        status.clusters.retain(|known| matches!(self.offers.get(&known.cluster), Some(Offer::Unknown)));
        status.clusters.extend(imported.exports().iter().map(|export| ExportingCluster { cluster: export.cluster.clone() }));
        status.clusters.sort_by(|one, other| one.cluster.cmp(&other.cluster));
        conditions::set(&mut status.conditions, "Ready", &Finding::holds("Ready", ""), self.federation.config.clock.now());
        if status != import.status {
            let imports: Api<ServiceImport> = Api::namespaced(self.session.client.clone(), &self.key.namespace);
            imports.patch_status(&self.key.name, &PatchParams::default(), &Patch::Merge(json!({ "status": status }))).await?;
        }
        Ok(())
    }

    async fn report_export(&self, imported: Option<&Imported<'_>>) -> kube::Result<()> {
        let Some(export) = self.session.exports.get(self.key) else { return Ok(()) };
        let (valid, ready) = match self.offers.get(&self.session.member) {
            Some(Offer::Invalid(invalid)) => (invalid.clone(), Finding::fails("Failed", invalid.message.clone())),
            Some(Offer::Valid(own)) if own.addresses.is_empty() => {
                (Finding::holds("Valid", ""), Finding::fails("Pending", "the Service's load balancer has no IP address"))
            }
            Some(Offer::Valid(_)) => (Finding::holds("Valid", ""), Finding::holds("Exported", "")),
            _ => return Ok(()),
        };
        let conflict = imported.map_or_else(|| Finding::fails("NoConflicts", ""), Imported::conflict);
        let mut all = export.status.conditions.clone();
        for (type_, finding) in [("Valid", valid), ("Ready", ready), ("Conflict", conflict)] {
            conditions::set(&mut all, type_, &finding, self.federation.config.clock.now());
        }
        if all != export.status.conditions {
            let exports: Api<ServiceExport> = Api::namespaced(self.session.client.clone(), &self.key.namespace);
            let patch = Patch::Merge(json!({ "status": { "conditions": all } }));
            exports.patch_status(&self.key.name, &PatchParams::default(), &patch).await?;
        }
        Ok(())
    }
}
