//! CustomResourceDefinition: its validation and its status. The kinds that it defines are in `custom/`.

mod approval;
mod conversion;
mod crd;
mod defaults;
mod keywords;
mod rules;
mod schema;
pub mod status;
mod structural;
mod versions;

use crate::kind::Kind;

pub(super) fn kinds() -> Vec<Kind> {
    vec![crd::kind()]
}
