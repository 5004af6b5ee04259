//! Makes whole objects from the short ones of the cases.

use std::sync::Arc;

use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair, SanType};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use trireme_gateway_rules::{inputs::Inputs, kinds::*};
use trireme_transport::certificates::Credentials;

/// A name without a namespace is in `infra`.
pub fn split(name: &str) -> (&str, &str) {
    name.split_once('/').unwrap_or(("infra", name))
}

/// `short` has the object's name under the key of its kind, as in `{Service: web/shop}`. A later object is younger.
pub fn expand(short: &Value, position: usize) -> Value {
    let (kind, name) = short.as_object().unwrap().iter().find(|(key, _)| key.starts_with(char::is_uppercase)).unwrap();
    let (namespace, name) = split(name.as_str().unwrap());
    let created = jiff::Timestamp::from_second(position as i64).unwrap();
    let mut object = short.clone();
    object["kind"] = kind.as_str().into();
    object["metadata"] = json!({
        "name": name, "uid": name, "generation": 1, "creationTimestamp": created, "labels": short["labels"], "annotations": {},
    });
    if !kind.ends_with("Class") && kind != "Namespace" {
        object["metadata"]["namespace"] = namespace.into();
    }
    for (key, value) in short["annotations"].as_object().into_iter().flatten() {
        let key = if key.contains('/') { key.clone() } else { format!("nginx.ingress.kubernetes.io/{key}") };
        object["metadata"]["annotations"][key] = text(value);
    }
    for value in object["data"].as_object_mut().into_iter().flat_map(|data| data.values_mut()) {
        *value = text(value);
    }
    match kind.as_str() {
        "Service" if short["spec"].is_null() => object["spec"] = json!({ "ports": [{ "name": "http", "port": 80 }] }),
        "Gateway" if short["spec"]["gatewayClassName"].is_null() => object["spec"]["gatewayClassName"] = "trireme".into(),
        "Ingress" => expand_ingress(&mut object),
        _ => {}
    }
    object
}

fn text(value: &Value) -> Value {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned).into()
}

/// Each of `paths` is `HOST/PATH TYPE SERVICE`, and each of `hosts` a rule without paths.
fn expand_ingress(object: &mut Value) {
    let rule = |path: &Value| {
        let [url, type_, service] = path.as_str().unwrap().split(' ').collect::<Vec<_>>()[..] else { panic!("{path}") };
        let (host, path) = url.split_at(url.find('/').unwrap());
        let backend = json!({ "service": { "name": service, "port": { "number": 80 } } });
        json!({ "host": host, "http": { "paths": [{ "path": path, "pathType": type_, "backend": backend }] } })
    };
    object["spec"]["rules"] = object["paths"].as_array().into_iter().flatten().map(rule).collect();
    for host in object["hosts"].as_array().cloned().unwrap_or_default() {
        object["spec"]["rules"].as_array_mut().unwrap().push(json!({ "host": host }));
    }
    if let Some(tls) = object.get("tls").cloned() {
        object["spec"]["tls"] = tls;
    }
    if object["spec"].get("ingressClassName").is_none() {
        object["spec"]["ingressClassName"] = "trireme".into();
    }
}

/// Its subject is the first name. Without an issuer, it is self-signed.
pub fn certificate(names: &Value, issuer: Option<&Credentials>, is_ca: bool) -> Credentials {
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, names[0].as_str().unwrap());
    for name in names.as_array().unwrap().iter().map(|name| name.as_str().unwrap()) {
        let text = name.try_into().unwrap();
        params.subject_alt_names.push(if name.contains("://") { SanType::URI(text) } else { SanType::DnsName(text) });
    }
    if is_ca {
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    }
    let key = KeyPair::generate().unwrap();
    let chain = match issuer {
        None => params.self_signed(&key).unwrap().pem(),
        Some(issuer) => {
            let signer = Issuer::from_ca_cert_pem(&issuer.certificate, KeyPair::from_pem(&issuer.key).unwrap()).unwrap();
            params.signed_by(&key, &signer).unwrap().pem() + &issuer.certificate
        }
    };
    Credentials { certificate: chain, key: key.serialize_pem() }
}

fn typed<K: DeserializeOwned>(objects: &[Value], kind: &str) -> Vec<Arc<K>> {
    let of_kind = objects.iter().filter(|object| object["kind"] == kind);
    of_kind.map(|object| Arc::new(serde_json::from_value(object.clone()).unwrap())).collect()
}

fn any<K: DeserializeOwned + Object + k8s_openapi::Resource + 'static>(objects: &[Value]) -> Vec<Arc<dyn Object>> {
    typed::<K>(objects, K::KIND).into_iter().map(|object| object as Arc<dyn Object>).collect()
}

pub fn inputs(objects: &[Value]) -> Inputs {
    let kinds = [
        any::<GatewayClass>,
        any::<Gateway>,
        any::<HTTPRoute>,
        any::<GRPCRoute>,
        any::<TLSRoute>,
        any::<TCPRoute>,
        any::<ReferenceGrant>,
        any::<BackendTLSPolicy>,
    ];
    let labels = |namespace: &Value| {
        let name = namespace["metadata"]["name"].as_str().unwrap().to_owned();
        (name, serde_json::from_value(namespace["labels"].clone()).unwrap_or_default())
    };
    Inputs {
        ingress_classes: typed(objects, "IngressClass"),
        ingresses: typed(objects, "Ingress"),
        gateway_objects: kinds.iter().flat_map(|kind| kind(objects)).collect(),
        bundle_version: "v1.6.1".to_owned(),
        services: typed(objects, "Service").into(),
        secrets: typed(objects, "Secret").into(),
        config_maps: typed(objects, "ConfigMap").into(),
        namespaces: objects.iter().filter(|object| object["kind"] == "Namespace").map(labels).collect(),
        node_addresses: vec!["192.0.2.7".parse().unwrap()],
        has_load_balancers: true,
        ..Inputs::default()
    }
}
