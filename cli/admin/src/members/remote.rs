//! Changes of a cluster on real machines: the group changes, and the operator reads what to run where.

use std::{net::IpAddr, time::Duration};

use anyhow::{Context, Result, anyhow, ensure};
use trireme_etcd::group::NewMember;
use trireme_output::say;
use trireme_primitives::{
    member::{InitialMember, MemberId},
    names,
};

use super::{
    args::{AddArgs, NewMasterArgs, ReplaceArgs},
    changes::{promote_when_caught_up, remove_member},
    member_list::MemberList,
};
use crate::etcd_client::EtcdClient;

pub async fn add(client: &EtcdClient, args: &AddArgs) -> Result<()> {
    let list = MemberList::fetch(client).await?;
    let id = add_member(client, &list, args.name.as_deref(), &args.new, None, args.learner).await?;
    let promote = args.cluster.command(&format!("member promote {id}"))?;
    if args.learner {
        say!("\nIt has no vote until `{promote}`.");
    } else {
        say!("\nIt gets its vote automatically if it catches up within ten minutes; later, use `{promote}`.");
    }
    Ok(())
}

pub async fn remove(client: &EtcdClient, name_or_id: &str) -> Result<()> {
    let list = MemberList::fetch(client).await?;
    let member = list.find(name_or_id)?;
    remove_member(client, &list, member.id.0, &member.name).await?;
    say_removed(&member.name);
    Ok(())
}

pub async fn replace(client: &EtcdClient, args: ReplaceArgs) -> Result<()> {
    let list = MemberList::fetch(client).await?;
    let old = list.find(&args.old)?;
    let zone = Some(old.zone.as_str()).filter(|zone| !zone.is_empty());
    let new = add_member(client, &list, args.new_name.as_deref(), &args.new, zone, true).await?;
    say!("\nWaiting until it has caught up; then {} will be removed.", old.name);
    let limit = Duration::from_secs(args.new.timeout_seconds);
    let promote = args.cluster.command(&format!("member promote {new}"))?;
    let remove = args.cluster.command(&format!("member remove {}", old.id))?;
    promote_when_caught_up(client, new.0, limit, || async { Ok(()) }).await.with_context(|| {
        format!(
            "member {new} has no vote yet, and {} was not removed; when the new master runs: `{promote}`, then `{remove}`",
            old.name
        )
    })?;
    remove_member(client, &list, old.id.0, &old.name).await?;
    say_removed(&old.name);
    Ok(())
}

fn say_removed(name: &str) {
    say!("{name} is removed. Its process stops on its own; its data directory can be deleted.");
}

/// Adds a member to the group and prints how to start it. Returns its id.
async fn add_member(
    client: &EtcdClient,
    list: &MemberList,
    name: Option<&str>,
    new: &NewMasterArgs,
    zone: Option<&str>,
    is_learner: bool,
) -> Result<MemberId> {
    let name = name.context("specify the name of the new master")?;
    let address = new.peer_address.as_deref().context("say where the other masters will reach it, with --peer-address")?;
    let wrong = names::is_dns1123_label(name);
    ensure!(wrong.is_empty(), "`{name}` is not a valid name for a master: {}", wrong.join("; "));
    ensure!(!list.members.iter().any(|member| member.name == name), "the cluster already has a member named {name}");
    let own: InitialMember = format!("{name}={address}")
        .parse()
        .map_err(|_| anyhow!("`{address}` is not a peer address; it must be of the form host:2380"))?;
    let zone = new.zone.as_deref().or(zone);
    let member =
        NewMember { address: own.peer_address.clone(), name: name.to_owned(), zone: zone.unwrap_or_default().to_owned() };
    let added = client.add_member(&member, is_learner).await.with_context(|| format!("{name} cannot be added"))?;
    let id = MemberId(added.member.context("the response contains no member")?.id);
    trireme_output::print(format_args!("{}", instructions(list, &own, id, &added.cluster, zone)));
    Ok(id)
}

/// How to make a new master's certificates and start it.
fn instructions(list: &MemberList, own: &InitialMember, id: MemberId, cluster: &str, zone: Option<&str>) -> String {
    let host = own.peer_address.rsplit_once(':').map_or(own.peer_address.as_str(), |(host, _)| host);
    let bare = host.trim_start_matches('[').trim_end_matches(']');
    let (address, dns_name) = match bare.parse::<IpAddr>() {
        Ok(_) => (bare.to_owned(), String::new()),
        Err(_) => ("<its IP address>".to_owned(), format!(" --dns-name {host}")),
    };
    let api = format!("{}:6443", if dns_name.is_empty() { host } else { &address });
    let others = list.members.iter().filter(|member| !member.name.is_empty());
    let members: Vec<String> =
        others.map(|member| format!("{}={}", member.name, member.peer_address)).chain([own.to_string()]).collect();
    let name = &own.name;
    let zone = zone.unwrap_or("<its zone>");
    let port = own.peer_address.rsplit_once(':').map_or("2380", |(_, port)| port);
    format!(
        "{name} is member {id}.\n\n\
         Where the cluster's CA is kept:\n\n  \
         trireme pki master {name} --authority-dir pki --cluster-id {cluster} --address {address}{dns_name}\n\n\
         Copy pki/{name} to /etc/trireme/pki of the new machine, and run there, with an empty data directory:\n\n  \
         trireme master --name {name} --zone {zone} --data-dir /var/lib/trireme --pki-dir /etc/trireme/pki \
         --cluster-id {cluster} --member-id {id} --initial-members {} --advertise-api {api} --listen-peer 0.0.0.0:{port}\n",
        members.join(",")
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::members::member_list::MemberRow;

    fn list() -> MemberList {
        let m1 = MemberRow {
            id: MemberId(1),
            name: "m1".to_owned(),
            zone: "zone-a".to_owned(),
            peer_address: "10.0.1.10:2380".to_owned(),
            client_url: "https://10.0.1.10:2379".to_owned(),
            voter: true,
            tie_breaker: false,
            leader: true,
            behind: Some(0),
        };
        MemberList { members: vec![m1] }
    }

    #[test]
    fn instructions_name_the_right_addresses() {
        let own = "m4=10.0.4.10:2380".parse().unwrap();
        let text = instructions(&list(), &own, MemberId(0x5a), "prod", Some("zone-d"));
        assert!(text.contains("trireme pki master m4 --authority-dir pki --cluster-id prod --address 10.0.4.10\n"), "{text}");
        let master = "trireme master --name m4 --zone zone-d --data-dir /var/lib/trireme --pki-dir /etc/trireme/pki \
                      --cluster-id prod --member-id 5a --initial-members m1=10.0.1.10:2380,m4=10.0.4.10:2380 \
                      --advertise-api 10.0.4.10:6443 --listen-peer 0.0.0.0:2380\n";
        assert!(text.contains(master), "{text}");
        let by_name = instructions(&list(), &"m4=m4.example:2380".parse().unwrap(), MemberId(0x5a), "prod", None);
        assert!(by_name.contains("--address <its IP address> --dns-name m4.example\n"), "{by_name}");
        assert!(by_name.contains("--zone <its zone>") && by_name.contains("--advertise-api <its IP address>:6443"), "{by_name}");
        let by_ipv6 = instructions(&list(), &"m4=[fd00::4]:2380".parse().unwrap(), MemberId(0x5a), "prod", None);
        assert!(by_ipv6.contains("--address fd00::4\n") && by_ipv6.contains("--advertise-api [fd00::4]:6443"), "{by_ipv6}");
    }
}
