//! The file names of snapshots, which say why, of which cluster and when each was taken.

use jiff::{Timestamp, civil::DateTime, tz::TimeZone};

const TIME_FORMAT: &str = "%Y%m%dT%H%M%SZ";

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Occasion {
    Scheduled,
    BeforeUpgrade,
    BeforeRestore,
    /// The data from which `recover` has made a new cluster.
    Recovered,
    /// What `reset` has saved of a last master. No command deletes it.
    Final,
}

impl Occasion {
    const ALL: [Self; 5] = [Self::Scheduled, Self::BeforeUpgrade, Self::BeforeRestore, Self::Recovered, Self::Final];

    fn prefix(self) -> &'static str {
        match self {
            Self::Scheduled => "trireme-",
            Self::BeforeUpgrade => "before-upgrade-",
            Self::BeforeRestore => "before-restore-",
            Self::Recovered => "recovered-",
            Self::Final => "final-",
        }
    }

    pub fn file_name(self, cluster_id: &str, now: Timestamp) -> String {
        format!("{}{cluster_id}-{}.snapshot", self.prefix(), now.strftime(TIME_FORMAT))
    }
}

/// A snapshot that Trireme has named. Sorts by time.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Saved {
    pub taken: Timestamp,
    pub name: String,
    pub occasion: Occasion,
    pub cluster_id: String,
}

impl Saved {
    /// Oldest first, without the names that users have chosen.
    pub fn among(names: impl IntoIterator<Item = String>) -> Vec<Self> {
        let mut saved: Vec<Self> = names.into_iter().filter_map(|name| Self::parse(&name)).collect();
        saved.sort();
        saved
    }

    fn parse(name: &str) -> Option<Self> {
        let occasion = Occasion::ALL.into_iter().find(|occasion| name.starts_with(occasion.prefix()))?;
        let (cluster_id, time) = name.strip_prefix(occasion.prefix())?.strip_suffix(".snapshot")?.rsplit_once('-')?;
        let taken = TimeZone::UTC.to_timestamp(DateTime::strptime(TIME_FORMAT, time).ok()?).ok()?;
        Some(Self { taken, name: name.to_owned(), occasion, cluster_id: cluster_id.to_owned() })
    }
}
