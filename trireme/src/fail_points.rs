//! Crashes and planted bugs for tests. Release builds have none of them.
//!
//! - `TRIREME_FAIL_POINT=log/append/after`: the master kills itself when it reaches this fail point for the first time; with
//!   `log/append/after:3`, for the third time.
//! - `TRIREME_FAIL_POINT=-`: the master reads such fail points from standard input, one on each line.
//! - `TRIREME_PLANTED_BUG=read/unconfirmed`: the master has this known bug.
//! - `TRIREME_POWER_CUTS=log,state`: a kill loses all data of these engines that was not synced.

use std::{env, io::BufRead, thread};

use anyhow::{Context, Result, bail};
use nix::{
    sys::signal::{Signal, kill},
    unistd::Pid,
};
use trireme_output::remark;
use trireme_storage::{fail_point, format::Purpose, planted_bug};

const FAIL_POINT: &str = "TRIREME_FAIL_POINT";
const PLANTED_BUG: &str = "TRIREME_PLANTED_BUG";
const POWER_CUTS: &str = "TRIREME_POWER_CUTS";
/// Instead of a fail point: read fail points from standard input.
const STANDARD_INPUT: &str = "-";

/// Prepares the crashes and bugs that the environment names.
///
/// # Errors
/// If this build does not have them.
pub fn arm_from_environment() -> Result<()> {
    if let Ok(bug) = env::var(PLANTED_BUG) {
        planted_bug::plant(&bug).with_context(|| format!("{PLANTED_BUG}={bug}"))?;
    }
    for engine in env::var(POWER_CUTS).iter().flat_map(|engines| engines.split(',')) {
        let purpose = match engine {
            "log" => Purpose::Log,
            "state" => Purpose::State,
            _ => bail!("{POWER_CUTS} names `{engine}`, which is neither `log` nor `state`"),
        };
        fail_point::make_kills_power_cuts(purpose).context(POWER_CUTS)?;
    }
    let Ok(wanted) = env::var(FAIL_POINT) else { return Ok(()) };
    let context = || format!("{FAIL_POINT}={wanted}");
    if !fail_point::ENABLED {
        return Err(fail_point::ArmError::Absent).with_context(context);
    }
    if wanted != STANDARD_INPUT {
        return arm(&wanted).with_context(context);
    }
    let arm_from_input = || {
        for line in std::io::stdin().lock().lines().map_while(Result::ok) {
            if let Err(error) = arm(line.trim()) {
                remark!("fail point refused: {error:#}");
            }
        }
    };
    thread::Builder::new().name("fail-points".to_owned()).spawn(arm_from_input).map(|_| ()).with_context(context)
}

fn arm(wanted: &str) -> Result<()> {
    let (point, nth) = parse(wanted)?;
    let name = point.to_owned();
    fail_point::arm(point, None, nth, move || kill_self(&name))?;
    remark!("fail point armed: {point}");
    Ok(())
}

/// Parses `NAME` or `NAME:N`, which stands for the Nth time that the fail point is reached.
fn parse(wanted: &str) -> Result<(&str, u64)> {
    let Some((point, nth)) = wanted.split_once(':') else { return Ok((wanted, 1)) };
    let nth = nth.parse().ok().filter(|nth| *nth > 0).with_context(|| format!("`{nth}` is not a number of at least 1"))?;
    Ok((point, nth))
}

/// Ends this process like `kill -9`: no destructor runs, and nothing is flushed.
fn kill_self(point: &str) {
    remark!("fail point reached: {point}");
    if let Err(error) = kill(Pid::this(), Signal::SIGKILL) {
        remark!("this process cannot kill itself: {error}");
        std::process::abort();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fail_point_may_have_a_count() {
        assert_eq!(parse("log/append/after").unwrap(), ("log/append/after", 1));
        assert_eq!(parse("log/append/after:3").unwrap(), ("log/append/after", 3));
        for wrong in ["log/append/after:", "log/append/after:0", "log/append/after:x"] {
            let error = parse(wrong).unwrap_err().to_string();
            assert!(error.contains("is not a number of at least 1"), "{wrong}: {error}");
        }
        let error = arm("no/such/point").unwrap_err().to_string();
        assert!(error.contains("no/such/point"), "{error}");
    }
}
