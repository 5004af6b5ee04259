//! The credentials that a node may ask for: certificates in its own name, and the tokens and certificates that its pods need.

use serde_json::Value;
use trireme_kinds::{builtin::auth::request_der, names::BuiltIn, status::Status};
use trireme_schema::json::Json;
use trireme_transport::certificates::VerifiedRequest;

use crate::{
    access::{Access, authorization::Attributes},
    admission::plugin::WriteRequest,
    http::request::ApiRequest,
    objects::{Objects, keys::object_path, references},
};

const NODE_SIGNERS: [&str; 2] = ["kubernetes.io/kube-apiserver-client-kubelet", "kubernetes.io/kubelet-serving"];

/// The CSI drivers that have replaced volume sources (KEP-625).
const MIGRATED_SOURCES: &[(&str, &str)] = &[
    ("awsElasticBlockStore", "ebs.csi.aws.com"),
    ("azureDisk", "disk.csi.azure.com"),
    ("azureFile", "file.csi.azure.com"),
    ("cinder", "cinder.csi.openstack.org"),
    ("gcePersistentDisk", "pd.csi.storage.gke.io"),
    ("portworxVolume", "pxd.portworx.com"),
    ("vsphereVolume", "csi.vsphere.vmware.com"),
];

pub fn refusal_of_signing_request(node: &str, request: &Value) -> Option<String> {
    if !NODE_SIGNERS.contains(&request.at("spec.signerName").text()) {
        return None;
    }
    let own = format!("system:node:{node}");
    match VerifiedRequest::from_der(&request_der(request)) {
        Ok(verified) => (verified.common_name() != own).then(|| format!("can only create a node CSR with CN={own}")),
        Err(error) => Some(format!("unable to parse csr: {error}")),
    }
}

/// Checks the spec of a TokenRequest whose audiences have no default yet. The caches must be up to date.
///
/// # Errors
/// 403 unless the token is bound to a pod of the node that needs it. 404 if there is no such pod.
pub async fn check_token_request(objects: &Objects, access: &Access, request: &ApiRequest, spec: &Value) -> Result<(), Status> {
    let user = &request.context.user;
    let Some(node) = user.node_name() else { return Ok(()) };
    let namespace = request.namespace.as_deref().unwrap_or_default();
    let account = request.object_name()?;
    let refuse = |why: &str| Err(Status::forbidden(&request.resource, account, why));
    let [api_version, kind, name, uid] = ["apiVersion", "kind", "name", "uid"].map(|field| spec["boundObjectRef"][field].text());
    if (api_version, kind) != ("v1", "Pod") || name.is_empty() {
        return refuse("node requested token not bound to a pod");
    }
    if uid.is_empty() {
        return refuse("node requested token with a pod binding without a uid");
    }
    let pods = objects.resource(BuiltIn::Pods).ok_or_else(Status::unknown_path)?;
    let pod = core_object(objects, BuiltIn::Pods, Some(namespace), name).ok_or_else(|| Status::not_found(pods, name))?;
    if pod.at("metadata.uid") != uid {
        return refuse(&format!(
            "the UID in the bound object reference ({uid}) does not match the UID in record. The object might have been deleted \
             and then recreated"
        ));
    }
    if pod.at("spec.nodeName") != node {
        return refuse("node requested token bound to a pod scheduled on a different node");
    }
    let audience = match spec["audiences"].items() {
        [] => "",
        [audience] => audience.text(),
        _ => return refuse("node may only request 0 or 1 audiences"),
    };
    // A role can allow further audiences (KEP-4412).
    let verb = "request-serviceaccounts-token-audience";
    let permission = Attributes { verb, version: "v1", resource: audience, namespace, name: account, ..Attributes::default() };
    if needs_audience(objects, &pod, audience) || access.authorize(user, &permission).await.is_allowed() {
        return Ok(());
    }
    let name = &user.name;
    refuse(&format!(
        "audience {audience:?} not found in pod spec volume, {name} is not authorized to request tokens for this audience"
    ))
}

/// Whether a volume of the pod, or its CSI driver, needs a token for this audience.
fn needs_audience(objects: &Objects, pod: &Value, audience: &str) -> bool {
    let is_wanted = |token: &Value| token["audience"].text() == audience;
    let volumes = pod.at("spec.volumes").items();
    let sources = volumes.iter().flat_map(|volume| volume.at("projected.sources").items());
    let mut drivers = volumes.iter().filter_map(|volume| csi_driver(objects, pod, volume));
    sources.filter_map(|source| source.get("serviceAccountToken")).any(is_wanted)
        || drivers.any(|driver| driver.at("spec.tokenRequests").items().iter().any(is_wanted))
}

fn csi_driver(objects: &Objects, pod: &Value, volume: &Value) -> Option<Value> {
    let Some(claim) = references::claim_name(pod, volume) else { return driver_of_source(objects, volume) };
    let claim = core_object(objects, BuiltIn::PersistentVolumeClaims, pod.at("metadata.namespace").as_str(), &claim)?;
    let persistent_volume = core_object(objects, BuiltIn::PersistentVolumes, None, claim.at("spec.volumeName").text())?;
    driver_of_source(objects, &persistent_volume["spec"])
}

/// What is false in the spec of a PodCertificateRequest. A `pod` is given as `namespace/name`.
#[derive(Debug, thiserror::Error)]
pub enum PodCertificateRefusal {
    #[error("PodCertificateRequest.Spec.NodeName={named:?}, which is not the requesting node {node:?}")]
    OtherNode { named: String, node: String },
    #[error("PodCertificateRequest names {field} {name:?} with UID {uid:?}, which does not exist")]
    NoSuchObject { field: &'static str, name: String, uid: String },
    #[error("pod {pod:?} is not running on node {node:?} named in the PodCertificateRequest")]
    PodElsewhere { pod: String, node: String },
    #[error("pod {pod:?} is a mirror pod")]
    MirrorPod { pod: String },
    #[error(
        "PodCertificateRequest for pod {pod:?} contains serviceAccountName ({given:?}) that differs from running pod ({actual:?})"
    )]
    OtherAccount { pod: String, given: String, actual: String },
}

/// Signers trust the names and UIDs in the spec of a PodCertificateRequest, so all of them must be true.
pub fn check_pod_certificate(write: &WriteRequest<'_>, node: &str, spec: &Value) -> Result<(), PodCertificateRefusal> {
    if spec["nodeName"] != node {
        return Err(PodCertificateRefusal::OtherNode { named: spec["nodeName"].text().to_owned(), node: node.to_owned() });
    }
    let namespace = write.target.namespace.as_deref();
    named_object(write.objects, spec, "node", BuiltIn::Nodes, None)?;
    let pod = named_object(write.objects, spec, "pod", BuiltIn::Pods, namespace)?;
    let path = object_path(namespace, spec["podName"].text());
    if pod.at("spec.nodeName") != node {
        return Err(PodCertificateRefusal::PodElsewhere { pod: path, node: node.to_owned() });
    }
    if references::is_mirror(&pod) {
        return Err(PodCertificateRefusal::MirrorPod { pod: path });
    }
    let given = spec["serviceAccountName"].text();
    let actual = pod.at("spec.serviceAccountName").text();
    if given != actual {
        return Err(PodCertificateRefusal::OtherAccount { pod: path, given: given.to_owned(), actual: actual.to_owned() });
    }
    named_object(write.objects, spec, "serviceAccount", BuiltIn::ServiceAccounts, namespace)?;
    Ok(())
}

/// The object that `spec` names in a pair of fields, such as `podName` and `podUID` for the field `pod`.
fn named_object(
    objects: &Objects,
    spec: &Value,
    field: &'static str,
    resource: BuiltIn,
    namespace: Option<&str>,
) -> Result<Value, PodCertificateRefusal> {
    let name = spec[format!("{field}Name")].text();
    let uid = spec[format!("{field}UID")].text();
    let found = core_object(objects, resource, namespace, name).filter(|object| object.at("metadata.uid") == uid);
    found.ok_or_else(|| PodCertificateRefusal::NoSuchObject { field, name: name.to_owned(), uid: uid.to_owned() })
}

fn core_object(objects: &Objects, resource: BuiltIn, namespace: Option<&str>, name: &str) -> Option<Value> {
    Some(objects.cached(resource, &object_path(namespace, name))?.value())
}

fn driver_of_source(objects: &Objects, source: &Value) -> Option<Value> {
    let migrated = MIGRATED_SOURCES.iter().find(|(field, _)| source.has(field)).map(|(_, driver)| *driver);
    Some(objects.cached(BuiltIn::CsiDrivers, source.at("csi.driver").as_str().or(migrated)?)?.value())
}
