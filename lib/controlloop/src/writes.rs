//! The frequent writes of control loops. They send what `kube::Api` sends, but do not decode the object in the response: the
//! informer decodes that version anyway.

use kube::{
    Client, Resource,
    api::{DeleteParams, PostParams},
    core::Request,
};
use serde::{Deserialize, Serialize};

use crate::meta::name;

#[derive(Deserialize)]
struct Named {
    metadata: Name,
}

#[derive(Deserialize)]
struct Name {
    name: String,
}

fn collection<K: Resource<DynamicType = ()>>(namespace: Option<&str>) -> Request {
    Request::new(K::url_path(&(), namespace))
}

/// Returns the name of the new object, which the server may have made.
pub async fn create<K>(client: &Client, namespace: &str, object: &K) -> kube::Result<String>
where
    K: Resource<DynamicType = ()> + Serialize,
{
    let body = serde_json::to_vec(object).map_err(kube::Error::SerdeError)?;
    let request = collection::<K>(Some(namespace)).create(&PostParams::default(), body).map_err(kube::Error::BuildRequest)?;
    Ok(client.request::<Named>(request).await?.metadata.name)
}

/// Fails with a conflict if the object has changed since it was read.
pub async fn replace_status<K>(client: &Client, object: &K) -> kube::Result<()>
where
    K: Resource<DynamicType = ()> + Serialize,
{
    let body = serde_json::to_vec(object).map_err(kube::Error::SerdeError)?;
    let collection = collection::<K>(object.meta().namespace.as_deref());
    let request = collection.replace_subresource("status", name(object.meta()), &PostParams::default(), body);
    client.request_text(request.map_err(kube::Error::BuildRequest)?).await.map(drop)
}

pub async fn delete<K>(client: &Client, object: &K, options: &DeleteParams) -> kube::Result<()>
where
    K: Resource<DynamicType = ()>,
{
    let request = collection::<K>(object.meta().namespace.as_deref()).delete(name(object.meta()), options);
    client.request_text(request.map_err(kube::Error::BuildRequest)?).await.map(drop)
}
