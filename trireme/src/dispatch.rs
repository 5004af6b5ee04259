//! Parses the command line, and runs the command that it names.

use std::ffi::OsString;

use anyhow::{Context, Result, bail};
use clap::{CommandFactory, Parser, error::ErrorKind};
use trireme_admin::{certs, members, network, pki, snapshot, store, zones};
use trireme_localcluster::control::Action;
use trireme_machine::{changes::switch, commands};
use trireme_network::encryption::user_space::encrypt;
use trireme_primitives::clock::{Clock, SystemClock};

use crate::{
    cli::{self, Cli, Command, ConfigCommand, ImageCommand},
    down, fail_points, federation, help_pages, image, log_writer,
    logging::{self, LogArgs},
    master, migrate, network_faults, node, process_control, process_limits, settings, shutdown, status, threads, up, version,
};

/// Runs a command, prints its error, and flushes all output. Returns the exit code.
pub fn run_command_line(arguments: Vec<OsString>) -> i32 {
    let result = run(arguments).and_then(|()| trireme_output::finish());
    log_writer::finish(result.as_ref().err().map(|error| format!("trireme: {error:#}")).as_deref());
    result.is_err().into()
}

fn run(arguments: Vec<OsString>) -> Result<()> {
    let command = parse(arguments)?;
    trireme_transport::tls::install_provider();
    if let Command::ServeGateway { dir } = &command {
        return node::gateway::serve(dir);
    }
    let mut runtime = if matches!(command, Command::Master(_)) { threads::of_master() } else { threads::of_command() };
    let runtime = runtime.build().context("cannot start the async runtime")?;
    let result = runtime.block_on(dispatch(command));
    // All tasks have been asked to stop. A task that has not must not keep the process alive.
    runtime.shutdown_background();
    result
}

/// Parses the command line, including the settings of a `--config` file.
fn parse(arguments: Vec<OsString>) -> Result<Command> {
    let path: Vec<String> = arguments.iter().skip(1).take(2).map(|word| word.to_string_lossy().into_owned()).collect();
    let depth = match path.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        ["node", "add" | "remove" | "help"] => return Ok(cli::parse(arguments)?),
        ["master" | "node" | "stop-pods", ..] => 1,
        ["config", "master" | "node"] => 2,
        ["--version" | "-V"] => return Ok(Cli::parse_from(["trireme", "version"]).command),
        // The names that k3s uses.
        ["server", ..] => Cli::command().error(ErrorKind::InvalidSubcommand, "use `trireme master` to run a server").exit(),
        ["agent", ..] => Cli::command().error(ErrorKind::InvalidSubcommand, "use `trireme node` to run an agent").exit(),
        _ => return Ok(cli::parse(arguments)?),
    };
    let mut commands = Cli::command();
    let mut command = &mut commands;
    for name in &path[..depth] {
        command = command.find_subcommand_mut(name).with_context(|| format!("there is no command `{name}`"))?;
    }
    let arguments = match settings::file::with_config_file(arguments, command, depth + 1) {
        Ok(arguments) => arguments,
        Err(error) => error.downcast::<clap::Error>()?.exit(),
    };
    Ok(cli::parse(arguments)?)
}

async fn dispatch(command: Command) -> Result<()> {
    let now = SystemClock.now();
    match command {
        Command::Init(args) => commands::init::run(args, &cli::setting_names(), shutdown::on_signals()?).await,
        Command::Join(args) => commands::join::run(args, &cli::setting_names(), shutdown::on_signals()?).await,
        Command::Token(args) => commands::token::run(&args).await,
        Command::Kubeconfig(args) => commands::kubeconfig::run(&args),
        Command::Upgrade(args) => commands::upgrade::run(&args, shutdown::on_signals()?).await,
        Command::Configure(args) => commands::configure::run(&args, &cli::setting_names(), shutdown::on_signals()?).await,
        Command::Recover(args) => commands::recover::run(args).await,
        Command::Migrate(args) => migrate::run(args, now).await,
        Command::RotateAuthority(args) => commands::rotate_authority::run(&args).await,
        Command::Reset(args) => commands::reset::run(&args).await,
        Command::Doctor(args) => commands::doctor::run(&args).await,
        Command::Logs(args) => commands::logs::run(&args).await,
        Command::SupportBundle(args) => commands::support_bundle::run(args).await,
        Command::ChangeNodes(command) => commands::node::run(command).await,
        Command::ChangeMachine { id } => switch::run(&id).await,
        Command::Connect(args) => commands::connect::run(&args).await,
        Command::Completion { shell } => {
            help_pages::print_completions(shell);
            Ok(())
        }
        Command::Manual { dir } => help_pages::write_manual(&dir),
        Command::Up { args, security } => up::run(args, &security, now).await,
        Command::Down(args) => down::run(args).await,
        Command::Status(args) => status::run(args).await,
        Command::Console(args) => trireme_console::command::run(args, shutdown::on_signals()?).await,
        Command::Stop(args) => process_control::run(args, Action::Stop).await,
        Command::Start(args) => process_control::run(args, Action::Start).await,
        Command::Kill(args) => process_control::run(args, Action::Kill).await,
        Command::Pause(args) => process_control::run(args, Action::Pause).await,
        Command::Resume(args) => process_control::run(args, Action::Resume).await,
        Command::Cut(args) => network_faults::cut(args).await,
        Command::Heal(args) => network_faults::heal(args).await,
        Command::Zones(args) => zones::run(args).await,
        Command::Network(args) => network::run(args).await,
        Command::Drill(args) => zones::drill::run(args).await,
        Command::Provider(args) => trireme_cloud::command::run(args).await,
        Command::Federation(args) => federation::run(args).await,
        Command::Member(args) => members::run(args).await,
        Command::Leader(args) => members::run_leader(args).await,
        Command::Image(args) => match args.command {
            ImageCommand::Load(args) => image::load(args).await,
            ImageCommand::List(args) => image::list(&args).await,
            ImageCommand::Remove(args) => image::remove(&args).await,
        },
        Command::Snapshot(args) => snapshot::run(args).await,
        Command::Store(args) => store::run(args).await,
        Command::Master(args) => {
            logging::start(&args.log)?;
            process_limits::raise_open_files();
            fail_points::arm_from_environment()?;
            master::run(args.settings, master::Resources::of_this_machine()?, shutdown::on_signals()?).await
        }
        Command::Node(args) => {
            logging::start(&args.log)?;
            process_limits::prepare_agent();
            node::run(args.settings, shutdown::on_signals()?).await
        }
        Command::StopPods(args) => node::stop_pods(&args.settings).await,
        Command::EncryptInterface { name } => Ok(encrypt(&name).await?),
        Command::ServeGateway { .. } => bail!("the gateway's proxy must start before the async runtime"),
        Command::Config(args) => {
            let text = match args.command {
                ConfigCommand::Master(args) => settings::file::to_yaml(&args.settings, &args.log)?,
                ConfigCommand::Node(args) => settings::file::to_yaml(&args.settings, &args.log)?,
            };
            trireme_output::print(format_args!("{text}"));
            Ok(())
        }
        Command::Pki(args) => pki::run(&args, now),
        Command::Certs(args) => certs::run(&args, now),
        Command::Bench(args) => {
            if args.is_fleet() {
                logging::start(&LogArgs { log_level: "warn".to_owned(), ..LogArgs::to_stderr() })?;
            }
            trireme_bench::run(args).await
        }
        Command::Version(args) => version::run(args.output),
        Command::Supervise(dir) => {
            logging::start(&LogArgs::to_stderr())?;
            process_limits::raise_open_files();
            up::supervise(dir, shutdown::on_signals()?).await
        }
    }
}
