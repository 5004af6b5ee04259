//! The connection of one caller to one port.

use std::{error::Error, future::poll_fn, net::SocketAddr};

use http::{Request, header::CONTENT_TYPE};
use http_body_util::BodyExt;
use serde_json::Value;
use tonic::{body::Body, client::GrpcService, transport::Channel};
use trireme_transport::dial;

use crate::access::{caller::Caller, etcd};

pub struct Session<'a> {
    caller: &'a Caller,
    /// `None` once the server has ended the connection.
    channel: Option<Channel>,
}

/// The code as the matrix writes it, and the text of an error.
type CallOutcome = (String, String);

impl<'a> Session<'a> {
    pub async fn open(address: SocketAddr, caller: &'a Caller) -> Self {
        Self { caller, channel: dial::channel(&address.to_string(), &caller.tls).await.ok() }
    }

    /// `verb` is an HTTP method, or a call of the etcd API.
    pub async fn send(&mut self, verb: &str, target: &str, body: Option<&Value>) -> CallOutcome {
        let response = match self.channel.clone() {
            None => Err("not connected".into()),
            Some(channel) if verb.starts_with(char::is_uppercase) => self.http(channel, verb, target, body).await,
            Some(channel) => match etcd::call(channel, verb, target).await {
                Ok(()) => Ok(("Ok".to_owned(), String::new())),
                Err(status) => Ok((format!("{:?}", status.code()), status.message().to_owned())),
            },
        };
        response.unwrap_or_else(|error| {
            self.channel = None;
            ("closed".to_owned(), format!("{error:?}"))
        })
    }

    async fn http(
        &self,
        mut channel: Channel,
        method: &str,
        path: &str,
        body: Option<&Value>,
    ) -> Result<CallOutcome, Box<dyn Error>> {
        let query = if method != "GET" && !path.contains('?') { "?dryRun=All" } else { "" };
        let content_type = if method == "PATCH" { "application/merge-patch+json" } else { "application/json" };
        let request = Request::builder().method(method).uri(format!("{path}{query}")).header(CONTENT_TYPE, content_type);
        let mut request = request.body(Body::new(body.map(Value::to_string).unwrap_or_default())).unwrap();
        request.headers_mut().extend(self.caller.headers.clone());
        poll_fn(|context| channel.poll_ready(context)).await?;
        let response = channel.call(request).await?;
        let code = response.status();
        // The body of a watch does not end.
        let text = if code.is_success() { Default::default() } else { response.into_body().collect().await?.to_bytes() };
        Ok((code.as_str().to_owned(), String::from_utf8_lossy(&text).into_owned()))
    }
}
