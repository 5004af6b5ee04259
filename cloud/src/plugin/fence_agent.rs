//! Makes an agent of ClusterLabs' `fence-agents` a plug-in that offers `power-off` and `power-on`. An agent reads lines
//! `name=value`, and responds with its exit code (`fence_action` in their `fencing.py`).

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    process::Output,
};

use anyhow::{Context, Result, bail, ensure};

use super::{
    messages::{Answer, OFF, ON, Operation, Request},
    process,
};
use crate::objects::Settings;

/// Where distributions install the agents.
const SYSTEM_DIR: &str = "/usr/sbin";
/// The exit codes of the action `status`.
const IS_ON: i32 = 0;
const IS_OFF: i32 = 2;

pub fn find(name: &str, dir: &Path) -> PathBuf {
    Some(dir.join(name)).filter(|own| own.exists()).unwrap_or_else(|| Path::new(SYSTEM_DIR).join(name))
}

pub async fn call(program: &Path, nodes: &BTreeMap<String, Settings>, operation: Operation, request: &Request) -> Result<Answer> {
    let run = async |node: &str, action: &str| {
        let own = nodes.get(node).with_context(|| format!("fenceAgent.nodes has no entry for {node}"))?;
        process::run(program, &[], options(request, own, action)?.as_bytes()).await
    };
    match operation {
        Operation::Describe => {
            // Wrong credentials must show before a node is lost.
            let node = nodes.keys().next().context("fenceAgent.nodes is empty")?;
            power(&run(node, "status").await?).with_context(|| format!("the status of {node}"))?;
            Ok(Answer {
                operations: [Operation::PowerOff, Operation::PowerOn].map(|it| it.name().to_owned()).into(),
                ..Answer::default()
            })
        }
        Operation::PowerOff | Operation::PowerOn => {
            let node = &request.machine.as_ref().context("no machine is named")?.name;
            let switched = run(node, if operation == Operation::PowerOn { ON } else { OFF }).await?;
            if !switched.status.success() {
                return Err(process::failure(&switched));
            }
            Ok(Answer { power: power(&run(node, "status").await?)?.to_owned(), ..Answer::default() })
        }
        _ => bail!("a fence agent only switches the power of machines"),
    }
}

fn power(status: &Output) -> Result<&'static str> {
    match status.status.code() {
        Some(IS_ON) => Ok(ON),
        Some(IS_OFF) => Ok(OFF),
        _ => Err(process::failure(status)),
    }
}

/// A later line replaces an earlier one with the same name.
fn options(request: &Request, own: &Settings, action: &str) -> Result<String> {
    let mut lines = String::new();
    for (name, value) in request.settings.iter().chain(&request.secrets).chain(own) {
        // A Secret that was made from a file ends with a line break.
        let line = format!("{name}={}", value.trim_end_matches(['\r', '\n']));
        ensure!(!line.contains(['\r', '\n']), "the option {name:?} must be one line");
        ensure!(name != "action", "the option action cannot be set");
        lines += &(line + "\n");
    }
    Ok(format!("{lines}action={action}\n"))
}
