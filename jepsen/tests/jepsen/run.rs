//! Tests `trireme-jepsen` as a user runs it.

use std::{
    path::{Path, PathBuf},
    process::{Command, Output, Stdio},
    time::Duration,
};

use nix::{
    sys::signal::{Signal, kill},
    unistd::Pid,
};

/// How long a short run may take to start or to end.
const START_TIMEOUT: Duration = Duration::from_secs(90);

fn jepsen(output: &Path, arguments: &str) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_trireme-jepsen"));
    command.arg("run").arg("--output").arg(output).args(arguments.split_whitespace());
    command
}

/// Runs to the end. If the test fails, the directory stays, because it has the report.
fn run(name: &str, arguments: &str) -> (PathBuf, Output) {
    let dir = std::env::temp_dir().join(format!("jepsen-test-{}-{name}", std::process::id()));
    let output = jepsen(&dir, arguments).output().expect("the binary runs");
    (dir, output)
}

fn output_text(output: &Output) -> String {
    format!("{}{}", String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr))
}

/// Namespaces, mounts and directories of a run, which must be gone when it has ended.
fn traces(pid: u32) -> Vec<String> {
    let namespaces = Command::new("ip").args(["netns", "list"]).output().expect("iproute2 is installed");
    let mounts = std::fs::read_to_string("/proc/mounts").expect("Linux has mounts");
    let dirs = std::fs::read_dir(std::env::temp_dir()).expect("it is readable").flatten();
    let lines = String::from_utf8_lossy(&namespaces.stdout).into_owned() + &mounts;
    let lines = lines.lines().map(str::to_owned).chain(dirs.map(|entry| entry.path().display().to_string()));
    lines.filter(|line| line.contains(&format!("jepsen-{pid}-"))).collect()
}

#[test]
#[ignore = "needs root for its own network namespaces and file systems"]
fn every_promise_is_kept_while_everything_breaks() {
    let (dir, output) = run("smoke", "--profile smoke --seed 1");
    assert!(output.status.success(), "see {}:\n{}", dir.display(), output_text(&output));
    let checked = Command::new(env!("CARGO_BIN_EXE_trireme-jepsen")).arg("check").arg(dir.join("history.jsonl")).output();
    let checked = checked.expect("the binary runs");
    assert!(checked.status.success(), "a later check gives the same result: {}", output_text(&checked));
    std::fs::remove_dir_all(dir).expect("it was made by the run");
}

#[test]
#[ignore = "needs root for its own network namespaces"]
fn two_masters_and_a_tie_breaker_keep_every_promise() {
    assert_survives_each("tie-breaker", "kill,partition,replace-member", "--time 12s --tie-breaker");
}

#[test]
#[ignore = "needs root to trace a master"]
fn damaged_masters_stop_and_spread_nothing() {
    assert_survives_each("damage", "torn-write,flip-log,flip-state,flip-snapshot,failing-sync", "--time 16s");
}

#[test]
#[ignore = "needs root, as the other faults of disks do"]
fn a_master_that_returns_with_an_empty_or_an_old_disk_serves_nothing_wrong() {
    assert_survives_each("lost-data", "empty-disk,old-disk", "--time 8s");
}

fn assert_survives_each(name: &str, faults: &str, flags: &str) {
    let (dir, output) = run(name, &format!("--faults {faults} --workloads sets,objects {flags} --seed 1"));
    assert!(output.status.success(), "see {}:\n{}", dir.display(), output_text(&output));
    let history = std::fs::read_to_string(dir.join("history.jsonl")).expect("there is a history");
    let records = history.lines().map(|line| serde_json::from_str::<serde_json::Value>(line).expect("JSON"));
    let done: Vec<_> = records.filter(|record| record["type"] == "fault" && record["failure"].is_null()).collect();
    for fault in faults.split(',') {
        assert!(done.iter().any(|record| record["fault"] == fault), "{fault} was not carried out; see {}", dir.display());
    }
    std::fs::remove_dir_all(dir).expect("it was made by the run");
}

#[test]
#[ignore = "needs root for its own network namespaces"]
fn pods_leave_a_zone_that_is_cut_off_and_no_promise_is_broken() {
    let (dir, output) = run("zones", "--faults zone-partition,one-way-zone-partition --workloads zones,sets --time 33s --seed 1");
    assert!(output.status.success(), "see {}:\n{}", dir.display(), output_text(&output));
    let history = std::fs::read_to_string(dir.join("history.jsonl")).expect("there is a history");
    assert!(history.contains("is lost, and the pod's replacement is available"), "no pod was replaced; see {}", dir.display());
    std::fs::remove_dir_all(dir).expect("it was made by the run");
}

#[test]
fn a_broken_promise_is_found_and_the_run_fails() {
    // Every hundredth write shows the bug, however fast the machine is.
    let (dir, output) = run("planted", "--plant forward/twice --no-faults --workloads sets --time 8s --seed 1");
    let output_text = output_text(&output);
    assert_eq!(output.status.code(), Some(1), "{output_text}");
    assert!(output_text.contains("Broken promises") && output_text.contains("applied more than once"), "{output_text}");
    let page = std::fs::read_to_string(dir.join("report.html")).expect("there is a report");
    assert!(page.contains("applied more than once") && page.contains("--seed 1"), "the report shows what was found");
    std::fs::remove_dir_all(dir).expect("it was made by the run");
}

#[test]
fn a_run_with_too_few_operations_adds_rounds() {
    // The clients pause between their operations, so one round of a second is too short on any machine.
    let (dir, output) = run("short", "--no-faults --workloads sets --time 1s --seed 1");
    assert!(output_text(&output).contains("round 2: "), "{}", output_text(&output));
    std::fs::remove_dir_all(dir).expect("it was made by the run");
}

#[test]
fn an_interrupted_run_leaves_its_history_and_nothing_else() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let child = jepsen(dir.path(), "--time 10m --faults kill")
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()
        .expect("the binary runs");
    let history = dir.path().join("history.jsonl");
    let began = tokio::time::Instant::now();
    let is_working = || std::fs::read_to_string(&history).is_ok_and(|text| text.contains("\"type\":\"register\""));
    while !is_working() {
        assert!(began.elapsed() < START_TIMEOUT, "nothing was written down");
        std::thread::sleep(Duration::from_millis(100));
    }
    let id = child.id();
    assert_ne!(traces(id), Vec::<String>::new());
    let pid = Pid::from_raw(i32::try_from(id).expect("pids are small"));
    kill(pid, Signal::SIGINT).expect("it runs");
    let ended = child.wait_with_output().expect("it ends");
    assert_eq!((ended.status.code(), traces(id)), (Some(130), Vec::new()));
    let summary = output_text(&ended);
    assert!(summary.contains("no findings") && summary.contains("rounds: 0"), "half a round was checked: {summary}");
    assert!(is_working(), "the history stays");
}
