//! How long a request may take.

use std::time::Duration;

use trireme_kinds::status::Status;
use trireme_primitives::duration;

use crate::query::Query;

/// The longest time for a request that is neither a watch nor a stream. A client can only ask for less.
pub const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);

/// The timeout of the request: what the client asks for (`timeout=10s`), but at most [`REQUEST_TIMEOUT`].
pub fn time_limit(query: &Query) -> Result<Duration, Status> {
    let Some(text) = query.non_empty("timeout") else { return Ok(REQUEST_TIMEOUT) };
    match duration::parse(text).map(|given| Duration::try_from(given).unwrap_or_default()) {
        None => {
            Err(Status::bad_request(format!("invalid timeout specified in the request URL - time: invalid duration \"{text}\"")))
        }
        Some(Duration::ZERO) => Ok(REQUEST_TIMEOUT),
        Some(given) => Ok(given.min(REQUEST_TIMEOUT)),
    }
}

pub fn timed_out() -> Status {
    Status::timeout("Timeout: request did not complete within the allotted timeout")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_client_can_shorten_the_timeout() {
        let limit = |query: &str| time_limit(&Query::parse(Some(query))).map_err(|status| status.code);
        for (query, seconds) in [
            ("", 60.0),
            ("timeout=10s", 10.0),
            ("timeout=1m30s", 60.0),
            ("timeout=500ms", 0.5),
            ("timeout=0s", 60.0),
            ("timeout=-5s", 60.0),
        ] {
            assert_eq!(limit(query), Ok(Duration::from_secs_f64(seconds)), "{query}");
        }
        for query in ["timeout=soon", "timeout=10"] {
            assert_eq!(limit(query), Err(400), "{query}");
        }
    }
}
