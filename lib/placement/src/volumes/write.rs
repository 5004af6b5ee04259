//! One write of a claim or volume. It fails if the object has changed since it was read.

use kube::{
    Api, Client, ResourceExt,
    api::{DeleteParams, PostParams, Preconditions},
};
use trireme_controlloop::meta::{name, namespace};

use super::objects::{Claim, Volume};

#[derive(Clone, Debug)]
pub enum VolumeWrite {
    Claim(Box<Claim>),
    ClaimStatus(Box<Claim>),
    Volume(Box<Volume>),
    VolumeStatus(Box<Volume>),
    CreateVolume(Box<Volume>),
    DeleteVolume(Box<Volume>),
}

impl VolumeWrite {
    /// # Errors
    /// The errors of the API request.
    pub async fn send(&self, client: &Client) -> Result<(), kube::Error> {
        let claims = |claim: &Claim| Api::<Claim>::namespaced(client.clone(), namespace(&claim.metadata));
        let volumes = Api::<Volume>::all(client.clone());
        let post = PostParams::default();
        match self {
            Self::Claim(claim) => claims(claim).replace(name(&claim.metadata), &post, claim).await.map(drop),
            Self::ClaimStatus(claim) => claims(claim).replace_status(name(&claim.metadata), &post, &**claim).await.map(drop),
            Self::Volume(volume) => volumes.replace(name(&volume.metadata), &post, volume).await.map(drop),
            Self::VolumeStatus(volume) => volumes.replace_status(name(&volume.metadata), &post, &**volume).await.map(drop),
            Self::CreateVolume(volume) => volumes.create(&post, volume).await.map(drop),
            Self::DeleteVolume(volume) => {
                let unchanged = Preconditions { uid: volume.uid(), resource_version: volume.resource_version() };
                volumes.delete(name(&volume.metadata), &DeleteParams::default().preconditions(unchanged)).await.map(drop)
            }
        }
    }
}
