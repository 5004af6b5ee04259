//! `trireme drill`: creates a Drill, follows it, and prints its report. The cluster carries it out, so this command may end at
//! any time.

use std::time::Duration;

use anyhow::{Context, Result, bail};
use clap::Args;
use kube::{
    Api, Client, ResourceExt,
    api::{ApiResource, DynamicObject, ListParams, Patch, PatchParams, PostParams},
};
use serde_json::json;
use tokio::{
    signal::ctrl_c,
    time::{Instant, sleep, timeout},
};
use trireme_output::{OutputFormat, remark, say};
use trireme_placement::zones::{Drill, DrillPhase, DrillSpec};

use super::{check, drill_report};
use crate::api_args::ApiArgs;

const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The master that this command uses may be in the zone.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(3);
/// How long the leader may take to start or refuse a drill, and the API to answer at all.
const START_TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Debug, Args)]
pub struct DrillArgs {
    /// The zone to cut off from the others.
    #[arg(required_unless_present_any = ["stop", "report"])]
    pub zone: Option<String>,
    /// How long the drill lasts, such as `90s` or `10m`. The maximum is one hour.
    #[arg(long = "for", value_name = "DURATION", default_value = "1m")]
    pub duration: String,
    /// Cut off only these nodes of the zone.
    #[arg(long, value_name = "NAME", value_delimiter = ',', requires = "zone")]
    pub nodes: Vec<String>,
    /// Drop only this percentage of the packets, in each direction.
    #[arg(long, value_name = "PERCENT", value_parser = clap::value_parser!(u32).range(1..=99), requires = "zone")]
    pub loss: Option<u32>,
    /// Delay the packets that the nodes send by this many milliseconds, and drop none.
    #[arg(long, value_name = "MILLISECONDS", value_parser = clap::value_parser!(u32).range(1..=10_000), requires = "zone", conflicts_with = "loss")]
    pub delay_ms: Option<u32>,
    /// Switch the fault on and off, each time for this many seconds.
    #[arg(long, value_name = "SECONDS", value_parser = clap::value_parser!(u32).range(2..=1800), requires = "zone")]
    pub flap: Option<u32>,
    /// Only check whether the drill could run, and list what would not survive it.
    #[arg(long)]
    pub dry_run: bool,
    /// Abort the drill after requests have failed for this many consecutive seconds.
    #[arg(long, value_name = "SECONDS", default_value_t = 15, value_parser = clap::value_parser!(u32).range(1..=3600))]
    pub abort_after: u32,
    /// The Services to send requests to [default: the first 20 with a ready endpoint in the zone].
    #[arg(long, value_name = "NAMESPACE/NAME", value_delimiter = ',')]
    pub services: Vec<String>,
    /// Stop the running drill. Ctrl-C also stops it.
    #[arg(long, conflicts_with_all = ["zone", "report", "duration", "dry_run", "abort_after", "services"])]
    pub stop: bool,
    /// Print the report of an earlier drill. `kubectl get drills` lists them.
    #[arg(long, value_name = "NAME", conflicts_with_all = ["zone", "duration", "dry_run", "abort_after", "services"])]
    pub report: Option<String>,
    #[command(flatten)]
    pub api: ApiArgs,
    #[arg(short, long, value_enum, default_value_t = OutputFormat::Table)]
    pub output: OutputFormat,
}

/// # Errors
/// When the drill is refused or aborted, or the API does not answer.
pub async fn run(args: DrillArgs) -> Result<()> {
    let client = args.api.connect().await?;
    if args.stop {
        return stop_all(&args.api).await;
    }
    let name = match &args.report {
        Some(name) => name.clone(),
        None => create(&client, &args).await?,
    };
    let drill = tokio::select! {
        drill = follow(&args.api, &name) => drill?,
        _ = ctrl_c(), if args.report.is_none() => {
            stop(&args.api, &name).await?;
            follow(&args.api, &name).await?
        }
    };
    match (args.output, drill.status.phase) {
        (OutputFormat::Json, _) => say!("{}", serde_json::to_string_pretty(&drill.status)?),
        (OutputFormat::Table, DrillPhase::Refused) => {}
        (OutputFormat::Table, DrillPhase::Checked) => {
            say!("{}", drill_report::plan(&drill));
            check::print_zone(&client, &drill.spec.zone).await?;
        }
        (OutputFormat::Table, _) => say!("{}", drill_report::report(&drill)),
    }
    match drill.status.phase {
        DrillPhase::Refused => bail!("the drill is refused: {}", drill.status.message),
        DrillPhase::Aborted => bail!("the drill was aborted: {}", drill.status.message),
        _ => Ok(()),
    }
}

async fn create(client: &Client, args: &DrillArgs) -> Result<String> {
    let spec = DrillSpec {
        zone: args.zone.clone().unwrap_or_default(),
        nodes: args.nodes.clone(),
        loss_percent: args.loss,
        delay_millis: args.delay_ms,
        flap_seconds: args.flap,
        duration: args.duration.clone(),
        dry_run: args.dry_run,
        stop: false,
        abort_after_failing_seconds: args.abort_after,
        services: args.services.clone(),
    };
    let resource = ApiResource::erase::<Drill>(&());
    let mut drill = DynamicObject::new("", &resource).data(json!({ "spec": spec }));
    drill.metadata.name = None;
    drill.metadata.generate_name = Some("drill-".to_owned());
    let created = Api::all_with(client.clone(), &resource).create(&PostParams::default(), &drill).await;
    Ok(created.context("cannot create the drill; the masters need the component `zone-failover` for that")?.name_any())
}

/// Repeats a request until a master answers it. Each attempt has a new connection.
async fn ask<T>(args: &ApiArgs, request: impl AsyncFn(Api<Drill>) -> kube::Result<T>) -> Result<T> {
    let began = Instant::now();
    loop {
        let failure: anyhow::Error = match timeout(RESPONSE_TIMEOUT, request(Api::all(args.connect().await?))).await {
            Ok(Ok(response)) => return Ok(response),
            Ok(Err(kube::Error::Api(status))) if status.code < 500 => bail!("{}", status.message),
            Ok(Err(error)) => error.into(),
            Err(elapsed) => elapsed.into(),
        };
        if began.elapsed() >= START_TIMEOUT {
            return Err(failure.context("no master responds; nodes that cannot reach a master end a drill by themselves"));
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Waits until the drill is over.
async fn follow(args: &ApiArgs, name: &str) -> Result<Drill> {
    let began = Instant::now();
    let mut shown = DrillPhase::Pending;
    loop {
        let drill = ask(args, async |api| api.get(name).await).await?;
        match drill.status.phase {
            DrillPhase::Pending if began.elapsed() >= START_TIMEOUT => {
                bail!("the leader does not start {name}; delete it with kubectl")
            }
            phase if phase == shown => {}
            DrillPhase::Running => remark!("{name}: {} for {}; Ctrl-C stops that", drill.status.message, drill.spec.duration),
            DrillPhase::Ending => remark!("{name}: {}; watching the zone recover", drill.status.message),
            _ => return Ok(drill),
        }
        shown = drill.status.phase;
        sleep(POLL_INTERVAL).await;
    }
}

async fn stop(args: &ApiArgs, name: &str) -> Result<()> {
    let patch = Patch::Merge(json!({ "spec": { "stop": true } }));
    ask(args, async |api| api.patch(name, &PatchParams::default(), &patch).await).await.map(drop)
}

async fn stop_all(args: &ApiArgs) -> Result<()> {
    let mut drills = ask(args, async |api| api.list(&ListParams::default()).await).await?.items;
    drills.retain(|drill| matches!(drill.status.phase, DrillPhase::Pending | DrillPhase::Running));
    if drills.is_empty() {
        say!("no drill is running");
    }
    for drill in drills {
        stop(args, &drill.name_any()).await?;
        say!("{} stopped", drill.name_any());
    }
    Ok(())
}
