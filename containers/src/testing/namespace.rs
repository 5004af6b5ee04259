//! Network namespaces, each of which stands for one machine in a test.

use std::{
    path::PathBuf,
    process::Command,
    thread::{self, JoinHandle},
    time::Duration,
};

use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::require_root;

/// A named network namespace with a loopback interface.
pub struct Namespace {
    pub name: String,
}

/// Runs `ip`.
pub fn ip(arguments: &str) {
    let status = Command::new("ip").args(arguments.split_whitespace()).status().expect("this test needs iproute2");
    assert!(status.success(), "ip {arguments}");
}

impl Namespace {
    pub fn create() -> Namespace {
        require_root();
        let name = format!("trireme-test-{}", uuid::Uuid::new_v4().simple());
        ip(&format!("netns add {name}"));
        ip(&format!("-n {name} link set lo up"));
        Namespace { name }
    }

    pub fn path(&self) -> PathBuf {
        PathBuf::from(format!("/run/netns/{}", self.name))
    }

    /// Connects the namespace to another one, with an address at each end.
    pub fn join(&self, address: &str, other: &Namespace, other_address: &str) {
        ip(&format!("-n {} link add wire type veth peer name wire netns {}", self.name, other.name));
        for (name, address) in [(&self.name, address), (&other.name, other_address)] {
            ip(&format!("-n {name} addr add {address} dev wire"));
            ip(&format!("-n {name} link set wire up"));
        }
    }

    /// Runs work on a thread in the namespace, and waits for it.
    pub fn run<T: Send + 'static>(&self, work: impl AsyncFnOnce() -> T + Send + 'static) -> T {
        self.spawn(work).join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    }

    /// Runs work on a thread in the namespace.
    pub fn spawn<T: Send + 'static>(&self, work: impl AsyncFnOnce() -> T + Send + 'static) -> JoinHandle<T> {
        let path = self.path();
        thread::spawn(move || {
            let namespace = std::fs::File::open(path).unwrap();
            nix::sched::setns(&namespace, nix::sched::CloneFlags::CLONE_NEWNET).unwrap();
            tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(work())
        })
    }
}

impl Drop for Namespace {
    fn drop(&mut self) {
        // Its processes would keep it alive.
        let script = "kill -9 $(ip netns pids $0) 2>/dev/null; ip netns del $0";
        let _ = Command::new("sh").args(["-c", script, &self.name]).status();
    }
}

/// A script for busybox: an HTTP server on port 8080 that returns the client's address.
pub const ADDRESS_SERVER: &str = "mkdir -p /www/cgi-bin; printf '#!/bin/sh\\necho; echo $REMOTE_ADDR' > /www/cgi-bin/who; \
                              chmod +x /www/cgi-bin/who; exec httpd -f -p 8080 -h /www";

/// Asks [`ADDRESS_SERVER`] for this thread's address. Returns `None` if the server does not respond.
pub async fn own_address(address: &str) -> Option<String> {
    let ask = async {
        let mut stream = tokio::net::TcpStream::connect(address).await.ok()?;
        stream.write_all(b"GET /cgi-bin/who HTTP/1.0\r\n\r\n").await.ok()?;
        let mut response = String::new();
        stream.read_to_string(&mut response).await.ok()?;
        Some(plain(response.rsplit("\n\n").next()?.rsplit("\r\n\r\n").next()?).to_owned())
    };
    tokio::time::timeout(Duration::from_secs(3), ask).await.ok().flatten()
}

/// Like [`own_address`], but waits until the server responds.
pub async fn wait_for_own_address(address: &str) -> String {
    for _ in 0..50 {
        if let Some(response) = own_address(address).await {
            return response;
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    panic!("no response at {address}")
}

/// Removes the IPv6 mapping from an address that busybox's httpd has returned.
pub fn plain(response: &str) -> &str {
    response.trim().trim_start_matches("[::ffff:").trim_end_matches(']')
}
