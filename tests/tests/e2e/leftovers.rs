//! A test that is killed leaves no process behind.

use std::{
    io::read_to_string,
    process::{Command, Stdio},
};

#[test]
#[ignore = "needs root"]
fn what_a_killed_test_has_started_is_stopped() {
    let script = "setsid sh -c 'sleep 60 && echo survived' & echo started; kill -KILL $$";
    let mut killed_test =
        Command::new("./isolated-network.sh").args(["sh", "-c", script]).stdout(Stdio::piped()).spawn().unwrap();
    killed_test.wait().unwrap();
    // The output ends only when the detached process has ended too.
    assert_eq!(read_to_string(killed_test.stdout.unwrap()).unwrap(), "started\n");
}
