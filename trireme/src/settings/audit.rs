//! The flags of the audit log.

use std::{io, path::PathBuf, sync::Arc};

use anyhow::{Context, Result, ensure};
use clap::Args;
use serde::Serialize;
use trireme_apiserver::{AuditLogSettings, Auditor, KubeconfigWebhook, WatchedFiles};
use trireme_primitives::clock::SystemClock;

use super::path_flag::absolute;

// No flag has a default here, so that `trireme up` can tell which ones were given.
#[derive(Clone, Debug, Args, Serialize)]
#[serde(rename_all = "kebab-case")]
pub struct AuditSettings {
    /// A Policy (audit.k8s.io/v1) that says which requests are recorded.
    #[arg(long, env = "TRIREME_AUDIT_POLICY_FILE", value_name = "FILE", value_parser = absolute)]
    audit_policy_file: Option<PathBuf>,
    /// The file for audit events, or `-` for standard output. `{name}` is replaced by the master's name.
    #[arg(long, env = "TRIREME_AUDIT_LOG_PATH", value_name = "FILE", value_parser = absolute_or_dash)]
    audit_log_path: Option<PathBuf>,
    /// The size in MiB at which the audit log is rotated (default: 100; 0: never).
    #[arg(long, env = "TRIREME_AUDIT_LOG_MAXSIZE", value_name = "MIB")]
    audit_log_maxsize: Option<u32>,
    /// How many rotated audit logs are kept (default: 100; 0: all).
    #[arg(long, env = "TRIREME_AUDIT_LOG_MAXBACKUP", value_name = "COUNT")]
    audit_log_maxbackup: Option<usize>,
    /// How many days rotated audit logs are kept (default: 366; 0: without a limit).
    #[arg(long, env = "TRIREME_AUDIT_LOG_MAXAGE", value_name = "DAYS")]
    audit_log_maxage: Option<u32>,
    /// A kubeconfig that names a webhook for audit events.
    #[arg(long, env = "TRIREME_AUDIT_WEBHOOK_CONFIG_FILE", value_name = "FILE", value_parser = absolute)]
    audit_webhook_config_file: Option<PathBuf>,
}

impl AuditSettings {
    /// Reads and checks the policy.
    pub fn load(&self, files: &WatchedFiles) -> Result<Option<Auditor>> {
        let has_backend = self.audit_log_path.is_some() || self.audit_webhook_config_file.is_some();
        ensure!(
            has_backend == self.audit_policy_file.is_some(),
            "an audit log needs --audit-policy-file, and also --audit-log-path or --audit-webhook-config-file"
        );
        self.audit_policy_file.as_ref().map(|path| Auditor::load(files, path)).transpose().context("--audit-policy-file")
    }

    /// Not a part of [`Self::load`], which `trireme up` calls, too.
    pub fn start_backends(&self, auditor: &mut Auditor, files: &WatchedFiles, master_name: &str) -> Result<()> {
        if let Some(path) = &self.audit_webhook_config_file {
            auditor.start_webhook(KubeconfigWebhook::load(path, files).context("--audit-webhook-config-file")?);
        }
        let Some(path) = &self.audit_log_path else { return Ok(()) };
        let path = path.to_string_lossy().replace("{name}", master_name);
        let log = AuditLogSettings {
            path: PathBuf::from(&path),
            size_limit_bytes: u64::from(self.audit_log_maxsize.unwrap_or(100)) << 20,
            backups_limit: self.audit_log_maxbackup.unwrap_or(100),
            age_limit_days: self.audit_log_maxage.unwrap_or(366),
        };
        auditor.start_log(log, Arc::new(SystemClock)).with_context(|| format!("--audit-log-path: cannot write {path}"))
    }
}

fn absolute_or_dash(path: &str) -> io::Result<PathBuf> {
    if path == "-" { Ok(path.into()) } else { absolute(path) }
}
