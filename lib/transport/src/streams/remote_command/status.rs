//! How a client is told the end of a process.

use std::io;

use serde_json::{Value, json};

/// How the command has ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    Exited(i32),
    /// There is no exit code, for this reason.
    Failed(String),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum StatusFormat {
    /// A `Status` object, with the exit code in its details.
    Json,
    /// The message of a failure. Nothing after a success.
    Text,
}

impl StatusFormat {
    pub fn encode(self, outcome: &Outcome) -> Vec<u8> {
        let (message, mut status) = match outcome {
            Outcome::Exited(0) => (String::new(), json!({ "metadata": {}, "status": "Success" })),
            Outcome::Exited(code) => {
                let message = format!("command terminated with non-zero exit code: command terminated with exit code {code}");
                let causes = json!([{ "reason": "ExitCode", "message": code.to_string() }]);
                let status =
                    json!({ "metadata": {}, "status": "Failure", "reason": "NonZeroExitCode", "details": { "causes": causes } });
                (message, status)
            }
            Outcome::Failed(reason) => {
                let status = json!({ "metadata": {}, "status": "Failure", "reason": "InternalError", "code": 500 });
                (format!("Internal error occurred: {reason}"), status)
            }
        };
        match self {
            StatusFormat::Text => message.into_bytes(),
            StatusFormat::Json => {
                if !message.is_empty() {
                    status["message"] = message.into();
                }
                status.to_string().into_bytes()
            }
        }
    }
}

impl Outcome {
    /// Reads the `Status` that another server has sent.
    ///
    /// # Errors
    /// If it is not one.
    pub(in crate::streams) fn decode(status: &[u8]) -> io::Result<Outcome> {
        let status: Value = serde_json::from_slice(status)?;
        if status["status"] == "Success" {
            return Ok(Outcome::Exited(0));
        }
        let mut causes = status["details"]["causes"].as_array().into_iter().flatten();
        let code = causes.find(|cause| cause["reason"] == "ExitCode").and_then(|cause| cause["message"].as_str()?.parse().ok());
        let failed = || Outcome::Failed(status["message"].as_str().unwrap_or("unknown error").to_owned());
        Ok(code.map_or_else(failed, Outcome::Exited))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn outcomes_are_written_as_the_kubelet_does() {
        let cases = [
            (Outcome::Exited(0), "", r#"{"metadata":{},"status":"Success"}"#),
            (
                Outcome::Exited(3),
                "command terminated with non-zero exit code: command terminated with exit code 3",
                concat!(
                    r#"{"details":{"causes":[{"message":"3","reason":"ExitCode"}]},"#,
                    r#""message":"command terminated with non-zero exit code: command terminated with exit code 3","#,
                    r#""metadata":{},"reason":"NonZeroExitCode","status":"Failure"}"#
                ),
            ),
            (
                Outcome::Failed("no such file".to_owned()),
                "Internal error occurred: no such file",
                concat!(
                    r#"{"code":500,"message":"Internal error occurred: no such file","#,
                    r#""metadata":{},"reason":"InternalError","status":"Failure"}"#
                ),
            ),
        ];
        for (outcome, text, json) in cases {
            assert_eq!(String::from_utf8(StatusFormat::Text.encode(&outcome)).unwrap(), text);
            assert_eq!(String::from_utf8(StatusFormat::Json.encode(&outcome)).unwrap(), json);
            let expected = match outcome {
                Outcome::Failed(_) => Outcome::Failed(text.to_owned()),
                exited => exited,
            };
            assert_eq!(Outcome::decode(json.as_bytes()).unwrap(), expected);
        }
    }
}
