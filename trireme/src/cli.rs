//! The command line: the arguments of each sub-command. The module of the same name runs it.

use std::{ffi::OsString, path::PathBuf};

use clap::{Arg, Args, CommandFactory, FromArgMatches, Parser, Subcommand};
use clap_complete::Shell;
use trireme_admin::{
    api_args::ApiArgs,
    certs::CertsArgs,
    members::{LeaderArgs, MemberArgs},
    network::NetworkArgs,
    pki::PkiArgs,
    snapshot::SnapshotArgs,
    store::StoreArgs,
    zones::{ZonesArgs, drill::DrillArgs},
};
use trireme_bench::BenchArgs;
use trireme_cloud::command::ProviderArgs;
use trireme_console::command::ConsoleArgs;
use trireme_localcluster::{api_switches::ApiSwitches, args::DataDirArgs, control::Direction, start::UpArgs};
use trireme_machine::{
    SettingNames,
    commands::{
        configure::ConfigureArgs, connect::ConnectArgs, doctor::DoctorArgs, export::ExportArgs, import::ImportArgs,
        init::InitArgs, join::JoinArgs, kubeconfig::KubeconfigArgs, logs::LogsArgs, node::NodeCommand, recover::RecoverArgs,
        reset::ResetArgs, rotate_authority::RotateAuthorityArgs, support_bundle::SupportBundleArgs, token::TokenArgs,
        upgrade::UpgradeArgs,
    },
};
use trireme_migrate::{check::CheckArgs, copy::CopyArgs, old_cluster::OldClusterArgs};
use trireme_output::{OutputFormat, remark};

use crate::{
    federation::FederationArgs,
    logging::LogArgs,
    settings::{
        MasterSettings, NodeSettings,
        security::SecuritySettings,
        unused::{self, Review},
    },
};

/// A highly available, multi-zone, Kubernetes-compatible cluster in one binary.
#[derive(Debug, Parser)]
#[command(name = "trireme", disable_version_flag = true, args_override_self = true)]
pub struct Cli {
    #[command(subcommand)]
    pub command: Command,
}

/// The whole command line. `trireme node` has either settings or a sub-command, which clap's macros cannot express.
pub fn definition() -> clap::Command {
    Cli::command().mut_subcommands(|command| if command.get_name() == "node" { with_node_subcommands(command) } else { command })
}

/// Prints the help or the mistake and exits, if that is what the arguments call for.
pub fn parse(arguments: Vec<OsString>) -> Result<Command, clap::Error> {
    let definition = definition();
    let Review { merged, warnings } = unused::review(&definition, &arguments);
    for warning in warnings {
        remark!("trireme: {warning}");
    }
    let matches = definition.get_matches_from(arguments.into_iter().chain(merged));
    match matches.subcommand() {
        Some(("node", node)) if node.subcommand().is_some() => NodeCommand::from_arg_matches(node).map(Command::ChangeNodes),
        _ => Cli::from_arg_matches(&matches).map(|cli| cli.command),
    }
}

/// The names of the settings, for `--set`.
pub fn setting_names() -> SettingNames {
    let commands = Cli::command();
    let flags_of = |name: &str| commands.find_subcommand(name).into_iter().flat_map(clap::Command::get_arguments);
    let lists = flags_of("master").chain(flags_of("node")).filter(|flag| flag.get_value_delimiter().is_some());
    SettingNames {
        master: flags_of("master").filter_map(long_name).collect(),
        node: flags_of("node").filter_map(long_name).collect(),
        lists: lists.filter_map(long_name).chain(unused::MAPS.map(str::to_owned)).collect(),
    }
}

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Create a cluster, with this machine as its first master and node.
    Init(InitArgs),
    /// Join this machine to a cluster.
    Join(JoinArgs),
    /// Print the command that joins another machine, or list and revoke join tokens.
    Token(TokenArgs),
    /// Print the administrator's kubeconfig, or merge it into your own.
    Kubeconfig(KubeconfigArgs),
    /// Change settings, the API's names or the virtual IP, or this machine's address, zone, role or data directories.
    Configure(Box<ConfigureArgs>),
    /// Upgrade all machines to a new binary, one zone at a time.
    Upgrade(UpgradeArgs),
    /// Restore a snapshot, or recover a cluster that has lost its quorum from this master's data.
    Recover(RecoverArgs),
    /// Move a running Kubernetes cluster to Trireme, and back.
    Migrate(MigrateArgs),
    /// Rotate the cluster's certificate authority (CA), in two steps.
    RotateAuthority(RotateAuthorityArgs),
    /// Remove this machine from its cluster, and delete its data except for volumes.
    Reset(ResetArgs),
    /// Check this machine: kernel, cgroups, firewall, clock, disk, ports, and the network of machines, pods and Services.
    Doctor(DoctorArgs),
    /// Print the logs of masters and nodes.
    Logs(LogsArgs),
    /// Collect logs, settings and status in one archive, without secrets.
    SupportBundle(SupportBundleArgs),
    /// Start or resume a local cluster, which runs entirely on this machine.
    Up {
        #[command(flatten)]
        args: UpArgs,
        #[command(flatten, next_help_heading = "Security (saved in security.yaml in the cluster's directory)")]
        security: Box<SecuritySettings>,
    },
    /// Stop the local cluster.
    Down(DownArgs),
    /// Show the masters, nodes and zones of the local cluster, or of the cluster that this machine belongs to.
    Status(StatusArgs),
    /// Open the web console in a browser, already logged in.
    Console(ConsoleArgs),
    /// Gracefully stop a process of the local cluster, or every process in a zone (SIGTERM).
    Stop(ProcessArgs),
    /// Start a process of the local cluster, or every stopped process of a zone.
    Start(ProcessArgs),
    /// Kill a process of the local cluster (SIGKILL), or a whole zone with its containers, like a power failure.
    Kill(ProcessArgs),
    /// Freeze a process of the local cluster, or every process of a zone (SIGSTOP).
    Pause(ProcessArgs),
    /// Resume a frozen process, or every frozen process of a zone (SIGCONT).
    Resume(ProcessArgs),
    /// Partition the network between a zone or a machine of the local cluster and all others.
    Cut(CutArgs),
    /// Repair the network after `cut`.
    Heal(HealArgs),
    /// Check what the loss of a zone would do, or move traffic out of a zone.
    Zones(ZonesArgs),
    /// Check what network policies allow.
    Network(NetworkArgs),
    /// Simulate the failure of a zone in a running cluster, and report what clients see.
    Drill(DrillArgs),
    /// Check a provider plugin, which manages the machines of a cloud or a rack.
    Provider(ProviderArgs),
    /// Add member clusters to this cluster's federation, or remove them.
    Federation(FederationArgs),
    /// List, add, remove and replace masters.
    Member(MemberArgs),
    /// Transfer the leadership to another master.
    Leader(LeaderArgs),
    /// Load, list or remove the container images of the nodes.
    Image(ImageArgs),
    /// Back up the store to a snapshot file, verify a snapshot, or restore a cluster from one.
    Snapshot(SnapshotArgs),
    /// Compare the masters' data, verify a master's disk, or compact the history.
    Store(StoreArgs),
    /// Run one master: a control plane process that is a member of the Raft group and serves the Kubernetes API.
    #[command(args_override_self = true)]
    Master(MasterArgs),
    /// Run the node agent, Trireme's kubelet, on this machine. Its subcommands add and remove nodes.
    #[command(args_override_self = true)]
    Node(NodeArgs),
    /// See [`definition`].
    #[command(skip)]
    ChangeNodes(NodeCommand),
    /// Stop the containers that an agent left running. `down` and `reset` run this.
    #[command(hide = true)]
    StopPods(NodeArgs),
    /// Make the change on the standard input, such as an upgrade. This machine's master or node starts this.
    #[command(hide = true)]
    ChangeMachine { id: String },
    /// The credential plugin of `trireme kubeconfig`.
    #[command(hide = true)]
    Connect(ConnectArgs),
    /// Encrypt the packets of an interface until it is deleted. A node with `--encrypt-pods` starts this where the kernel has no
    /// WireGuard.
    #[command(hide = true)]
    EncryptInterface { name: String },
    /// Proxy the traffic of Ingresses and Gateways. A node starts this command, and sends it the routes.
    #[command(hide = true)]
    ServeGateway { dir: PathBuf },
    /// Print the settings that a master or a node would use, as YAML.
    Config(ConfigArgs),
    /// Create the keys and certificates of a cluster on real machines.
    Pki(PkiArgs),
    /// Show or renew certificates.
    Certs(CertsArgs),
    /// Run a benchmark, against a running cluster or against a temporary local cluster.
    Bench(BenchArgs),
    /// Print the version.
    Version(VersionArgs),
    /// Print the completions for a shell, as in `source <(trireme completion bash)`.
    Completion {
        #[arg(value_enum)]
        shell: Shell,
    },
    /// Write a manual page for each command.
    Manual {
        /// Where to write them, such as `/usr/local/share/man/man1`.
        #[arg(value_name = "DIR")]
        dir: PathBuf,
    },
    /// Supervise the processes of a local cluster. `up --detach` starts this.
    #[command(hide = true)]
    Supervise(DataDirArgs),
}

#[derive(Debug, Args)]
pub struct MigrateArgs {
    #[command(subcommand)]
    pub command: MigrateCommand,
}

#[derive(Debug, Subcommand)]
pub enum MigrateCommand {
    /// List what would be refused, ignored or different on Trireme, for a cluster or for manifests. This changes nothing.
    Check(CheckArgs),
    /// Replace the Kubernetes API server on this machine by the first master of a new cluster, with all objects and keys.
    Import(Box<ImportArgs>),
    /// Copy all objects of any Kubernetes cluster into a snapshot file. This changes nothing in that cluster.
    Snapshot(MigrateSnapshotArgs),
    /// Stop the last master, and write its objects as the data of an etcd, for kube-apiserver.
    Export(ExportArgs),
}

#[derive(Debug, Args)]
pub struct MigrateSnapshotArgs {
    /// The new file. It contains the cluster's Secrets, unencrypted.
    pub file: PathBuf,
    #[command(flatten)]
    pub cluster: OldClusterArgs,
    #[command(flatten)]
    pub api_switches: ApiSwitches,
    #[command(flatten)]
    pub copy: CopyArgs,
}

#[derive(Debug, Args)]
pub struct DownArgs {
    #[command(flatten)]
    pub dir: DataDirArgs,
    /// Also delete the cluster's directory with all its data. On a terminal, this asks for confirmation.
    #[arg(long)]
    pub purge: bool,
    /// Do not ask for confirmation.
    #[arg(short, long, requires = "purge")]
    pub yes: bool,
}

#[derive(Debug, Args)]
pub struct StatusArgs {
    #[command(flatten)]
    pub dir: DataDirArgs,
    #[arg(short, long, value_enum, default_value_t = OutputFormat::Table)]
    pub output: OutputFormat,
    /// Print shell commands that set up etcdctl for this cluster's store: `eval "$(trireme status --etcdctl-env)"`.
    #[arg(long, conflicts_with = "output")]
    pub etcdctl_env: bool,
}

#[derive(Debug, Args)]
pub struct ProcessArgs {
    /// Masters (`master-1`), nodes (`node-1`) or zones (`zone-a`).
    #[arg(required = true, value_name = "NAME")]
    pub names: Vec<String>,
    #[command(flatten)]
    pub dir: DataDirArgs,
}

#[derive(Debug, Args)]
pub struct CutArgs {
    /// A zone (`zone-a`), a node (`node-1`) or a master (`master-1`).
    pub name: String,
    /// Drop packets in only one direction.
    #[arg(long, value_enum, value_name = "DIRECTION")]
    pub one_way: Option<Direction>,
    /// Drop only this share of the packets.
    #[arg(long, value_name = "PERCENT", value_parser = clap::value_parser!(u8).range(1..=100))]
    pub loss: Option<u8>,
    /// Drop no packets, but add this delay to each round trip.
    #[arg(long, value_name = "MILLISECONDS", conflicts_with_all = ["one_way", "loss"],
          value_parser = clap::value_parser!(u64).range(1..=60_000))]
    pub delay_ms: Option<u64>,
    #[command(flatten)]
    pub dir: DataDirArgs,
}

#[derive(Debug, Args)]
pub struct HealArgs {
    /// The zone or machine to reconnect [default: all of them].
    pub name: Option<String>,
    #[command(flatten)]
    pub dir: DataDirArgs,
}

#[derive(Debug, Args)]
pub struct ImageArgs {
    #[command(subcommand)]
    pub command: ImageCommand,
}

#[derive(Debug, Subcommand)]
pub enum ImageCommand {
    /// Load an image onto every node, from a Docker or OCI archive or an OCI layout directory.
    Load(ImageLoadArgs),
    /// List the images that the nodes have.
    List(ImageListArgs),
    /// Remove images from the nodes. Containers that use them keep running.
    Remove(ImageRemoveArgs),
}

#[derive(Debug, Args)]
pub struct ImageListArgs {
    #[command(flatten)]
    pub cluster: ApiArgs,
    #[arg(short, long, value_enum, default_value_t = OutputFormat::Table)]
    pub output: OutputFormat,
}

#[derive(Debug, Args)]
pub struct ImageRemoveArgs {
    /// The names or ids of the images.
    #[arg(required = true, value_name = "REF")]
    pub names: Vec<String>,
    #[command(flatten)]
    pub cluster: ApiArgs,
}

#[derive(Debug, Args)]
pub struct ImageLoadArgs {
    /// The archive or directory.
    pub file: PathBuf,
    /// The name by which pods refer to the image [default: load all images in the archive under their own names].
    #[arg(long, value_name = "REF")]
    pub name: Option<String>,
    #[command(flatten)]
    pub cluster: ApiArgs,
}

#[derive(Debug, Args)]
pub struct MasterArgs {
    /// Read settings from a YAML file whose keys are the names of the flags. Flags and environment variables override it.
    #[arg(long, env = "TRIREME_CONFIG", value_name = "FILE")]
    pub config: Option<PathBuf>,
    #[command(flatten)]
    pub settings: MasterSettings,
    #[command(flatten)]
    pub log: LogArgs,
}

#[derive(Debug, Args)]
pub struct NodeArgs {
    /// Read settings from a YAML file whose keys are the names of the flags. Flags and environment variables override it.
    #[arg(long, env = "TRIREME_CONFIG", value_name = "FILE")]
    pub config: Option<PathBuf>,
    #[command(flatten)]
    pub settings: NodeSettings,
    #[command(flatten)]
    pub log: LogArgs,
}

#[derive(Debug, Args)]
pub struct ConfigArgs {
    #[command(subcommand)]
    pub command: ConfigCommand,
}

#[derive(Debug, Subcommand)]
pub enum ConfigCommand {
    /// Print the settings that `trireme master` would use with these flags.
    #[command(args_override_self = true)]
    Master(Box<MasterArgs>),
    /// Print the settings that `trireme node` would use with these flags.
    #[command(args_override_self = true)]
    Node(Box<NodeArgs>),
}

#[derive(Debug, Args)]
pub struct VersionArgs {
    #[arg(short, long, value_enum, default_value_t = OutputFormat::Table)]
    pub output: OutputFormat,
}

fn with_node_subcommands(node: clap::Command) -> clap::Command {
    let node = NodeCommand::augment_subcommands(node).subcommand_required(false).arg_required_else_help(false);
    node.subcommand_negates_reqs(true).args_conflicts_with_subcommands(true)
}

fn long_name(flag: &Arg) -> Option<String> {
    flag.get_long().map(str::to_owned)
}

#[cfg(test)]
mod tests {
    use trireme_containers::choice::RuntimeChoice;
    use trireme_localcluster::{
        command_line::process_arguments,
        layout::Layout,
        spec::{ClusterOptions, ClusterSpec, NetworkMode},
    };
    use trireme_primitives::member::MemberId;

    use super::*;

    #[test]
    fn the_supervisor_starts_processes_with_valid_flags() {
        let options = ClusterOptions {
            node_capacity: None,
            masters: 1,
            nodes: 1,
            zones: vec!["zone-a".into()],
            runtime: RuntimeChoice::Hollow,
            port_base: 6443,
            network: NetworkMode::Shared,
            node_grace_seconds: Some(8),
            certificate_lifetime: None,
            disabled: Vec::new(),
            api_switches: Default::default(),
            encrypt_pods: true,
        };
        let mut spec = ClusterSpec::new(&options, "0123456789".into(), 0);
        spec.masters[0].member_id = Some(MemberId(0x1a));
        let layout = Layout::find(Some(std::path::Path::new("/folder"))).unwrap();
        for name in ["master-1", "node-1"] {
            let arguments = process_arguments(&layout, &spec, name).unwrap();
            let line = std::iter::once("trireme".into()).chain(arguments.iter().cloned());
            Cli::try_parse_from(line).unwrap_or_else(|error| panic!("{arguments:?}: {error}"));
        }
    }

    #[test]
    fn durations_that_would_overflow_a_clock_are_refused() {
        let master = "master --name m --zone z --data-dir d --pki-dir p --cluster-id c --initial-members m=a:1 \
                      --advertise-api 127.0.0.1:1";
        let node = "node --name n --zone z --data-dir d --pki-dir p --masters m:1 --address 127.0.0.1";
        let bench = "bench store --endpoints https://m:1 --cacert c --cert c --key k";
        for (command, flag) in [
            ("member add", "--timeout-seconds"),
            ("member replace m", "--timeout-seconds"),
            ("up", "--node-grace-seconds"),
            ("up", "--certificate-seconds"),
            ("snapshot restore f --data-dir d", "--node-grace-seconds"),
            (master, "--node-grace-seconds"),
            (master, "--history-seconds"),
            (node, "--heartbeat-seconds"),
            (bench, "--seconds"),
        ] {
            let parse = |seconds: u64| {
                let line = format!("trireme {command} {flag} {seconds}");
                Cli::try_parse_from(line.split(' ')).map(drop).map_err(|error| error.to_string())
            };
            assert_eq!(parse(60), Ok(()), "{command} {flag}");
            let refused = parse(u64::MAX).expect_err(flag);
            assert!(refused.contains("is not in") && refused.contains(flag), "{refused}");
        }
    }
}
