//! Unmodified clients and the programs in `examples/`, over TLS. `cargo xtask packages test` installs the clients.

mod examples;
mod helm;
mod kube_rs;
mod kubectl;
mod python;
