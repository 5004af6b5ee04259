//! The content of `/version`.

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VersionInfo {
    /// The minor version of the Kubernetes API: 36 for Kubernetes 1.36.
    pub minor: u32,
    /// The version of Trireme: `0.1.0`.
    pub trireme: String,
    pub git_commit: String,
    /// RFC 3339.
    pub build_date: String,
}

impl VersionInfo {
    /// `v1.36.0+trireme-0.1.0`
    pub fn git_version(&self) -> String {
        format!("v1.{}.0+trireme-{}", self.minor, self.trireme)
    }
}
