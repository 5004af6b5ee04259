//! The operators and functions of Kubernetes' base environment. Each file has a table of them; `Function` explains its rows.

mod authorizer;
pub(crate) mod conversions;
pub(crate) mod interpolation;
mod json_patch;
mod kubernetes;
pub(crate) mod lists;
mod network;
pub(crate) mod operators;
mod strings;
mod time;

use std::{collections::HashMap, sync::LazyLock};

use crate::overload::{Function, Overload};

const TABLES: [&[Function]; 10] = [
    operators::FUNCTIONS,
    conversions::FUNCTIONS,
    strings::FUNCTIONS,
    interpolation::FUNCTIONS,
    lists::FUNCTIONS,
    time::FUNCTIONS,
    network::FUNCTIONS,
    kubernetes::FUNCTIONS,
    authorizer::FUNCTIONS,
    json_patch::FUNCTIONS,
];

static BY_NAME: LazyLock<HashMap<String, Vec<Overload>>> = LazyLock::new(|| {
    let mut by_name: HashMap<_, Vec<_>> = HashMap::new();
    for overload in TABLES.into_iter().flatten().flat_map(Overload::expand) {
        by_name.entry(overload.name.clone()).or_default().push(overload);
    }
    by_name
});

pub(crate) fn overloads(name: &str) -> Option<&'static [Overload]> {
    BY_NAME.get(name).map(Vec::as_slice)
}
