//! Sends requests with wrk.

use std::{path::Path, process::Command};

use anyhow::{Context, Result, ensure};

/// Takes the number of routes as its argument. Its last line has the figures.
const SCRIPT: &str = r#"
local requests, index = {}, 0
function init(args)
  for route = 1, tonumber(args[1]) do requests[route] = wrk.format("GET", "/", { Host = "route-" .. (route - 1) .. ".test" }) end
end
function request()
  index = index % #requests + 1
  return requests[index]
end
function done(summary, latency)
  local errors = summary.errors
  print(summary.requests / summary.duration * 1e6, latency:percentile(99), errors.connect + errors.read + errors.write + errors.status)
end
"#;

#[derive(Clone, Copy, Debug, Default)]
pub struct Measured {
    pub per_second: f64,
    pub p99_micros: f64,
}

pub fn measure(dir: &Path, url: &str, routes: u32, connections: u32, seconds: u64) -> Result<Measured> {
    let script = dir.join("requests.lua");
    std::fs::write(&script, SCRIPT)?;
    let mut command = Command::new("wrk");
    command.args(["-t1", &format!("-c{connections}"), &format!("-d{seconds}"), "-s"]).arg(script).args([
        url,
        "--",
        &routes.to_string(),
    ]);
    let output = command.output().context("cannot run wrk; install the package wrk")?;
    let text = String::from_utf8_lossy(&[output.stderr, output.stdout].concat()).into_owned();
    let figures: Vec<f64> =
        text.lines().last().unwrap_or_default().split_whitespace().filter_map(|word| word.parse().ok()).collect();
    let [per_second, p99_micros, failures] = figures.try_into().ok().with_context(|| format!("wrk has failed: {text}"))?;
    ensure!(failures == 0.0, "requests to {url} have failed: {text}");
    Ok(Measured { per_second, p99_micros })
}
