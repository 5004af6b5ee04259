//! Which admission plug-ins run, and their settings.

use std::path::Path;

use super::{
    config_file::load_plugin,
    ingress_warnings::IngressReviewer,
    limited_resources::LimitedResources,
    optional::{event_rate::EventLimits, image_policy::ImagePolicy, node_selector::NodeSelectors, tolerations::TolerationLists},
    pod_security::PodSecurityConfig,
    service::node_ports::NodePortRange,
    switches::PluginSwitches,
};
use crate::watched_file::{FileError, WatchedFile, WatchedFiles};

#[derive(Default)]
pub struct AdmissionSettings {
    pub switches: PluginSwitches,
    pub pod_security: WatchedFile<PodSecurityConfig>,
    pub limited_resources: WatchedFile<LimitedResources>,
    pub node_ports: NodePortRange,
    /// `None` in a cluster without the built-in gateway.
    pub ingress_reviewer: Option<IngressReviewer>,
    pub(super) event_limits: WatchedFile<EventLimits>,
    pub(super) image_policy: WatchedFile<Option<ImagePolicy>>,
    pub(super) node_selectors: WatchedFile<NodeSelectors>,
    pub(super) tolerations: WatchedFile<TolerationLists>,
}

#[derive(Debug, thiserror::Error)]
pub enum AdmissionSettingsError {
    #[error(transparent)]
    File(#[from] FileError),
    #[error("the admission plugin {0} needs settings; add an entry for it to --admission-control-config-file")]
    Missing(&'static str),
    #[error("--admission-control-config-file has settings for {0}, which is disabled; add it to --enable-admission-plugins")]
    Unused(&'static str),
}

impl AdmissionSettings {
    /// `path` names an AdmissionConfiguration.
    ///
    /// # Errors
    /// When a file is missing or invalid, or does not fit the plug-ins that are on.
    pub fn load(switches: PluginSwitches, files: &WatchedFiles, path: Option<&Path>) -> Result<Self, AdmissionSettingsError> {
        let mut settings = Self { switches, ..Self::default() };
        if let Some(path) = path {
            settings.pod_security = PodSecurityConfig::load(files, path)?;
            settings.limited_resources = LimitedResources::load(files, path)?;
            settings.event_limits = load_plugin(files, path, "EventRateLimit", EventLimits::new)?;
            settings.image_policy = ImagePolicy::load(files, path)?;
            settings.node_selectors = load_plugin(files, path, "PodNodeSelector", NodeSelectors::new)?;
            settings.tolerations = load_plugin(files, path, "PodTolerationRestriction", TolerationLists::new)?;
        }
        for (name, has_settings, needs_settings) in [
            ("EventRateLimit", !settings.event_limits.get().is_empty(), true),
            ("ImagePolicyWebhook", settings.image_policy.get().is_some(), true),
            ("PodNodeSelector", !settings.node_selectors.get().is_empty(), false),
            ("PodTolerationRestriction", !settings.tolerations.get().is_empty(), false),
        ] {
            match (settings.switches.is_on(name), has_settings) {
                (true, false) if needs_settings => return Err(AdmissionSettingsError::Missing(name)),
                (false, true) => return Err(AdmissionSettingsError::Unused(name)),
                _ => {}
            }
        }
        Ok(settings)
    }
}
