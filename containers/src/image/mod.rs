//! The images on this machine: references, the store of unpacked layers, archives and registries.

mod archive;
mod attributes;
pub mod build;
mod download_lock;
mod implicit_dirs;
mod layers;
mod manifest;
mod mount;
mod progress;
mod pull;
mod pull_thread;
mod reference;
mod registry;
mod removal;
mod store;
mod stream;
mod tar_entry;
mod unpack;

use std::{io, path::Path};

pub use reference::{ImageReference, ReferenceError};
pub use registry::{CONFIG_DIRS, Proxies, RegistryOptions};
pub use store::{ImageConfiguration, ImageRecord, ImageStore, ProcessDefaults};
pub use unpack::UnpackError;

use crate::runtime::{ImageFailure, RuntimeError};

#[derive(Debug, thiserror::Error)]
pub enum ImageError {
    #[error(transparent)]
    Reference(#[from] ReferenceError),
    #[error("{context}: {cause}")]
    Io { context: String, cause: io::Error },
    /// The archive or registry has no valid image, or its digest is wrong.
    #[error("{0}")]
    Invalid(String),
    #[error("layer {layer}: {cause}")]
    Layer { layer: String, cause: UnpackError },
    /// The registry does not have the image or denies access to it.
    #[error("{0}")]
    Refused(String),
    /// The registry could not be reached or failed.
    #[error("{0}")]
    Unreachable(String),
    /// A newer version has written the store.
    #[error("the image store at {path} has format {found}; this version supports format {known}")]
    Format { path: String, found: u32, known: u32 },
}

impl ImageError {
    /// Adds what failed to an I/O error. `action` follows "failed to".
    fn io(action: impl Into<String>) -> impl FnOnce(io::Error) -> ImageError {
        let context = format!("failed to {}", action.into());
        move |cause| ImageError::Io { context, cause }
    }

    /// Like [`ImageError::io`], for an action on a path.
    fn io_at(action: &str, path: &Path) -> impl FnOnce(io::Error) -> ImageError {
        ImageError::io(format!("{action} {}", path.display()))
    }
}

impl From<ImageError> for RuntimeError {
    fn from(error: ImageError) -> RuntimeError {
        let reason = match &error {
            ImageError::Reference(_) => ImageFailure::InvalidName,
            ImageError::Unreachable(_) => ImageFailure::RegistryUnavailable,
            ImageError::Io { .. }
            | ImageError::Invalid(_)
            | ImageError::Layer { .. }
            | ImageError::Refused(_)
            | ImageError::Format { .. } => ImageFailure::Pull,
        };
        RuntimeError::Image { reason, message: error.to_string() }
    }
}
