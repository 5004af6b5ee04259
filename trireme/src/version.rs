//! `trireme version`.

use anyhow::Result;
use trireme_output::{OutputFormat, say};

/// The minor version of Kubernetes 1 whose API is served.
pub const KUBERNETES_MINOR: u32 = 36;

pub fn run(output: OutputFormat) -> Result<()> {
    let version = env!("CARGO_PKG_VERSION");
    match output {
        OutputFormat::Table => say!("trireme {version} (Kubernetes API 1.{KUBERNETES_MINOR})"),
        OutputFormat::Json => {
            let kubernetes = format!("1.{KUBERNETES_MINOR}");
            // Fault-injection tests ask whether a binary was built for them.
            let has_fail_points = trireme_storage::fail_point::ENABLED;
            say!("{}", serde_json::json!({ "trireme": version, "kubernetes": kubernetes, "failPoints": has_fail_points }));
        }
    }
    Ok(())
}
