//! Does one check of a probe: exec, HTTP, TCP or gRPC (`pkg/kubelet/prober/prober.go`).

use std::time::Duration;

use k8s_openapi::{
    api::core::v1::{Container, ExecAction, GRPCAction, HTTPGetAction, Probe, TCPSocketAction},
    apimachinery::pkg::util::intstr::IntOrString,
};
use tokio::time::{Instant, timeout_at};
use trireme_containers::runtime::{Runtime, RuntimeError};

use crate::{
    go_text::quote,
    pod::{backoff::go_duration, expansion::expand},
    probe::{
        MAX_OUTPUT_BYTES, USER_AGENT, grpc,
        http::{self, HttpCause, HttpError, Request},
        tcp,
    },
};

/// A check that gives no result is repeated at once.
const MAX_ATTEMPTS: usize = 3;

/// Why a check could not be attempted. This says nothing about the container's health.
#[derive(Debug, thiserror::Error)]
enum ProbeError {
    #[error("missing probe handler")]
    NoHandler,
    #[error(transparent)]
    Port(#[from] PortError),
    #[error(transparent)]
    Runtime(RuntimeError),
}

/// Why the port of a probe or a hook cannot be resolved.
#[derive(Debug, thiserror::Error)]
pub enum PortError {
    #[error("the container has no port with the name {}", quote(.name))]
    UnknownName { name: String },
    #[error("invalid port number: {number}")]
    OutOfRange { number: i32 },
}

/// The result of one check, with the text of its event.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ProbeReport {
    Success,
    /// Counts as a success.
    Warning(String),
    Failure(String),
    /// The check could not be done. It does not count.
    Error(String),
    /// The body of an HTTP response broke off. The check does not count.
    Incomplete(String),
}

/// The container to check.
#[derive(Clone, Copy)]
pub struct ProbeTarget<'a> {
    pub runtime: &'a dyn Runtime,
    pub container: &'a Container,
    pub container_id: &'a str,
    /// The pod's address. It is the default host of HTTP and TCP probes.
    pub address: &'a str,
}

impl ProbeTarget<'_> {
    /// Does the check of a probe.
    pub async fn probe(&self, probe: &Probe, timeout: Duration) -> ProbeReport {
        let mut attempts = 0;
        loop {
            attempts += 1;
            let report = self.attempt(probe, timeout).await.unwrap_or_else(|error| ProbeReport::Error(error.to_string()));
            if attempts == MAX_ATTEMPTS || !matches!(report, ProbeReport::Error(_) | ProbeReport::Incomplete(_)) {
                return report;
            }
        }
    }

    async fn attempt(&self, probe: &Probe, timeout: Duration) -> Result<ProbeReport, ProbeError> {
        match probe {
            Probe { exec: Some(action), .. } => self.exec(action, timeout).await,
            Probe { http_get: Some(action), .. } => self.http(action, timeout).await,
            Probe { tcp_socket: Some(action), .. } => self.tcp(action, timeout).await,
            Probe { grpc: Some(action), .. } => self.grpc(action, timeout).await,
            _ => Err(ProbeError::NoHandler),
        }
    }

    async fn exec(&self, action: &ExecAction, timeout: Duration) -> Result<ProbeReport, ProbeError> {
        let command: Vec<String> = action.command.iter().flatten().map(|word| self.expand_literal_variables(word)).collect();
        match self.runtime.run_command(self.container_id, &command, timeout).await {
            Ok(output) if output.exit_code == 0 => Ok(ProbeReport::Success),
            Ok(output) => {
                let mut text = [output.stdout, output.stderr].concat();
                text.truncate(MAX_OUTPUT_BYTES);
                Ok(ProbeReport::Failure(String::from_utf8_lossy(&text).into_owned()))
            }
            Err(RuntimeError::Timeout(..)) => {
                let command = quote(&command.join(" "));
                Ok(ProbeReport::Failure(format!("command timed out: {command} timed out after {}", go_duration(timeout))))
            }
            Err(error) => Err(ProbeError::Runtime(error)),
        }
    }

    /// As in the kubelet, only the spec counts: a variable with `valueFrom` is empty, and variables from `envFrom` are unknown.
    fn expand_literal_variables(&self, word: &str) -> String {
        let variables = self.container.env.as_deref().unwrap_or_default();
        expand(word, |name| {
            let variable = variables.iter().rfind(|variable| variable.name == name)?;
            Some(variable.value.as_deref().unwrap_or_default())
        })
    }

    async fn tcp(&self, action: &TCPSocketAction, timeout: Duration) -> Result<ProbeReport, ProbeError> {
        let host = action.host.as_deref().filter(|host| !host.is_empty()).unwrap_or(self.address);
        let port = self.port(&action.port)?;
        Ok(match tokio::time::timeout(timeout, tcp::connect(host, port)).await {
            Ok(Ok(_)) => ProbeReport::Success,
            Ok(Err(error)) => ProbeReport::Failure(error.to_string()),
            Err(_) => ProbeReport::Failure(format!("dial tcp {}: i/o timeout", tcp::authority(host, port))),
        })
    }

    async fn grpc(&self, action: &GRPCAction, timeout: Duration) -> Result<ProbeReport, ProbeError> {
        let authority = tcp::authority(self.address, self.port(&IntOrString::Int(action.port))?);
        let health = grpc::check(&authority, action.service.as_deref().unwrap_or_default(), timeout).await;
        Ok(match health {
            Ok(()) => ProbeReport::Success,
            Err(error) => ProbeReport::Failure(error.to_string()),
        })
    }

    async fn http(&self, action: &HTTPGetAction, timeout: Duration) -> Result<ProbeReport, ProbeError> {
        let request = self.http_request(action, USER_AGENT)?;
        let deadline = Instant::now() + timeout;
        let response = match timeout_at(deadline, http::get(&request)).await {
            Ok(Ok(response)) => response,
            Ok(Err(error)) => return Ok(ProbeReport::Failure(error.to_string())),
            Err(_) => return Ok(ProbeReport::Failure(HttpError::new(&request, HttpCause::Timeout).to_string())),
        };
        let status = response.status;
        let body = match timeout_at(deadline, response.body()).await {
            Ok(Ok(body)) => body,
            Ok(Err(error)) => return Ok(ProbeReport::Incomplete(error.to_string())),
            Err(_) => {
                let message = "context deadline exceeded (Client.Timeout or context cancellation while reading body)";
                return Ok(ProbeReport::Incomplete(message.to_owned()));
            }
        };
        Ok(match status {
            200..300 => ProbeReport::Success,
            300..400 => ProbeReport::Warning(format!("Probe terminated redirects, Response body: {body}")),
            _ => ProbeReport::Failure(format!("HTTP probe failed with statuscode: {status}")),
        })
    }

    /// # Errors
    /// If the container has no such port.
    pub(crate) fn http_request(&self, action: &HTTPGetAction, user_agent: &str) -> Result<Request, PortError> {
        Ok(Request::new(action, self.address, self.port(&action.port)?, user_agent))
    }

    /// Resolves a port number, or the name of one of the container's ports.
    fn port(&self, port: &IntOrString) -> Result<u16, PortError> {
        let number = match port {
            IntOrString::Int(number) => *number,
            IntOrString::String(name) => {
                let named = self.container.ports.iter().flatten().find(|port| port.name.as_ref() == Some(name));
                let number = named.map(|port| port.container_port).or_else(|| name.parse().ok());
                number.ok_or_else(|| PortError::UnknownName { name: name.clone() })?
            }
        };
        u16::try_from(number).ok().filter(|number| *number > 0).ok_or(PortError::OutOfRange { number })
    }
}

#[cfg(test)]
#[path = "handler_tests.rs"]
mod tests;
