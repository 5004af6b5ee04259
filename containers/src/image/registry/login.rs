//! Responds to a registry's challenge: with the password, or with a token from the service that the challenge names
//! (`docs/spec/auth` in distribution).

use base64::{Engine, engine::general_purpose::STANDARD};
use http::{HeaderMap, HeaderValue, StatusCode, header};
use reqwest::{Client, RequestBuilder};
use serde::Deserialize;
use url::{Url, form_urlencoded};

use super::{
    challenge::{self, Challenge},
    failure::{RequestError, RequestErrorKind, read_body},
    host::host_and_port,
    options::Proxies,
};
use crate::runtime::RegistryCredentials;

const MAX_TOKEN_RESPONSE_BYTES: u64 = 1 << 20;

pub(super) struct Login<'a> {
    pub client: &'a Client,
    pub proxies: &'a Proxies,
    pub credentials: Option<&'a RegistryCredentials>,
    /// The token's scope if the challenge names none.
    pub default_scope: &'a str,
}

#[derive(Deserialize)]
struct TokenResponse {
    token: Option<String>,
    access_token: Option<String>,
}

impl Login<'_> {
    /// The value of `Authorization` for a 401 with these headers. `None` if there is nothing to offer.
    pub async fn respond(&self, headers: &HeaderMap) -> Result<Option<HeaderValue>, RequestError> {
        let values = headers.get_all(header::WWW_AUTHENTICATE).iter();
        let challenges: Vec<_> = values.flat_map(|value| challenge::parse(&String::from_utf8_lossy(value.as_bytes()))).collect();
        let find = |scheme: &str| challenges.iter().find(|challenge| challenge.scheme.eq_ignore_ascii_case(scheme));
        let authorization = match (find("bearer"), find("basic"), self.credentials) {
            (Some(challenge), ..) => {
                let token = self.fetch_token(challenge).await.map_err(|failure| failure.preceded_by("failed to get a token"))?;
                format!("Bearer {token}")
            }
            (None, Some(_), Some(login)) => {
                format!("Basic {}", STANDARD.encode(format!("{}:{}", login.username, login.password)))
            }
            _ => return Ok(None),
        };
        let value = HeaderValue::try_from(authorization);
        let mut value =
            value.map_err(|_| RequestError::protocol("the token has a character that HTTP does not allow".to_owned()))?;
        value.set_sensitive(true);
        Ok(Some(value))
    }

    async fn fetch_token(&self, challenge: &Challenge) -> Result<String, RequestError> {
        let parameter = |name: &str| challenge.parameter(name).map(str::to_owned);
        let realm = parameter("realm").and_then(|realm| Url::parse(&realm).ok());
        let realm = realm
            .ok_or_else(|| RequestError::protocol("the authentication challenge does not name a token service".to_owned()))?;
        let service = parameter("service").map(|service| ("service", service));
        let scopes = parameter("scope").filter(|scopes| !scopes.is_empty()).unwrap_or_else(|| self.default_scope.to_owned());

        let each_scope: Vec<_> = scopes.split(' ').map(|scope| ("scope", scope)).collect();
        let get = self.client.get(realm.clone()).query(service.as_slice()).query(&each_scope);
        let post = |grant: &[(&str, &str)]| {
            let mut form = form_urlencoded::Serializer::new(String::new());
            form.extend_pairs(&service).extend_pairs([("scope", &*scopes), ("client_id", "trireme")]).extend_pairs(grant);
            self.client.post(realm.clone()).header(header::CONTENT_TYPE, "application/x-www-form-urlencoded").body(form.finish())
        };
        let Some(RegistryCredentials { username, password }) = self.credentials else { return self.ask(&realm, get).await };
        if username.is_empty() {
            return self.ask(&realm, post(&[("grant_type", "refresh_token"), ("refresh_token", password)])).await;
        }
        match self.ask(&realm, get.basic_auth(username, Some(password))).await {
            // The service knows only OAuth2.
            Err(RequestError {
                kind: RequestErrorKind::Status(StatusCode::NOT_FOUND | StatusCode::METHOD_NOT_ALLOWED), ..
            }) => self.ask(&realm, post(&[("grant_type", "password"), ("username", username), ("password", password)])).await,
            result => result,
        }
    }

    async fn ask(&self, realm: &Url, request: RequestBuilder) -> Result<String, RequestError> {
        let response = request
            .send()
            .await
            .map_err(|error| RequestError::from_transport(realm, self.proxies.address_for(realm.as_str()), error))?;
        if !response.status().is_success() {
            return Err(RequestError::from_response(response).await);
        }
        let reply =
            trireme_text::go_json::from_slice::<TokenResponse>(&read_body(response, MAX_TOKEN_RESPONSE_BYTES).await?).ok();
        let mut tokens = reply.into_iter().flat_map(|reply| [reply.access_token, reply.token]).flatten();
        tokens
            .find(|token| !token.is_empty())
            .ok_or_else(|| RequestError::protocol(format!("{} sent none", host_and_port(realm))))
    }
}
