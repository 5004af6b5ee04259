//! The wire: paths, request bodies, content types, and the encoding of responses and watches. It knows no verb.

pub mod body;
pub mod chunks;
pub mod decode_body;
pub mod entity_tag;
pub mod headers;
pub mod list_body;
pub mod negotiate;
pub mod request;
pub mod respond;
pub mod response;
pub mod response_options;
pub mod router;
pub mod stream_request;
pub mod table;
pub mod time_limit;
pub mod upgrade;
pub mod warnings;
pub mod watch_frames;
pub mod watch_socket;
