//! The optional settings of pods that a runtime can enforce. The agent refuses the pods that need others.

use std::collections::BTreeMap;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RuntimeFeatures {
    /// By the name in a RuntimeClass. The default handler has the empty name. Older CRI runtimes list none.
    pub handlers: BTreeMap<String, HandlerFeatures>,
    /// `supplementalGroupsPolicy: Strict`.
    pub strict_groups: bool,
    /// Whether the machine has AppArmor on.
    pub app_armor: bool,
    /// Whether the machine has SELinux on.
    pub selinux: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct HandlerFeatures {
    pub recursive_read_only: bool,
    pub user_namespaces: bool,
}

impl RuntimeFeatures {
    pub fn of_default_handler(&self) -> HandlerFeatures {
        self.handlers.get("").copied().unwrap_or_default()
    }
}
