//! The members of the group, each as it describes itself.

use std::io::IsTerminal;

use anyhow::{Context, Result, bail};
use comfy_table::{Table, presets};
use futures::future::join_all;
use serde::Serialize;
use trireme_etcd::proto::etcdserverpb::{Member, StatusResponse};
use trireme_output::remark;
use trireme_primitives::member::MemberId;

use crate::etcd_client::{Endpoint, EtcdClient};

/// One member, as `trireme member list` shows it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct MemberRow {
    pub id: MemberId,
    pub name: String,
    pub zone: String,
    /// `host:port` at which the other masters reach it.
    pub peer_address: String,
    /// Where it serves the etcd API; empty until the group has heard from it.
    pub client_url: String,
    pub voter: bool,
    /// Whether it only votes, and serves no clients.
    pub tie_breaker: bool,
    pub leader: bool,
    /// How many entries of the log it has not applied yet; absent when it does not answer.
    pub behind: Option<u64>,
}

impl MemberRow {
    fn role(&self) -> &'static str {
        match (self.voter, self.tie_breaker) {
            (false, _) => "learner",
            (true, false) => "voter",
            (true, true) => "tie-breaker",
        }
    }

    /// The `host:port` of its etcd API.
    pub fn client_address(&self) -> Result<String> {
        if self.client_url.is_empty() {
            bail!("the address at which {} serves clients is not known", self.name);
        }
        Endpoint::parse(&self.client_url).map(|endpoint| endpoint.address)
    }
}

/// All members.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberList {
    pub members: Vec<MemberRow>,
}

impl MemberList {
    /// Fetches the members from one master, and from each member how much of the log it has applied.
    pub async fn fetch(client: &EtcdClient) -> Result<Self> {
        let listed = match client.list_members(true).await {
            Ok(listed) => listed,
            // Without a quorum, a master still answers from its own state.
            Err(reason) => match client.list_members(false).await {
                Ok(listed) => {
                    remark!("trireme: there is no quorum; this is what one master knows: {reason:#}");
                    listed
                }
                Err(_) => return Err(reason),
            },
        };
        let members = listed.members.iter().filter_map(|member| Endpoint::parse(member.client_ur_ls.first()?).ok());
        let mut addresses: Vec<String> =
            members.chain(client.endpoints().iter().cloned()).map(|endpoint| endpoint.address).collect();
        addresses.sort();
        addresses.dedup();
        let responses = join_all(addresses.iter().map(|address| client.status(address))).await;
        Ok(Self::from_responses(listed.members, &responses.into_iter().flatten().collect::<Vec<_>>()))
    }

    fn from_responses(members: Vec<Member>, responses: &[StatusResponse]) -> Self {
        let newest = responses.iter().filter(|status| status.leader != 0).max_by_key(|status| status.raft_term);
        let leader = newest.map_or(0, |status| status.leader);
        let end = responses.iter().map(|status| status.raft_index).max().unwrap_or(0);
        let rows = members.into_iter().map(|member| {
            let response = responses.iter().find(|status| member_id_of(status) == member.id);
            let applied = response.map(|status| status.raft_applied_index).or(member.applied_index);
            let peer_url = member.peer_ur_ls.first().map_or("", String::as_str);
            MemberRow {
                id: MemberId(member.id),
                name: member.name,
                zone: member.zone,
                peer_address: peer_url.strip_prefix("https://").unwrap_or(peer_url).to_owned(),
                client_url: member.client_ur_ls.into_iter().next().unwrap_or_default(),
                voter: !member.is_learner,
                tie_breaker: member.is_tie_breaker,
                leader: member.id == leader,
                behind: applied.map(|applied| end.saturating_sub(applied)),
            }
        });
        let mut members: Vec<MemberRow> = rows.collect();
        members.sort_by(|one, other| (&one.name, one.id.0).cmp(&(&other.name, other.id.0)));
        Self { members }
    }

    /// The member with this name or with this id, in hexadecimal.
    pub fn find(&self, name_or_id: &str) -> Result<&MemberRow> {
        let by_name: Vec<&MemberRow> = self.members.iter().filter(|member| member.name == name_or_id).collect();
        match by_name[..] {
            [member] => return Ok(member),
            [] => {}
            _ => {
                let ids: Vec<String> = by_name.iter().map(|member| member.id.to_string()).collect();
                bail!("several members are called `{name_or_id}`; give the id of one: {}", ids.join(", "))
            }
        }
        let id = name_or_id.parse::<MemberId>().ok();
        let by_id = self.members.iter().find(|member| Some(member.id) == id);
        by_id.with_context(|| format!("there is no member `{name_or_id}`; the members are {}", self.names()))
    }

    pub fn has_name(&self, name: &str) -> bool {
        self.members.iter().any(|member| member.name == name)
    }

    fn names(&self) -> String {
        let names = self.members.iter();
        names.map(|one| if one.name.is_empty() { one.id.to_string() } else { one.name.clone() }).collect::<Vec<_>>().join(", ")
    }

    pub fn leader(&self) -> Result<&MemberRow> {
        self.members.iter().find(|member| member.leader).context("there is no leader at the moment; try again")
    }

    /// The best next leader: the master, other than the leader, that is least behind.
    pub fn successor(&self) -> Option<&MemberRow> {
        let others =
            self.members.iter().filter(|member| member.voter && !member.tie_breaker && !member.leader && member.behind.is_some());
        others.min_by_key(|member| member.behind)
    }

    /// The `host:port` of a member's etcd API; empty if it is not known.
    pub fn address_of(&self, id: u64) -> String {
        let member = self.members.iter().find(|member| member.id.0 == id);
        member.and_then(|member| member.client_address().ok()).unwrap_or_default()
    }

    pub fn table(&self) -> Table {
        let mut table = Table::new();
        table.load_style(presets::NOTHING);
        table.set_header(["ID", "NAME", "ZONE", "PEER ADDRESS", "CLIENT URL", "ROLE", "LEADER", "BEHIND"]);
        if !std::io::stdout().is_terminal() {
            table.set_width(u16::MAX);
        }
        for member in &self.members {
            table.add_row([
                member.id.to_string(),
                or_dash(&member.name),
                or_dash(&member.zone),
                member.peer_address.clone(),
                or_dash(&member.client_url),
                member.role().to_owned(),
                if member.leader { "yes" } else { "no" }.to_owned(),
                member.behind.map_or("does not respond".to_owned(), |behind| behind.to_string()),
            ]);
        }
        table
    }
}

fn member_id_of(status: &StatusResponse) -> u64 {
    status.header.as_ref().map_or(0, |header| header.member_id)
}

fn or_dash(text: &str) -> String {
    if text.is_empty() { "-".to_owned() } else { text.to_owned() }
}

#[cfg(test)]
mod tests {
    use trireme_etcd::proto::etcdserverpb::ResponseHeader;

    use super::*;

    fn member(id: u64, name: &str, is_learner: bool) -> Member {
        Member {
            id,
            name: name.to_owned(),
            peer_ur_ls: vec![format!("https://{name}:2380")],
            client_ur_ls: vec![format!("https://{name}:2379")],
            is_learner,
            zone: "zone-a".to_owned(),
            ..Member::default()
        }
    }

    fn status(id: u64, leader: u64, term: u64, applied: u64) -> StatusResponse {
        StatusResponse {
            header: Some(ResponseHeader { member_id: id, ..ResponseHeader::default() }),
            leader,
            raft_term: term,
            raft_index: 100,
            raft_applied_index: applied,
            ..StatusResponse::default()
        }
    }

    fn list() -> MemberList {
        let members = vec![member(0x1b, "m2", false), member(0xa, "m1", false), member(3, "m4", true), member(0x12, "m3", false)];
        MemberList::from_responses(members, &[status(0xa, 0x12, 4, 90), status(0x1b, 0x1b, 5, 100), status(3, 0x1b, 5, 7)])
    }

    #[test]
    fn the_response_of_the_newest_term_names_the_leader() {
        let list = list();
        let seen: Vec<_> = list.members.iter().map(|one| (one.name.as_str(), one.leader, one.voter, one.behind)).collect();
        let expected = [
            ("m1", false, true, Some(10)),
            ("m2", true, true, Some(0)),
            ("m3", false, true, None),
            ("m4", false, false, Some(93)),
        ];
        assert_eq!(seen, expected);
        assert_eq!(list.leader().unwrap().name, "m2");
        assert_eq!(list.successor().unwrap().name, "m1");
        assert_eq!(list.address_of(0x12), "m3:2379");
    }

    #[test]
    fn members_are_found_by_name_or_id() {
        let list = list();
        assert_eq!(list.find("m3").unwrap().id, MemberId(0x12));
        assert_eq!(list.find("1b").unwrap().name, "m2");
        let unknown = list.find("m9").unwrap_err().to_string();
        assert_eq!(unknown, "there is no member `m9`; the members are m1, m2, m3, m4");
        let twins = MemberList::from_responses(vec![member(1, "m1", false), member(2, "m1", false)], &[]);
        assert!(twins.find("m1").unwrap_err().to_string().contains("several members"));
    }
}
