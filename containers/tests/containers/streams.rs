//! Tests the streams of real containers with the embedded runtime: commands, attachments and connections to ports. Needs root and
//! the package busybox-static.

use std::{path::Path, time::Duration};

use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWriteExt},
    time::timeout,
};
use trireme_containers::{
    embedded::EmbeddedRuntime,
    runtime::{ContainerConfig, Process, Runtime, SandboxConfig, StreamOptions},
    testing::{RuntimeFixture, container, exited, log_of, start, status, words},
};
use trireme_transport::streams::TerminalSize;

const LIMIT: Duration = Duration::from_secs(30);
const ALL: StreamOptions = StreamOptions { stdin: true, stdout: true, stderr: true, tty: false };
const OUTPUT: StreamOptions = StreamOptions { stdin: false, ..ALL };
const TERMINAL: StreamOptions = StreamOptions { tty: true, ..ALL };

struct Pod {
    fixture: RuntimeFixture,
    runtime: EmbeddedRuntime,
    config: SandboxConfig,
    sandbox: String,
    /// The id of its container.
    id: String,
}

impl Pod {
    async fn start(container: &ContainerConfig) -> Pod {
        let fixture = RuntimeFixture::without_network();
        let runtime = fixture.open_with_image().await;
        let config = fixture.sandbox("streams");
        let sandbox = runtime.run_sandbox(&config).await.unwrap();
        let id = start(&runtime, &sandbox, &config, container).await;
        Pod { fixture, runtime, config, sandbox, id }
    }

    async fn restart_agent(mut self) -> Pod {
        drop(self.runtime);
        self.runtime = self.fixture.open().await;
        self
    }

    async fn exec(&self, script: &str, options: StreamOptions) -> Process {
        self.runtime.exec(&self.id, &words(&["sh", "-c", script]), options).await.unwrap()
    }

    async fn attach(&self, options: StreamOptions) -> Process {
        self.runtime.attach(&self.id, options).await.unwrap()
    }

    async fn wait_for_log(&self, text: &str) {
        until(&format!("{text:?} in the log"), async || log_of(&status(&self.runtime, &self.id).await).contains(text)).await;
    }

    /// The number of descriptors that the pod's shim has open.
    fn shim_descriptors(&self) -> usize {
        let record = self.fixture.dir.path().join(format!("runtime/sandboxes/{}/shim.json", self.sandbox));
        let record: serde_json::Value = serde_json::from_str(&std::fs::read_to_string(record).unwrap()).unwrap();
        std::fs::read_dir(Path::new("/proc").join(record["process"].to_string()).join("fd")).unwrap().count()
    }

    async fn count_processes(&self, command: &str) -> String {
        let script = format!("ps | grep -v grep | grep -c '{command}'");
        let output = self.runtime.run_command(&self.id, &words(&["sh", "-c", &script]), LIMIT).await.unwrap();
        String::from_utf8(output.stdout).unwrap().trim().to_owned()
    }

    async fn end(self) {
        self.runtime.remove_sandbox(&self.sandbox).await.unwrap();
        assert_eq!(self.fixture.leftovers(), Vec::<String>::new());
    }
}

async fn until(what: &str, mut is_true: impl AsyncFnMut() -> bool) {
    let wait = async {
        while !is_true().await {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    timeout(LIMIT, wait).await.unwrap_or_else(|_| panic!("not within {LIMIT:?}: {what}"));
}

async fn read(stream: Option<impl AsyncRead + Unpin>) -> String {
    let mut text = Vec::new();
    timeout(LIMIT, stream.unwrap().read_to_end(&mut text)).await.expect("the stream ends").unwrap();
    String::from_utf8(text).unwrap()
}

/// Writes the input and ends it, and returns both outputs and the exit code.
async fn converse(mut process: Process, input: &[u8]) -> (String, String, i32) {
    let mut stdin = process.stdin.take().unwrap();
    let write = async {
        stdin.write_all(input).await.unwrap();
        stdin.shutdown().await.unwrap();
    };
    let ((), stdout, stderr, code) = tokio::join!(write, read(process.stdout), read(process.stderr), process.exit);
    (stdout, stderr, code.unwrap())
}

#[tokio::test]
async fn a_command_has_streams_and_an_exit_code() {
    let pod = Pod::start(&container("main", "sleep 1000")).await;
    let text = "0123456789abcdef".repeat(200_000);
    let process = pod.exec("cat; echo no >&2; exit 3", ALL).await;
    assert!(converse(process, text.as_bytes()).await == (text, "no\n".to_owned(), 3), "the output is the input");

    // Without an input, there is none to wait for.
    let process = pod.exec("cat; echo done; echo no >&2", StreamOptions { stdout: true, ..StreamOptions::default() }).await;
    assert!(process.stdin.is_none() && process.stderr.is_none() && process.resize.is_none());
    assert_eq!(read(process.stdout).await, "done\n");
    pod.end().await;
}

#[tokio::test]
async fn a_command_that_cannot_start_says_why_and_leaves_no_process() {
    let pod = Pod::start(&container("main", "sleep 2000")).await;
    let error = pod.runtime.exec(&pod.id, &words(&["missing"]), OUTPUT).await.err().unwrap().to_string();
    assert!(error.contains("executable file not found in $PATH"), "{error}");
    assert_eq!(pod.count_processes("trireme-shim").await, "0");
    pod.end().await;
}

#[tokio::test]
async fn a_command_may_have_a_terminal_whose_size_changes() {
    let mut wanted = container("main", "sleep 1000");
    wanted.security.run_as_user = Some(1000);
    let pod = Pod::start(&wanted).await;
    let script = "until [ \"$(stty size)\" = '40 100' ]; do sleep 0.05; done; \
                  read line; echo \"$TERM got $line\" > /dev/stdout; test -t 0 && test -t 1 && test -t 2 && exit 4";
    let mut process = pod.exec(script, TERMINAL).await;
    assert!(process.stderr.is_none());
    process.resize.as_ref().unwrap().send(TerminalSize { width: 100, height: 40 }).await.unwrap();
    process.stdin.as_mut().unwrap().write_all(b"hello\n").await.unwrap();
    let (output, code) = tokio::join!(read(process.stdout.take()), process.exit);
    assert!(output.ends_with("xterm got hello\r\n"), "{output:?}");
    assert_eq!(code.unwrap(), 4);
    pod.end().await;
}

#[tokio::test]
async fn attached_clients_share_a_container_with_its_log_after_an_agents_restart() {
    let mut wanted = container("main", "echo start; cat; echo end");
    wanted.stdin = true;
    wanted.stdin_once = true;
    let pod = Pod::start(&wanted).await.restart_agent().await;
    pod.wait_for_log("start").await;
    let watcher = pod.attach(OUTPUT).await;
    let user = pod.attach(ALL).await;
    let (watched, (output, errors, code)) = tokio::join!(read(watcher.stdout), converse(user, b"hello\n"));
    assert_eq!((watched.as_str(), output.as_str(), errors.as_str(), code), ("hello\nend\n", "hello\nend\n", "", 0));
    let ended = exited(&pod.runtime, &pod.id).await;
    assert_eq!((ended.exit_code, log_of(&ended).as_str()), (0, "start\nhello\nend\n"));
    pod.end().await;
}

#[tokio::test]
async fn attached_clients_learn_at_once_of_the_containers_exit() {
    let mut wanted = container("main", "read line");
    wanted.stdin = true;
    let pod = Pod::start(&wanted).await;
    let watcher = pod.attach(OUTPUT).await;
    pod.attach(ALL).await.stdin.unwrap().write_all(b"go\n").await.unwrap();
    exited(&pod.runtime, &pod.id).await;
    // The shim looks after slow clients once a second.
    timeout(Duration::from_millis(500), watcher.exit).await.expect("the shim reports the exit at once").unwrap();
    pod.end().await;
}

#[tokio::test]
async fn the_input_of_a_container_stays_open_for_the_next_client() {
    let mut wanted = container("main", "while read line; do echo \"got $line\"; done; echo end");
    wanted.stdin = true;
    wanted.tty = true;
    let pod = Pod::start(&wanted).await;
    for line in ["one", "two"] {
        let mut user = pod.attach(TERMINAL).await;
        user.stdin.as_mut().unwrap().write_all(format!("{line}\n").as_bytes()).await.unwrap();
        pod.wait_for_log(&format!("got {line}")).await;
        drop(user.stdin.take());
        timeout(LIMIT, user.exit).await.expect("the end of its input detaches the client").unwrap();
    }
    pod.end().await;
}

#[tokio::test]
async fn a_client_that_reads_nothing_stops_neither_the_container_nor_other_clients() {
    let mut wanted = container("main", "read line; yes 0123456789 | head -c 6000000; echo; echo end");
    wanted.stdin = true;
    let pod = Pod::start(&wanted).await;
    let stuck = pod.attach(OUTPUT).await;
    let mut user = pod.attach(ALL).await;
    let watcher = pod.attach(OUTPUT).await;
    user.stdin.as_mut().unwrap().write_all(b"go\n").await.unwrap();
    let (used, watched) = tokio::join!(read(user.stdout.take()), read(watcher.stdout));
    assert!(used.len() == 6_000_005 && used == watched, "{} and {} bytes", used.len(), watched.len());
    let log = log_of(&exited(&pod.runtime, &pod.id).await);
    assert!(log.ends_with("end\n") && log.len() >= used.len(), "{} bytes in the log", log.len());
    let error = timeout(LIMIT, stuck.exit).await.unwrap().unwrap_err().to_string();
    assert_eq!(error, "the client did not read the container's output in time");
    pod.end().await;
}

#[tokio::test]
async fn clients_that_vanish_leave_nothing_behind() {
    let mut wanted = container("main", "sleep 2000");
    wanted.stdin = true;
    let pod = Pod::start(&wanted).await;
    // The shim closes the connection of the last request only after it has responded.
    tokio::time::sleep(Duration::from_millis(500)).await;
    let before = pod.shim_descriptors();
    for options in [ALL, OUTPUT, TERMINAL] {
        let mut clients = Vec::new();
        for _ in 0..3 {
            clients.push(pod.exec("sleep 1000; exit 1", options).await);
            clients.push(pod.attach(options).await);
        }
        until("the commands run", async || pod.count_processes("sleep 1000$").await == "3").await;
        assert!(pod.shim_descriptors() > before);
        drop(clients);
        until("the commands have ended", async || pod.count_processes("sleep 1000").await == "0").await;
        until("the shim has closed its descriptors", async || pod.shim_descriptors() == before).await;
    }
    assert_eq!(pod.count_processes("sleep 2000").await, "1");
    pod.end().await;
}

#[tokio::test]
async fn ports_are_reached_on_localhost_in_the_pod() {
    let server = "nc -ll -p 8080 -e sh -c 'read line; echo \"got $line\"'";
    let mut wanted = container("main", &format!("ip link set lo up; {server}"));
    wanted.security.add_capabilities = words(&["NET_ADMIN"]);
    let pod = Pod::start(&wanted).await;
    until("the port is open", async || pod.runtime.dial(&pod.sandbox, 8080).await.is_ok()).await;
    let mut connection = pod.runtime.dial(&pod.sandbox, 8080).await.unwrap();
    connection.writer.write_all(b"hello\n").await.unwrap();
    assert_eq!(read(Some(connection.reader)).await, "got hello\n");
    let refused = pod.runtime.dial(&pod.sandbox, 8081).await.unwrap_err().to_string();
    assert!(refused.contains("failed to connect to localhost:8081 in the pod: Connection refused"), "{refused}");
    pod.end().await;
}

#[tokio::test]
async fn a_debugging_container_sees_the_processes_of_its_target() {
    let pod = Pod::start(&container("main", "sleep 1000")).await;
    let mut debug = container("debug", "ps | grep -v grep | grep -c 'sleep 1000'");
    let alone = start(&pod.runtime, &pod.sandbox, &pod.config, &debug).await;
    assert_eq!(log_of(&exited(&pod.runtime, &alone).await), "0\n");
    (debug.attempt, debug.log_path, debug.target_container) = (1, "debug/1.log".into(), Some(pod.id.clone()));
    let joined = start(&pod.runtime, &pod.sandbox, &pod.config, &debug).await;
    assert_eq!(log_of(&exited(&pod.runtime, &joined).await), "1\n");
    pod.end().await;
}

#[tokio::test]
async fn a_terminal_ends_with_its_command_and_refuses_input_once_it_is_closed() {
    let pod = Pod::start(&container("main", "sleep 1000")).await;
    let shell = pod.exec("trap '' HUP; sleep 1000 & echo bye", TERMINAL).await;
    let (mut stdout, mut output) = (shell.stdout.unwrap(), String::new());
    let (read, code) = tokio::join!(timeout(LIMIT, stdout.read_to_string(&mut output)), shell.exit);
    read.expect("the job in the background is not waited for").unwrap();
    assert_eq!((output.as_str(), code.unwrap()), ("bye\r\n", 0));

    let closed = pod.exec("exec sleep 1000 <&- >&- 2>&-", TERMINAL).await;
    let written = timeout(LIMIT, closed.stdin.unwrap().write_all(&b"line\n".repeat(1_000_000))).await;
    written.expect("it does not try forever").unwrap_err();
    pod.end().await;
}
