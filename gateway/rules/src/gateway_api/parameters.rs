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
    let invalid = |why: String| fault("InvalidParameters", why);
    let reference = Reference::new(reference, CONFIG_MAP, "");
    if !reference.is(CONFIG_MAP) {
        return Err(invalid("the parameters of the class must be a ConfigMap".to_owned()));
    }
    let mut settings = Annotations::of_settings(inputs.config_maps.entries(&reference.key).map_err(invalid)?);
    let proxies = proxies::read(&mut settings);
    match settings.finish().into_iter().next() {
        Some(problem) => Err(invalid(problem.cause)),
        None => Ok(proxies),
    }
}
