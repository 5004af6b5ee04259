//! Why a profile cannot be compiled.

#[derive(Debug, thiserror::Error)]
pub enum SeccompError {
    #[error(transparent)]
    Syntax(#[from] serde_json::Error),
    #[error("`includes` and `excludes` are extensions of Docker and not supported")]
    DockerExtension,
    #[error("SCMP_ACT_NOTIFY is not supported")]
    NotifyAction,
    #[error(transparent)]
    ArgumentIndex(std::num::TryFromIntError),
    #[error(transparent)]
    Compile(#[from] seccompiler::BackendError),
}
