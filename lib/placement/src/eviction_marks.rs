//! The annotations by which people tell autoscalers and the descheduler to leave a pod alone. Many charts set them.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use trireme_controlloop::meta::annotation;

/// The annotation of Kubernetes' cluster autoscaler. Its value is "true" or "false".
pub const SAFE_TO_EVICT: &str = "cluster-autoscaler.kubernetes.io/safe-to-evict";
/// Karpenter's current and former annotations. The value is "true" or a duration.
const DO_NOT_DISRUPT: [&str; 2] = ["karpenter.sh/do-not-disrupt", "karpenter.sh/do-not-evict"];
/// The descheduler ignores the value.
const PREFER_NO_EVICTION: &str = "descheduler.alpha.kubernetes.io/prefer-no-eviction";

/// Whether the pod has any of these marks. A duration protects it without a limit.
pub fn is_protected(pod: &ObjectMeta) -> bool {
    annotation(pod, SAFE_TO_EVICT) == Some("false")
        || annotation(pod, PREFER_NO_EVICTION).is_some()
        || DO_NOT_DISRUPT.iter().any(|key| annotation(pod, key).is_some_and(|value| value != "false"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_tool_has_its_own_mark() {
        for (key, value, expected) in [
            (SAFE_TO_EVICT, "false", true),
            (SAFE_TO_EVICT, "true", false),
            (DO_NOT_DISRUPT[0], "true", true),
            (DO_NOT_DISRUPT[0], "30m", true),
            (DO_NOT_DISRUPT[0], "false", false),
            (DO_NOT_DISRUPT[1], "true", true),
            (PREFER_NO_EVICTION, "", true),
            ("descheduler.alpha.kubernetes.io/evict", "", false),
        ] {
            let pod = ObjectMeta { annotations: Some([(key.to_owned(), value.to_owned())].into()), ..ObjectMeta::default() };
            assert_eq!(is_protected(&pod), expected, "{key}: {value}");
        }
    }
}
