//! The `postStart` and `preStop` hooks of containers (`pkg/kubelet/lifecycle/handlers.go`).

use std::time::Duration;

use k8s_openapi::api::core::v1::{HTTPGetAction, LifecycleHandler, Pod};
use tokio::time::error::Elapsed;
use trireme_containers::runtime::{RuntimeError, RuntimeKind};
use trireme_controlloop::EventKind;

use crate::{
    events::KubeletEvents,
    go_text::quote,
    pod::model,
    probe::{
        HOOK_USER_AGENT,
        handler::{PortError, ProbeTarget},
        http::{self, HttpCause, HttpError},
    },
};

/// Why a hook failed. The messages are the kubelet's, and the status of a container shows them with `PostStartHookError`.
#[derive(Debug, thiserror::Error)]
pub enum HookError {
    /// The API accepts `tcpSocket`, and documents that it fails.
    #[error("Cannot run handler: invalid handler: tcpSocket is not supported in hooks")]
    UnsupportedHandler,
    /// `kind` is `Exec` or `HTTP`, and `action` is the command or the path.
    #[error(
        "{kind} lifecycle hook ({action}) for Container {} in Pod {} failed - error: {cause}",
        quote(.container),
        quote(.pod)
    )]
    Failed { kind: &'static str, action: String, container: String, pod: String, cause: Box<HookCause> },
}

#[derive(Debug, thiserror::Error)]
pub enum HookCause {
    /// `output` is the start of stdout and stderr together.
    #[error("command '{command}' exited with {exit_code}: {stderr}, message: {}", quote(.output))]
    Exited { command: String, exit_code: i32, stderr: String, output: String },
    #[error("{0}, message: \"\"")]
    NotExecuted(RuntimeError),
    #[error(transparent)]
    Port(#[from] PortError),
    #[error(transparent)]
    Http(#[from] HttpError),
    #[error(transparent)]
    Timeout(#[from] Elapsed),
}

/// Runs the hooks of one container.
pub struct Hooks<'a> {
    pub pod: &'a Pod,
    pub target: ProbeTarget<'a>,
    pub recorder: &'a KubeletEvents,
}

impl Hooks<'_> {
    /// Runs a hook and waits for its end.
    ///
    /// # Errors
    /// If the command fails, the request gets no response, or either takes longer than `timeout`.
    pub async fn run(&self, handler: &LifecycleHandler, timeout: Duration) -> Result<(), HookError> {
        match handler {
            LifecycleHandler { sleep: Some(sleep), .. } => {
                tokio::time::sleep(Duration::from_secs(u64::try_from(sleep.seconds).unwrap_or(0)).min(timeout)).await;
                Ok(())
            }
            _ if self.target.runtime.kind() == RuntimeKind::Simulated => Ok(()),
            LifecycleHandler { exec: Some(action), .. } => {
                let command = action.command.as_deref().unwrap_or_default();
                self.exec(command, timeout).await.map_err(|cause| self.failure("Exec", format!("[{}]", command.join(" ")), cause))
            }
            LifecycleHandler { http_get: Some(action), .. } => {
                let result = tokio::time::timeout(timeout, self.http(action)).await.unwrap_or_else(|elapsed| Err(elapsed.into()));
                result.map_err(|cause| self.failure("HTTP", action.path.clone().unwrap_or_default(), cause))
            }
            _ => Err(HookError::UnsupportedHandler),
        }
    }

    async fn exec(&self, command: &[String], timeout: Duration) -> Result<(), HookCause> {
        let output =
            self.target.runtime.run_command(self.target.container_id, command, timeout).await.map_err(HookCause::NotExecuted)?;
        if output.exit_code == 0 {
            return Ok(());
        }
        Err(HookCause::Exited {
            command: command.join(" "),
            exit_code: output.exit_code,
            stderr: excerpt(&output.stderr),
            output: excerpt(&[output.stdout, output.stderr].concat()),
        })
    }

    /// Every response is a success, whatever its status.
    async fn http(&self, action: &HTTPGetAction) -> Result<(), HookCause> {
        let request = self.target.http_request(action, HOOK_USER_AGENT)?;
        let response = match http::get(&request).await {
            Ok(response) => response,
            Err(error @ HttpError { cause: HttpCause::NotTls, .. }) => {
                let request = request.in_plain_text();
                let response = http::get(&request).await.map_err(|_| error)?;
                let authority = request.authority();
                let text = format!("request to HTTPS lifecycle hook {authority} got HTTP response, retry with HTTP succeeded");
                self.recorder.pod(self.pod, EventKind::Warning, "LifecycleHTTPFallback", text);
                response
            }
            Err(error) => return Err(error.into()),
        };
        // A server may send its headers first and end the body when it has drained.
        if let Err(error) = response.body().await {
            tracing::debug!(
                container = self.target.container.name,
                error = error.to_string(),
                "failed to read the response to a hook"
            );
        }
        Ok(())
    }

    fn failure(&self, kind: &'static str, action: String, cause: HookCause) -> HookError {
        let container = self.target.container.name.clone();
        let pod = model::display(&model::identity(self.pod));
        HookError::Failed { kind, action, container, pod, cause: Box::new(cause) }
    }
}

/// The start of a command's output. It becomes part of the pod's status.
fn excerpt(output: &[u8]) -> String {
    const MAX_BYTES: usize = 2048;
    String::from_utf8_lossy(&output[..output.len().min(MAX_BYTES)]).into_owned()
}
