//! The name of a CSI driver or a device driver.

use trireme_primitives::names;

use crate::validation::Field;

pub fn validate(name: &Field) {
    name.max_bytes(63);
    name.required_syntax(|name| names::is_dns1123_subdomain(&name.to_lowercase()));
}
