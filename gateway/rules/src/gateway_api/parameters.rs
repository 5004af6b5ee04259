//! The ConfigMap that a GatewayClass names. It says which proxies in front of the gateway are trusted.

use super::conditions::{Fault, fault};
use crate::{
    annotations::Annotations,
    inputs::Inputs,
    kinds::{CONFIG_MAP, Object, Reference},
    proxies,
    table::TrustedProxies,
};

pub fn trusted_proxies(class: &dyn Object, inputs: &Inputs) -> Result<TrustedProxies, Fault> {
    let reference = &class.spec()["parametersRef"];
    if reference.is_null() {
        return Ok(TrustedProxies::default());
    }
    let reference = Reference::new(reference, CONFIG_MAP, "");
    if !reference.is(CONFIG_MAP) {
        return Err(fault("InvalidParameters", "the parameters of the class must be a ConfigMap"));
    }
    let entries = inputs.config_maps.entries(&reference.key).map_err(|why| fault("InvalidParameters", why.to_string()))?;
    let mut settings = Annotations::of_settings(entries);
    let proxies = proxies::read(&mut settings);
    match settings.finish().into_iter().next() {
        Some(problem) => Err(fault("InvalidParameters", problem.cause)),
        None => Ok(proxies),
    }
}
