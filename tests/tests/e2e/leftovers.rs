//! A test that is killed leaves no process behind.

use std::{
    io::read_to_string,
    process::{Command, Stdio},
};

const KILLED_TEST: &str = "setsid sh -c 'sleep 60 && echo survived' & echo started; kill -KILL $$";

fn output_of(command: &mut Command) -> String {
    let mut killed_test = command.stdout(Stdio::piped()).spawn().unwrap();
    killed_test.wait().unwrap();
    // The output ends only when the detached process has ended too.
    read_to_string(killed_test.stdout.unwrap()).unwrap()
}

#[test]
#[ignore = "needs root"]
fn what_a_killed_test_has_started_is_stopped() {
    assert_eq!(output_of(Command::new("./isolated-network.sh").args(["sh", "-c", KILLED_TEST])), "started\n");
}

#[test]
#[ignore = "needs root"]
fn what_a_killed_test_has_started_in_a_network_of_its_own_is_stopped() {
    let script = format!("./isolated-network.sh; {KILLED_TEST}");
    assert_eq!(output_of(Command::new("unshare").args(["--net", "--mount", "sh", "-ec", &script])), "started\n");
}
