//! `trireme`: a highly available, multi-zone, Kubernetes-compatible cluster in one binary.
//!
//! This crate owns the command line, the settings, and the wiring of the other crates into a running process. It has no rules of
//! its own about objects, pods or the store. Start at [`cli`], then read [`master`] and [`node`], which put the two kinds of
//! processes together.

// Only the check of the processor before `main`, a setting of the allocator, and the end of the process need unsafe code.
#![deny(unsafe_code)]
// These panic if the output cannot be written. `say!` and `remark!` do not.
#![deny(clippy::print_stdout, clippy::print_stderr)]

mod allocators;
mod cli;
mod down;
mod fail_points;
mod federation;
mod help_pages;
mod image;
mod log_writer;
mod logging;
mod master;
mod network_faults;
mod node;
mod parts;
mod process_control;
mod process_limits;
mod process_metrics;
mod processor;
mod progress;
mod random_seed;
#[cfg(test)]
mod reference;
mod settings;
mod shutdown;
mod spans;
mod status;
mod threads;
mod up;
mod version;

use std::{ffi::OsString, process::ExitCode};

use anyhow::{Context, Result, bail};
use clap::{CommandFactory, Parser, error::ErrorKind};
use trireme_admin::{certs, members, network, pki, snapshot, store, zones};
use trireme_containers::embedded::{SHIM, shim_main};
use trireme_localcluster::control::Action;
use trireme_machine::{commands, control::switch};
use trireme_network::encryption::user_space::encrypt;
use trireme_primitives::clock::{Clock, SystemClock};

use self::{
    cli::{Cli, Command, ConfigCommand, ImageCommand},
    logging::LogArgs,
};

fn main() -> ExitCode {
    let arguments: Vec<OsString> = std::env::args_os().collect();
    // A shim must stay single-threaded, so nothing else may start before it.
    if arguments.get(1).is_some_and(|first| first == SHIM) {
        return shim_main(&arguments[2..]);
    }
    allocators::return_large_blocks();
    let result = run(arguments).and_then(|()| trireme_output::finish());
    log_writer::finish(result.as_ref().err().map(|error| format!("trireme: {error:#}")).as_deref());
    exit_without_handlers(result.is_err().into())
}

/// The C library's `exit` would destroy RocksDB's static variables while other threads still use or close a database. RocksDB then
/// aborts the process with "pthread lock: Invalid argument", which hides the real exit code and the last line of the log.
#[allow(unsafe_code)]
fn exit_without_handlers(code: i32) -> ! {
    // SAFETY: `_exit` has no preconditions. All output has been flushed.
    unsafe { nix::libc::_exit(code) }
}

fn run(arguments: Vec<OsString>) -> Result<()> {
    let command = parse(arguments)?;
    trireme_transport::tls::install_provider();
    if let Command::ServeGateway { folder } = &command {
        return node::gateway::serve(folder);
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
        Command::Upgrade(args) => commands::upgrade::run(&args).await,
        Command::Recover(args) => commands::recover::run(args).await,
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
        Command::Manual { folder } => help_pages::write_manual(&folder),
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
            master::run(args.settings, shutdown::on_signals()?).await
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
        Command::Supervise(folder) => {
            logging::start(&LogArgs::to_stderr())?;
            process_limits::raise_open_files();
            up::supervise(folder, shutdown::on_signals()?).await
        }
    }
}
