//! Why a container cannot get its CDI devices.

use std::path::PathBuf;

use super::{names::InvalidAnnotation, translate::EditError};

/// The messages start like containerd's.
#[derive(Debug, thiserror::Error)]
pub enum CdiError {
    #[error(transparent)]
    Annotation(#[from] InvalidAnnotation),
    /// No valid spec defines these devices, or two specs do. `hints` describes conflicts and broken files that may be the cause.
    #[error(
        "CDI device injection failed: unresolvable CDI devices {}{}",
        .devices.join(", "),
        .hints.iter().flat_map(|hint| ["; ", hint]).collect::<String>()
    )]
    Unresolvable { devices: Vec<String>, hints: Vec<String> },
    #[error("CDI device injection failed: failed to inject devices: {cause} (device {device} in {})", .spec.display())]
    Edit { device: String, spec: PathBuf, cause: EditError },
}
