//! The names of CDI devices: `vendor/class=name`.

use std::collections::HashSet;

use crate::runtime::ContainerConfig;

/// Device plug-ins named their devices in annotations before the CRI had a field for them.
const ANNOTATION_PREFIX: &str = "cdi.k8s.io/";

#[derive(Debug, thiserror::Error)]
#[error("failed to parse CDI device annotations: invalid CDI device name {name:?}")]
pub struct InvalidAnnotation {
    name: String,
}

/// The devices of a container, each once.
pub fn requested(container: &ContainerConfig) -> Result<Vec<String>, InvalidAnnotation> {
    let mut names: Vec<&str> = container.cdi_devices.iter().map(String::as_str).collect();
    let lists = container.annotations.iter().filter(|(key, _)| key.starts_with(ANNOTATION_PREFIX));
    for name in lists.flat_map(|(_, list)| list.split(',')) {
        if !name.split_once('=').is_some_and(|(kind, device)| is_kind(kind) && is_device(device)) {
            return Err(InvalidAnnotation { name: name.to_owned() });
        }
        names.push(name);
    }
    let mut seen = HashSet::new();
    Ok(names.into_iter().filter(|name| seen.insert(*name)).map(str::to_owned).collect())
}

/// `vendor/class`.
pub fn is_kind(text: &str) -> bool {
    text.split_once('/').is_some_and(|(vendor, class)| is_vendor_or_class(vendor) && is_vendor_or_class(class))
}

fn is_vendor_or_class(text: &str) -> bool {
    text.starts_with(|first: char| first.is_ascii_alphabetic()) && is_word(text, "_-.")
}

pub fn is_device(text: &str) -> bool {
    is_word(text, "_-.:")
}

/// Letters and digits, with `punctuation` only between them.
fn is_word(text: &str, punctuation: &str) -> bool {
    text.starts_with(is_alphanumeric)
        && text.ends_with(is_alphanumeric)
        && text.chars().all(|letter| is_alphanumeric(letter) || punctuation.contains(letter))
}

fn is_alphanumeric(letter: char) -> bool {
    letter.is_ascii_alphanumeric()
}
