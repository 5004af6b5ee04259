//! Why a token was refused.

use trireme_kinds::status::Status;

/// The texts are logged, and TokenReviews show them, so they must not contain the token.
#[derive(Clone, Debug, thiserror::Error)]
pub enum TokenError {
    #[error("{0}")]
    Invalid(String),
    /// The token may be valid. The client should send it again.
    #[error("the token cannot be checked now, please try again later")]
    Busy,
}

impl From<TokenError> for Status {
    fn from(error: TokenError) -> Self {
        match error {
            TokenError::Invalid(_) => Self::unauthorized(),
            TokenError::Busy => Self::too_many_requests(error.to_string(), 1),
        }
    }
}
