//! Feature gates (`--feature-gates`). They switch kinds and fields of the API on and off.

use std::{collections::BTreeMap, str::FromStr, sync::LazyLock};

macro_rules! gates {
    ($($name:ident,)*) => {
        /// A gate that code asks for, under its name in Kubernetes.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Gate {
            $($name,)*
        }

        impl Gate {
            pub const ALL: &[Self] = &[$(Self::$name,)*];

            pub fn name(self) -> &'static str {
                match self {
                    $(Self::$name => stringify!($name),)*
                }
            }
        }
    };
}

gates! {
    AllowServiceExternalIPs,
    ClearingNominatedNodeNameAfterBinding,
    ConstrainedImpersonation,
    ContainerRestartRules,
    CrossNamespaceVolumeDataSource,
    DRAConsumableCapacity,
    DRADeviceTaintRules,
    DRAResourceClaimGranularStatusAuthorization,
    GenericWorkload,
    HPAScaleToZero,
    InPlacePodLevelResourcesVerticalScaling,
    InPlacePodVerticalScalingInitContainers,
    ManifestBasedAdmissionControlConfig,
    MatchLabelKeysInPodTopologySpreadSelectorMerge,
    MaxUnavailableStatefulSet,
    MutablePVNodeAffinity,
    MutablePodResourcesForSuspendedJobs,
    MutableSchedulingDirectivesForSuspendedJobs,
    NodeDeclaredFeatures,
    PodDeletionCost,
    PodTopologyLabelsAdmission,
    RelaxedServiceNameValidation,
    RestartAllContainersOnContainerExits,
    SELinuxMount,
    TaintTolerationComparisonOperators,
    UserNamespacesHostNetworkSupport,
    VolumeLimitScaling,
}

struct GateRow {
    is_on: bool,
    is_locked: bool,
}

static GATES: LazyLock<BTreeMap<&'static str, GateRow>> = LazyLock::new(|| {
    let gate = |[name, default, lock]: [&'static str; 3]| (name, GateRow { is_on: default == "on", is_locked: lock == "locked" });
    rows(include_str!("../data/features.tsv")).map(gate).collect()
});

/// The rows of a table in `data/`.
pub(crate) fn rows<const COLUMNS: usize>(table: &'static str) -> impl Iterator<Item = [&'static str; COLUMNS]> {
    let cells = |line: &'static str| line.split('\t').collect::<Vec<_>>().try_into().expect("a row has all columns");
    table.lines().filter(|line| !line.starts_with('#')).map(cells)
}

/// Names that are switched on or off: `a=true,b=false`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Switches(pub BTreeMap<String, bool>);

impl FromStr for Switches {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let switch = |part: &str| {
            let (name, value) = part.split_once('=').unwrap_or((part, "true"));
            let value = value.trim().parse().map_err(|_| format!("write `{name}=true` or `{name}=false` instead of `{part}`"))?;
            Ok((name.trim().to_owned(), value))
        };
        text.split(',').filter(|part| !part.trim().is_empty()).map(switch).collect::<Result<_, _>>().map(Self)
    }
}

/// The feature gates of Kubernetes, with the changes of the user.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FeatureGates(Switches);

impl FeatureGates {
    pub fn is_on(&self, gate: Gate) -> bool {
        self.is_named_on(gate.name())
    }

    /// For the names in tables. A gate that Kubernetes has removed counts as on, because its feature is stable.
    pub fn is_named_on(&self, name: &str) -> bool {
        self.0.0.get(name).copied().unwrap_or_else(|| GATES.get(name).is_none_or(|gate| gate.is_on))
    }
}

impl FromStr for FeatureGates {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let switches: Switches = text.parse()?;
        for (name, is_on) in &switches.0 {
            let gate = GATES.get(name.as_str()).ok_or_else(|| format!("`{name}` is not a feature gate of Kubernetes 1.36"))?;
            if gate.is_locked && gate.is_on != *is_on {
                return Err(format!("the feature gate `{name}` is locked to {}; leave it out", gate.is_on));
            }
        }
        Ok(Self(switches))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_known_gates_that_are_not_locked_can_change() {
        assert!(!FeatureGates::default().is_on(Gate::GenericWorkload));
        assert!("GenericWorkload=true".parse::<FeatureGates>().unwrap().is_on(Gate::GenericWorkload));
        for (text, error) in
            [("Typo=true", "not a feature gate"), ("APIServerTracing=false", "locked"), ("GenericWorkload=1x", "write")]
        {
            assert!(text.parse::<FeatureGates>().unwrap_err().contains(error), "{text}");
        }
    }

    #[test]
    fn each_gate_in_the_code_is_in_the_table() {
        for gate in Gate::ALL {
            assert!(GATES.contains_key(gate.name()), "{gate:?}");
        }
    }
}
