//! `trireme bench api`: runs loads against the Kubernetes API of one cluster, or alternately against two.

mod admission;
pub mod args;
mod binding;
mod client;
mod lists;
mod namespace;
mod roles;
mod target;
mod tenants;
mod verbs;
mod watchers;

use std::time::Duration;

use anyhow::{Context, Result};
use futures::future::join_all;
use trireme_output::remark;

use self::{
    admission::{RULES, Rules},
    args::ApiArgs,
    binding::{PLACEMENTS, Placement},
    lists::{FORMS, Form},
    namespace::Namespace,
    tenants::{SCENES, Scene},
    verbs::{VERBS, Verb},
};
use crate::measure::{
    self,
    report::{self, Figures, Report},
    until_signal,
};

struct Load {
    name: String,
    /// How many pods exist meanwhile.
    pods: u32,
    work: Work,
}

enum Work {
    Memory,
    Verb { verb: Verb, clients: u32 },
    Watch { watchers: u32 },
    Bind { placement: Placement, nodes: u32 },
    List(Form),
    Heartbeat,
    ReadWithRole,
    Revoke,
    Admission(Rules),
    Tenants(Scene),
}

/// All loads, in an order that creates each pod only once.
fn loads(args: &ApiArgs) -> Vec<Load> {
    let mut loads = Vec::new();
    let mut add = |name: String, pods, work| loads.push(Load { name, pods, work });
    add("memory-idle".to_owned(), 0, Work::Memory);
    for (name, verb) in VERBS {
        for &clients in &args.clients {
            add(format!("{name}-{clients}"), 0, Work::Verb { verb, clients });
        }
    }
    for &watchers in &args.watchers {
        add(format!("watch-{watchers}"), 0, Work::Watch { watchers });
    }
    if let Some(nodes) = args.nodes {
        for (name, placement) in PLACEMENTS {
            add(format!("bind-{name}"), 0, Work::Bind { placement, nodes });
        }
    }
    if args.admission {
        for (name, rules) in RULES {
            add(format!("admission-{name}"), 0, Work::Admission(rules));
        }
    }
    for &pods in &args.pods {
        add(format!("memory-{pods}"), pods, Work::Memory);
    }
    if let Some(&pods) = args.pods.first() {
        for (name, form) in FORMS {
            add(format!("list-{name}"), pods, Work::List(form));
        }
        add("heartbeat".to_owned(), pods, Work::Heartbeat);
        for (name, scene) in SCENES {
            add(format!("tenant-{name}"), pods, Work::Tenants(scene));
        }
    }
    loads.retain(|load| args.clusters.names_processes() || !matches!(load.work, Work::Memory));
    loads.sort_by_key(|load| load.pods);
    // Last, so that the roles do not count as memory of pods.
    let with_roles = [("roles-get", Work::ReadWithRole), ("roles-revoke", Work::Revoke)];
    loads.extend(with_roles.map(|(name, work)| Load { name: name.to_owned(), pods: 0, work }));
    loads
}

/// Runs the loads. Also after a failure or a signal, it prints what was measured and cleans up.
pub async fn run(args: ApiArgs) -> Result<()> {
    let loads = measure::select(loads(&args), &args.only, |load| &load.name)?;
    let mut namespaces = Vec::new();
    let mut report = Report::default();
    let measured = until_signal(async {
        for mut target in args.clusters.targets().await? {
            target.as_client_go = args.as_client_go;
            namespaces.push(Namespace::create(target, args.value_bytes as usize).await?);
        }
        for load in &loads {
            run_rounds(load, &namespaces, &args, &mut report).await?;
        }
        Ok(())
    })
    .await;
    let printed = report.print(args.output);
    let cleaned = if args.keep { Ok(()) } else { until_signal(clean_up(&namespaces)).await };
    measured.and(printed).and(cleaned)
}

async fn clean_up(namespaces: &[Namespace]) -> Result<()> {
    join_all(namespaces.iter().map(Namespace::delete)).await.into_iter().collect::<Result<()>>().context("cannot clean up")
}

async fn run_rounds(load: &Load, namespaces: &[Namespace], args: &ApiArgs, report: &mut Report) -> Result<()> {
    if load.pods > 0 {
        for namespace in namespaces {
            namespace
                .resize_pods(load.pods.into())
                .await
                .with_context(|| format!("creating pods in {}", namespace.target.name))?;
        }
    }
    let mut rounds = vec![Vec::new(); namespaces.len()];
    for round in 1..=args.rounds {
        for (namespace, rounds) in namespaces.iter().zip(&mut rounds) {
            let target = &namespace.target.name;
            let figures =
                run_once(&load.work, namespace, args).await.with_context(|| format!("{} against {target}", load.name))?;
            remark!("{} {round}/{}: {target} {}", load.name, args.rounds, report::summary(&figures));
            rounds.push(figures);
        }
    }
    for (namespace, rounds) in namespaces.iter().zip(&rounds) {
        report.add(&load.name, &namespace.target.name, rounds);
    }
    Ok(())
}

async fn run_once(work: &Work, namespace: &Namespace, args: &ApiArgs) -> Result<Figures> {
    let duration = Duration::from_secs(args.seconds);
    match *work {
        Work::Memory => {
            tokio::time::sleep(duration).await;
            namespace.target.memory()
        }
        Work::Verb { verb, clients } => verbs::run(namespace, verb, clients as usize, args.objects.into(), duration).await,
        Work::Watch { watchers } => watchers::run(namespace, watchers, duration).await,
        Work::Bind { placement, nodes } => binding::run(namespace, placement, nodes.into(), args.bound_pods.into()).await,
        Work::List(form) => lists::run(namespace, form, args.lists.into()).await,
        Work::ReadWithRole => roles::read(namespace, args.roles.into(), duration).await,
        Work::Revoke => roles::revoke(namespace, args.roles.into(), duration).await,
        Work::Admission(rules) => admission::run(namespace, rules, args.objects.into()).await,
        Work::Tenants(scene) => tenants::run(namespace, scene, args.listers as usize, duration).await,
        Work::Heartbeat => lists::run_with_heartbeats(namespace, args.listers as usize).await,
    }
}
