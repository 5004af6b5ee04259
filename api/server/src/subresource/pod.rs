//! The pod of a request for its logs or streams, and the container that the client means.

use serde_json::Value;
use trireme_kinds::status::Status;

use crate::{ApiServer, http::stream_request::StreamRequest};

/// Returns the newest version of the pod.
///
/// # Errors
/// 404 when it does not exist, and errors of the store.
pub async fn read(server: &ApiServer, request: &StreamRequest, name: &str) -> Result<Value, Status> {
    server.objects.catch_up().await?;
    let path = format!("{}/{name}", request.namespace());
    let pod = server.objects.cache(&request.resource)?.object(&path).ok_or_else(|| Status::not_found(&request.resource, name))?;
    Ok(pod.value())
}

/// The name of the pod's node; empty for a pod that has none.
pub fn node_name(pod: &Value) -> &str {
    pod.pointer("/spec/nodeName").and_then(Value::as_str).unwrap_or_default()
}

/// The container in the request. If there is none, the only container of the pod.
///
/// # Errors
/// 400 when the pod has no such container, or more than one.
pub fn choose_container(pod: &Value, pod_name: &str, named: Option<&str>) -> Result<String, Status> {
    let names = |list: &str| -> Vec<&str> {
        pod["spec"][list].as_array().into_iter().flatten().filter_map(|container| container["name"].as_str()).collect()
    };
    let all = ["initContainers", "containers", "ephemeralContainers"].map(names).concat();
    match (named, names("containers").as_slice()) {
        (Some(named), _) if all.contains(&named) => Ok(named.to_owned()),
        (Some(named), _) => Err(Status::bad_request(format!("container {named} is not valid for pod {pod_name}"))),
        (None, [only]) => Ok((*only).to_owned()),
        (None, _) => Err(Status::bad_request(format!(
            "a container name must be specified for pod {pod_name}, choose one of: [{}]",
            all.join(" ")
        ))),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_container_is_chosen_as_in_kubernetes() {
        let one = json!({ "spec": { "containers": [{ "name": "a" }], "ephemeralContainers": [{ "name": "e" }] } });
        let two = json!({ "spec": { "containers": [{ "name": "a" }, { "name": "b" }], "initContainers": [{ "name": "i" }] } });
        let choose = |pod: &Value, named| choose_container(pod, "x", named).map_err(|status| status.message);
        assert_eq!(choose(&one, None), Ok("a".to_owned()));
        assert_eq!(choose(&one, Some("e")), Ok("e".to_owned()));
        assert_eq!(choose(&two, Some("i")), Ok("i".to_owned()));
        assert_eq!(choose(&two, Some("z")), Err("container z is not valid for pod x".to_owned()));
        assert_eq!(choose(&two, None), Err("a container name must be specified for pod x, choose one of: [i a b]".to_owned()));
    }
}
