//! Finds masters that serve different clusters under one name: two leaders, or two histories.

use std::{net::SocketAddr, sync::Arc, time::Duration};

use anyhow::{Result, bail};
use futures::future::join_all;
use rustls::ClientConfig;
use serde::Deserialize;
use tokio::time::sleep;
use trireme_localcluster::probe;

const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);
/// A leader that was cut off notices within a second. Until then, its successor is a second leader, which does no harm.
const CONFIRMATION_DELAY: Duration = Duration::from_secs(3);

/// What a master says about itself and its group, at `/trireme/v1/status`.
#[derive(Debug, Deserialize)]
struct MasterView {
    name: String,
    role: String,
    members: Vec<MemberView>,
}

#[derive(Debug, Deserialize)]
struct MemberView {
    node_id: u64,
    /// The random id of the member's data directory. It never changes within one history.
    #[serde(rename = "folder")]
    dir: Option<u64>,
}

/// Asks the masters with these API addresses. Those that do not answer are left out.
///
/// # Errors
/// When two of them serve different clusters.
pub async fn check(masters: &[SocketAddr], tls: &Arc<ClientConfig>) -> Result<()> {
    if find_split(&fetch_views(masters, tls).await).is_none() {
        return Ok(());
    }
    sleep(CONFIRMATION_DELAY).await;
    let Some(split) = find_split(&fetch_views(masters, tls).await) else { return Ok(()) };
    bail!("the cluster is split: {split}; save a snapshot of each, then stop and replace the master that lacks your objects")
}

async fn fetch_views(masters: &[SocketAddr], tls: &Arc<ClientConfig>) -> Vec<MasterView> {
    let responses = join_all(masters.iter().map(|api| probe::get(*api, tls, "/trireme/v1/status", RESPONSE_TIMEOUT))).await;
    responses.into_iter().flatten().filter_map(|(_, body)| serde_json::from_slice(&body).ok()).collect()
}

fn find_split(views: &[MasterView]) -> Option<String> {
    for (position, one) in views.iter().enumerate() {
        for other in &views[position + 1..] {
            if !share_history(one, other) {
                return Some(format!("{} and {} have different histories", one.name, other.name));
            }
            if one.role == "leader" && other.role == "leader" {
                return Some(format!("{} and {} are both leaders", one.name, other.name));
            }
        }
    }
    None
}

/// Whether the two masters know a common member, and each such member by the same data directory.
fn share_history(one: &MasterView, other: &MasterView) -> bool {
    // A master that is just joining knows no members yet.
    let mut is_related = one.members.is_empty() || other.members.is_empty();
    for member in &one.members {
        let Some(same) = other.members.iter().find(|candidate| candidate.node_id == member.node_id) else { continue };
        if member.dir.is_some() && same.dir.is_some() && member.dir != same.dir {
            return false;
        }
        is_related = true;
    }
    is_related
}

#[cfg(test)]
mod tests {
    use super::*;

    fn view(name: &str, role: &str, members: &[(u64, Option<u64>)]) -> MasterView {
        let members = members.iter().map(|&(node_id, dir)| MemberView { node_id, dir }).collect();
        MasterView { name: name.to_owned(), role: role.to_owned(), members }
    }

    #[test]
    fn a_split_is_two_leaders_or_two_histories() {
        let group = [(1, Some(10)), (2, Some(20)), (3, Some(30))];
        let histories = Some("m2 and m1 have different histories");
        for (case, m1, expected) in [
            ("a follower", view("m1", "follower", &group), None),
            ("one that is behind", view("m1", "follower", &[(1, Some(10)), (2, None)]), None),
            ("one that joins", view("m1", "learner", &[]), None),
            ("a second leader", view("m1", "leader", &group), Some("m2 and m1 are both leaders")),
            ("one that began again without its data", view("m1", "follower", &[(1, Some(11))]), histories),
            ("one that was recovered", view("m1", "follower", &[(9, Some(90))]), histories),
        ] {
            assert_eq!(find_split(&[view("m2", "leader", &group), m1]).as_deref(), expected, "{case}");
        }
    }
}
