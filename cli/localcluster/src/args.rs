//! Arguments that several commands share.

use std::path::PathBuf;

use clap::Args;
use trireme_output::MAX_DURATION_SECONDS;
use trireme_transport::certificates::Lifetime;

/// Which local cluster a command is about.
#[derive(Clone, Debug, Args)]
pub struct DataDirArgs {
    /// The cluster's directory [default: /var/lib/trireme for root, else ~/.local/share/trireme].
    #[arg(long, env = "TRIREME_DATA_DIR", value_name = "DIR")]
    pub data_dir: Option<PathBuf>,
}

/// How long the certificates that a command issues are valid.
#[derive(Clone, Copy, Debug, Default, Args)]
pub struct LifetimeArgs {
    /// How long the certificates are valid, in days. Without this flag, a renewal keeps the lifetime [default: 365].
    #[arg(long, value_name = "DAYS", value_parser = clap::value_parser!(u64).range(1..=3650))]
    pub certificate_days: Option<u64>,
    /// How long the certificates are valid, in seconds. For tests of renewal.
    #[arg(long, value_name = "SECONDS", hide = true, conflicts_with = "certificate_days",
          value_parser = clap::value_parser!(u64).range(10..=MAX_DURATION_SECONDS))]
    pub certificate_seconds: Option<u64>,
}

impl LifetimeArgs {
    /// The lifetime that the user chose, if any.
    pub fn lifetime(self) -> Option<Lifetime> {
        self.certificate_days.map(Lifetime::days).or(self.certificate_seconds.map(Lifetime::seconds))
    }
}
