//! Credential providers: programs on the node that return short-lived credentials for images (KEP-2133).

use std::{
    collections::{BTreeMap, HashMap},
    io,
    path::{Path, PathBuf},
    process::Stdio,
    time::Duration,
};

use jiff::Timestamp;
use k8s_openapi::api::core::v1::{Pod, ServiceAccount};
use kube::{Api, Client, ResourceExt};
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWriteExt},
    process::Command,
    sync::Mutex,
};
use trireme_containers::image::ImageReference;

pub use super::provider_config::ProviderConfigError;
use super::{
    login::{Login, Owner},
    pattern::{ImagePattern, matching},
    provider_config::{self, CacheDuration, CacheType, ProviderConfig},
    pull_secrets::DockerAuth,
};
use crate::{
    pod::model::spec,
    references::{
        tokens,
        tokens::{TokenKey, Tokens},
    },
};

const TIMEOUT: Duration = Duration::from_secs(60);
const MAX_OUTPUT_BYTES: u64 = 256 << 10;
const MAX_CACHED_RESPONSES: usize = 256;

pub struct CredentialProvider {
    config: ProviderConfig,
    program: PathBuf,
    /// The responses and when they expire, by caller and scope. Locked while the program runs, so that pods that start together
    /// run it once.
    cache: Mutex<HashMap<(String, String), (Timestamp, Response)>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Response {
    api_version: String,
    kind: String,
    cache_key_type: Scope,
    cache_duration: Option<CacheDuration>,
    auth: Option<BTreeMap<String, DockerAuth>>,
}

/// The images for which a response is valid.
#[derive(Clone, Copy, Deserialize)]
enum Scope {
    Image,
    Registry,
    Global,
}

/// In whose name the program is asked.
struct Caller {
    owner: Owner,
    /// Callers with the same key share responses.
    cache_key: String,
    /// Fields of the request.
    request: Value,
}

impl CredentialProvider {
    /// Loads the providers from a file or a directory.
    ///
    /// # Errors
    /// If the configuration is invalid, or one of its programs is not in the directory `programs`.
    pub fn load_all(configuration: &Path, programs: &Path) -> Result<Vec<Self>, ProviderConfigError> {
        let provider = |config: ProviderConfig| Self { program: programs.join(&config.name), config, cache: Mutex::default() };
        Ok(provider_config::load(configuration, programs)?.into_iter().map(provider).collect())
    }

    /// A provider that fails gives no logins. Only the agent's log has the reason, as the program may print secrets of the node.
    pub async fn logins(&self, client: &Client, pod: &Pod, image: &ImageReference, now: Timestamp) -> Vec<Login> {
        if !self.config.match_images.iter().any(|key| ImagePattern::parse(key).matches(image)) {
            return Vec::new();
        }
        let asking = async {
            let Some(caller) = self.caller(client, pod, now).await? else { return Ok(Vec::new()) };
            self.ask(caller, image, now).await
        };
        tokio::time::timeout(TIMEOUT, asking).await.unwrap_or_else(|late| Err(late.into())).unwrap_or_else(|error| {
            tracing::warn!(provider = self.config.name, %image, %error, "failed to get credentials from a provider");
            Vec::new()
        })
    }

    /// `None` if the provider is not for this pod.
    async fn caller(&self, client: &Client, pod: &Pod, now: Timestamp) -> io::Result<Option<Caller>> {
        let spec = spec(pod);
        let account = spec.service_account_name.as_deref().filter(|name| !name.is_empty());
        let (wanted, name) = match (&self.config.token_attributes, account) {
            (Some(wanted), Some(name)) => (wanted, name),
            (Some(wanted), None) if wanted.require_service_account => return Ok(None),
            _ => return Ok(Some(Caller { owner: Owner::Node, cache_key: String::new(), request: json!({}) })),
        };
        let accounts: Api<ServiceAccount> = Api::namespaced(client.clone(), &pod.namespace().unwrap_or_default());
        let account = accounts.get(name).await.map_err(io::Error::other)?;
        let required = &wanted.required_service_account_annotation_keys;
        if !required.iter().all(|key| account.annotations().contains_key(key)) {
            return Ok(None);
        }
        let keys = required.iter().chain(&wanted.optional_service_account_annotation_keys);
        let annotations: BTreeMap<_, _> = keys.filter_map(|key| account.annotations().get_key_value(key)).collect();
        let key = TokenKey { audience: Some(wanted.service_account_token_audience.clone()), seconds: 3600 };
        let token = tokens::current(client, pod, &key, &Tokens::new(), now).await.map_err(io::Error::other)?.text;
        let uid = account.uid().unwrap_or_default();
        Ok(Some(Caller {
            cache_key: json!([uid, annotations, (wanted.cache_type == CacheType::Token).then_some(&token)]).to_string(),
            owner: Owner::ServiceAccount { uid },
            request: json!({ "serviceAccountToken": token, "serviceAccountAnnotations": annotations }),
        }))
    }

    async fn ask(&self, caller: Caller, image: &ImageReference, now: Timestamp) -> io::Result<Vec<Login>> {
        let key = |scope| match scope {
            Scope::Image => (caller.cache_key.clone(), image.name()),
            Scope::Registry => (caller.cache_key.clone(), image.registry.clone()),
            Scope::Global => (caller.cache_key.clone(), String::new()),
        };
        let logins = |response: &Response| -> Vec<Login> {
            response.auth.iter().flat_map(|auth| matching(auth, image)).filter_map(|entry| entry.login(&caller.owner)).collect()
        };
        let mut cache = self.cache.lock().await;
        cache.retain(|_, (expires_at, _)| now < *expires_at);
        if let Some((_, known)) =
            [Scope::Image, Scope::Registry, Scope::Global].into_iter().find_map(|scope| cache.get(&key(scope)))
        {
            return Ok(logins(known));
        }
        let response = self.run(caller.request.clone(), image).await?;
        let found = logins(&response);
        // A token ends with its pod, so it must not be kept for the other pods of the account.
        let is_token = found.iter().any(|login| caller.request["serviceAccountToken"] == login.credentials.password);
        let CacheDuration(duration) = response.cache_duration.unwrap_or(self.config.default_cache_duration);
        if !is_token && !duration.is_zero() && cache.len() < MAX_CACHED_RESPONSES {
            cache.insert(key(response.cache_key_type), (now.checked_add(duration).unwrap_or(now), response));
        }
        Ok(found)
    }

    async fn run(&self, mut request: Value, image: &ImageReference) -> io::Result<Response> {
        request["apiVersion"] = json!(self.config.api_version);
        request["kind"] = json!("CredentialProviderRequest");
        request["image"] = json!(image.name());
        let mut child = Command::new(&self.program)
            .args(&self.config.args)
            .envs(self.config.env.iter().map(|variable| (&variable.name, &variable.value)))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .kill_on_drop(true)
            .spawn()?;
        let mut input = child.stdin.take().ok_or(io::ErrorKind::BrokenPipe)?;
        let send = async move { input.write_all(format!("{request}\n").as_bytes()).await };
        // A program need not read the request.
        let (_, output, problems) = tokio::join!(send, read(child.stdout.take()), read(child.stderr.take()));
        let status = child.wait().await?;
        if !status.success() {
            return Err(io::Error::other(format!("{status}: {}", String::from_utf8_lossy(&problems?).trim())));
        }
        // The parser's message could quote a password.
        let version = &self.config.api_version;
        let response = serde_json::from_slice::<Response>(&output?).ok();
        let response =
            response.filter(|response| response.api_version == *version && response.kind == "CredentialProviderResponse");
        response.ok_or_else(|| io::Error::other(format!("the output is not a valid CredentialProviderResponse of {version}")))
    }
}

async fn read(pipe: Option<impl AsyncRead + Unpin>) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    pipe.ok_or(io::ErrorKind::BrokenPipe)?.take(MAX_OUTPUT_BYTES).read_to_end(&mut bytes).await?;
    Ok(bytes)
}
