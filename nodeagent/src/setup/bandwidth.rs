//! The annotations that limit a pod's traffic. No I/O.

use k8s_openapi::api::core::v1::Pod;
use trireme_containers::runtime::Bandwidth;
use trireme_primitives::quantity::Quantity;

/// From 1k to 1P, as in containerd.
const BITS_PER_SECOND: std::ops::RangeInclusive<i64> = 1_000..=1_000_000_000_000_000;

/// # Errors
/// If an annotation is no quantity, or out of range.
pub fn of(pod: &Pod) -> Result<Bandwidth, String> {
    Ok(Bandwidth {
        ingress_bits_per_second: limit(pod, "kubernetes.io/ingress-bandwidth")?,
        egress_bits_per_second: limit(pod, "kubernetes.io/egress-bandwidth")?,
    })
}

fn limit(pod: &Pod, annotation: &str) -> Result<Option<u64>, String> {
    let Some(text) = pod.metadata.annotations.as_ref().and_then(|all| all.get(annotation)) else { return Ok(None) };
    match Quantity::parse(text).map(Quantity::value) {
        Ok(bits) if BITS_PER_SECOND.contains(&bits) => Ok(Some(bits.unsigned_abs())),
        _ => Err(format!("annotation {annotation} is {text:?}; it must be bits per second from 1k to 1P, such as 10M")),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_limit_is_a_quantity_of_bits() {
        for (text, expected) in [("10M", Some(10_000_000)), ("1Ki", Some(1024)), ("999", None), ("2P", None), ("10Mbit", None)] {
            let pod = json!({ "metadata": { "annotations": { "kubernetes.io/egress-bandwidth": text } } });
            let found = of(&serde_json::from_value(pod).unwrap());
            assert_eq!(found.ok().and_then(|limits| limits.egress_bits_per_second), expected, "{text}");
        }
    }
}
