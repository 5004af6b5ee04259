//! Credentials for a registry, and who may use the images that they pull.

use trireme_containers::runtime::RegistryCredentials;

pub struct Login {
    pub credentials: RegistryCredentials,
    pub owner: Owner,
}

#[derive(Clone)]
pub enum Owner {
    /// Every pod of the node gets these credentials.
    Node,
    Secret {
        uid: String,
    },
    ServiceAccount {
        uid: String,
    },
}
