//! The result of one check.

use serde::Serialize;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Level {
    Fine,
    /// The check could not be made.
    Unknown,
    Warning,
    /// The machine cannot do its work.
    Failure,
}

#[derive(Clone, Debug, Serialize)]
pub struct Finding {
    pub check: String,
    pub level: Level,
    /// Unless all is fine, it has the cause and the remedy.
    pub message: String,
}

impl Finding {
    pub fn fine(check: &str, message: impl Into<String>) -> Self {
        Self { check: check.to_owned(), level: Level::Fine, message: message.into() }
    }

    pub fn unknown(check: &str, message: impl Into<String>) -> Self {
        Self { level: Level::Unknown, ..Self::fine(check, message) }
    }

    pub fn warning(check: &str, message: impl Into<String>) -> Self {
        Self { level: Level::Warning, ..Self::fine(check, message) }
    }

    pub fn failure(check: &str, message: impl Into<String>) -> Self {
        Self { level: Level::Failure, ..Self::fine(check, message) }
    }
}

/// What a program prints. `None` if it fails or is not installed.
pub async fn output_of(program: &str, arguments: &[&str]) -> Option<String> {
    let output = tokio::process::Command::new(program).args(arguments).kill_on_drop(true).output().await.ok()?;
    if !output.status.success() {
        return None;
    }
    Some(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}
