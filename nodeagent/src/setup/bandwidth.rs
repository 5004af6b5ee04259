//! The annotations that limit a pod's traffic. No I/O.

use k8s_openapi::api::core::v1::Pod;
use trireme_containers::runtime::Bandwidth;
use trireme_primitives::quantity::Quantity;

/// From 1k to 1P, as in containerd.
const BITS_PER_SECOND: std::ops::RangeInclusive<i64> = 1_000..=1_000_000_000_000_000;

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("annotation {annotation} is {value:?}; it must be bits per second from 1k to 1P, such as 10M")]
pub struct InvalidBandwidth {
    annotation: &'static str,
    value: String,
}

/// Reads the pod's ingress and egress limits.
///
/// # Errors
/// If an annotation is not a quantity, or is out of range.
pub fn limits(pod: &Pod) -> Result<Bandwidth, InvalidBandwidth> {
    Ok(Bandwidth {
        ingress_bits_per_second: limit(pod, "kubernetes.io/ingress-bandwidth")?,
        egress_bits_per_second: limit(pod, "kubernetes.io/egress-bandwidth")?,
    })
}

fn limit(pod: &Pod, annotation: &'static str) -> Result<Option<u64>, InvalidBandwidth> {
    let Some(text) = pod.metadata.annotations.as_ref().and_then(|all| all.get(annotation)) else { return Ok(None) };
    match Quantity::parse(text).map(Quantity::value) {
        Ok(bits) if BITS_PER_SECOND.contains(&bits) => Ok(Some(bits.unsigned_abs())),
        _ => Err(InvalidBandwidth { annotation, value: text.clone() }),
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
            let found = limits(&serde_json::from_value(pod).unwrap());
            assert_eq!(found.ok().and_then(|limits| limits.egress_bits_per_second), expected, "{text}");
        }
    }
}
