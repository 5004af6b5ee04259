//! `--enable-admission-plugins` and `--disable-admission-plugins`.

use std::{collections::BTreeSet, sync::Arc};

/// Kubernetes' plug-ins that are off unless they are enabled.
const OFF_BY_DEFAULT: &str = "AlwaysAdmit AlwaysDeny AlwaysPullImages DenyServiceExternalIPs EventRateLimit \
    ExtendedResourceToleration ImagePolicyWebhook LimitPodHardAntiAffinityTopology NamespaceAutoProvision NamespaceExists \
    OwnerReferencesPermissionEnforcement PodNodeSelector PodTolerationRestriction";

const ON_BY_DEFAULT: &str = "CertificateApproval CertificateSigning CertificateSubjectRestriction ClusterTrustBundleAttest \
    DefaultIngressClass DefaultStorageClass DefaultTolerationSeconds JobValidation LimitRanger MutatingAdmissionPolicy \
    MutatingAdmissionWebhook NamespaceLifecycle NodeDeclaredFeatureValidator NodeRestriction PersistentVolumeClaimResize \
    PodGroupProtection PodGroupWorkloadExists PodResizeValidator PodSecurity PodTopologyLabels Priority ResourceQuota RuntimeClass \
    ServiceAccount StorageObjectInUseProtection TaintNodesByCondition ValidatingAdmissionPolicy ValidatingAdmissionWebhook";

/// The admission plug-ins that are on. Cloning is cheap.
#[derive(Clone, Debug)]
pub struct PluginSwitches(Arc<BTreeSet<&'static str>>);

impl Default for PluginSwitches {
    fn default() -> Self {
        Self(Arc::new(ON_BY_DEFAULT.split(' ').collect()))
    }
}

impl PluginSwitches {
    /// # Errors
    /// For an unknown name, one in both lists, and for NodeRestriction among the disabled ones.
    pub fn new(enabled: &[String], disabled: &[String]) -> Result<Self, String> {
        let mut on: BTreeSet<&str> = ON_BY_DEFAULT.split(' ').collect();
        for name in enabled {
            on.insert(known(name).map_err(|error| format!("--enable-admission-plugins: {error}"))?);
        }
        for name in disabled {
            let why = match known(name) {
                Ok("NodeRestriction") => {
                    "without NodeRestriction, one compromised node could take over the cluster; keep it enabled".to_owned()
                }
                Ok(_) if enabled.contains(name) => format!("{name} is also in --enable-admission-plugins; remove it from one"),
                Ok(name) => {
                    on.remove(name);
                    continue;
                }
                Err(unknown) => unknown.to_string(),
            };
            return Err(format!("--disable-admission-plugins: {why}"));
        }
        Ok(Self(Arc::new(on)))
    }

    pub fn is_on(&self, name: &str) -> bool {
        assert!(known(name).is_ok(), "{name}");
        self.0.contains(name)
    }
}

#[derive(Debug, thiserror::Error)]
#[error("there is no plugin `{name}`; the plugins are {}", Vec::from_iter(BTreeSet::from_iter(all_plugins())).join(", "))]
struct UnknownPlugin<'a> {
    name: &'a str,
}

fn all_plugins() -> impl Iterator<Item = &'static str> {
    OFF_BY_DEFAULT.split(' ').chain(ON_BY_DEFAULT.split(' '))
}

fn known(name: &str) -> Result<&'static str, UnknownPlugin<'_>> {
    all_plugins().find(|known| *known == name.trim()).ok_or(UnknownPlugin { name })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn switches(enabled: &str, disabled: &str) -> Result<PluginSwitches, String> {
        let list = |names: &str| names.split_whitespace().map(str::to_owned).collect::<Vec<_>>();
        PluginSwitches::new(&list(enabled), &list(disabled))
    }

    #[test]
    fn only_known_plugins_are_switched() {
        let changed = switches("AlwaysPullImages NodeRestriction", "PodSecurity AlwaysDeny").unwrap();
        assert_eq!(["AlwaysPullImages", "PodSecurity", "LimitRanger"].map(|name| changed.is_on(name)), [true, false, true]);
        for (enabled, disabled, why) in [
            ("PodSecurityPolicy", "", "--enable-admission-plugins: there is no plugin `PodSecurityPolicy`"),
            ("", "NodeRestriction", "keep it enabled"),
            ("Priority", "Priority", "also in --enable"),
        ] {
            assert!(switches(enabled, disabled).unwrap_err().contains(why), "{why}");
        }
        assert_eq!(OFF_BY_DEFAULT.split(' ').chain(ON_BY_DEFAULT.split(' ')).count(), 41);
    }
}
