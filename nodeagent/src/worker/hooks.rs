//! The `postStart` and `preStop` hooks of containers (`pkg/kubelet/lifecycle/handlers.go`).

use std::time::Duration;

use k8s_openapi::api::core::v1::{HTTPGetAction, LifecycleHandler, Pod};
use trireme_containers::runtime::RuntimeKind;
use trireme_controlloop::EventKind;

use crate::{
    events::KubeletEvents,
    go_text::quote,
    pod::model,
    probe::{
        HOOK_USER_AGENT,
        handler::ProbeTarget,
        http::{self, Cause, HttpError},
    },
};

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
    /// Why the hook failed: the message of `PostStartHookError`.
    pub async fn run(&self, handler: &LifecycleHandler, timeout: Duration) -> Result<(), String> {
        match handler {
            LifecycleHandler { sleep: Some(sleep), .. } => {
                tokio::time::sleep(Duration::from_secs(u64::try_from(sleep.seconds).unwrap_or(0)).min(timeout)).await;
                Ok(())
            }
            _ if self.target.runtime.kind() == RuntimeKind::Simulated => Ok(()),
            LifecycleHandler { exec: Some(action), .. } => {
                self.exec(action.command.as_deref().unwrap_or_default(), timeout).await
            }
            LifecycleHandler { http_get: Some(action), .. } => {
                let answered = tokio::time::timeout(timeout, self.http(action)).await;
                let path = action.path.as_deref().unwrap_or_default();
                let result = answered.unwrap_or_else(|elapsed| Err(elapsed.to_string()));
                result.map_err(|error| self.failure("HTTP", path, &error))
            }
            // The API accepts `tcpSocket`, and documents that it fails.
            _ => Err("Cannot run handler: invalid handler: tcpSocket is not supported in hooks".to_owned()),
        }
    }

    async fn exec(&self, command: &[String], timeout: Duration) -> Result<(), String> {
        let words = command.join(" ");
        let (error, output) = match self.target.runtime.run_command(self.target.container_id, command, timeout).await {
            Ok(output) if output.exit_code == 0 => return Ok(()),
            Ok(output) => {
                let error = format!("command '{words}' exited with {}: {}", output.exit_code, excerpt(&output.stderr));
                (error, excerpt(&[output.stdout, output.stderr].concat()))
            }
            Err(error) => (error.to_string(), String::new()),
        };
        Err(self.failure("Exec", &format!("[{words}]"), &format!("{error}, message: {}", quote(&output))))
    }

    /// Every response is a success, whatever its status.
    async fn http(&self, action: &HTTPGetAction) -> Result<(), String> {
        let request = self.target.http_request(action, HOOK_USER_AGENT)?;
        let response = match http::get(&request).await {
            Ok(response) => response,
            Err(error @ HttpError { cause: Cause::NotTls, .. }) => {
                let request = request.in_plain_text();
                let response = http::get(&request).await.map_err(|_| error.to_string())?;
                let authority = request.authority();
                let text = format!("request to HTTPS lifecycle hook {authority} got HTTP response, retry with HTTP succeeded");
                self.recorder.pod(self.pod, EventKind::Warning, "LifecycleHTTPFallback", text);
                response
            }
            Err(error) => return Err(error.to_string()),
        };
        // A server may send its headers first and end the body when it has drained.
        if let Err(error) = response.body().await {
            tracing::debug!(container = self.target.container.name, error, "failed to read the response to a hook");
        }
        Ok(())
    }

    fn failure(&self, kind: &str, action: &str, error: &str) -> String {
        let container = quote(&self.target.container.name);
        let pod = quote(&model::display(&model::identity(self.pod)));
        format!("{kind} lifecycle hook ({action}) for Container {container} in Pod {pod} failed - error: {error}")
    }
}

/// The start of a command's output. It becomes part of the pod's status.
fn excerpt(output: &[u8]) -> String {
    const MAX_BYTES: usize = 2048;
    String::from_utf8_lossy(&output[..output.len().min(MAX_BYTES)]).into_owned()
}
