//! `trireme doctor`: checks whether this machine can do its work.

use anyhow::{Result, ensure};
use clap::Args;
use comfy_table::{Table, presets};
use trireme_output::{OutputFormat, say};
use trireme_primitives::plural::counted;

use crate::{
    checks::{
        Level, {self},
    },
    description::{Description, Role},
    settings::Chosen,
};

#[derive(Debug, Args)]
pub struct DoctorArgs {
    #[arg(short, long, value_enum, default_value_t = OutputFormat::Table)]
    pub output: OutputFormat,
}

pub async fn run(args: &DoctorArgs) -> Result<()> {
    let findings = match Description::load()? {
        Some(description) => checks::of_installed(&description).await,
        None => checks::of_new(Role::Both, &Chosen::default()).await,
    };
    match args.output {
        OutputFormat::Json => say!("{}", serde_json::to_string_pretty(&findings)?),
        OutputFormat::Table => {
            let mut table = Table::new();
            table.load_style(presets::NOTHING).set_header(["CHECK", "RESULT", ""]);
            for finding in &findings {
                table.add_row([&finding.check, &format!("{:?}", finding.level).to_lowercase(), &finding.message]);
            }
            say!("{}", table.trim_fmt());
        }
    }
    let failures = findings.iter().filter(|finding| finding.level == Level::Failure).count();
    ensure!(failures == 0, "{} failed", counted(failures, "check"));
    Ok(())
}
