//! What pods refer to, fetched from the API: ConfigMaps, Secrets, tokens and Services.

pub mod objects;
pub mod services;
pub mod tokens;
