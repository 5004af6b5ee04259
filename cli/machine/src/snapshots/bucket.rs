//! A directory in a bucket of an S3-compatible store.

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::{Context, Result, bail, ensure};
use reqwest::{Body, Client, RequestBuilder, Response, header::CONTENT_LENGTH, redirect};
use rusty_s3::{Credentials, S3Action, UrlStyle, actions::ListObjectsV2};
use tokio::io::AsyncWriteExt;
use tokio_util::io::ReaderStream;
use trireme_x509::{Roots, tls};
use url::Url;

use crate::environment;

/// How long a signed request is valid. The store checks that when the request starts.
const SIGNATURE_LIFETIME: Duration = Duration::from_secs(900);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(3600);
const UPLOAD_CHUNK_BYTES: usize = 256 << 10;

/// Stores without regions expect this one.
const DEFAULT_REGION: &str = "us-east-1";

/// How to reach an S3-compatible store.
#[derive(Clone, Debug, Default)]
pub struct S3Settings {
    pub endpoint: Option<String>,
    pub region: Option<String>,
    /// Without it, the keys come from the variables `AWS_…`.
    pub credentials_file: Option<PathBuf>,
}

pub struct Bucket {
    bucket: rusty_s3::Bucket,
    /// Empty, or with a slash at the end.
    prefix: String,
    credentials_file: Option<PathBuf>,
    client: Client,
}

impl Bucket {
    /// `path` is `BUCKET` or `BUCKET/PREFIX`. Sends no request.
    ///
    /// # Errors
    /// When a setting is invalid, or there are no keys.
    pub(super) fn new(path: &str, S3Settings { endpoint, region, credentials_file }: S3Settings) -> Result<Self> {
        let endpoint = endpoint.context("specify the object store's URL with --snapshot-s3-endpoint")?;
        let endpoint: Url =
            endpoint.parse().context("--snapshot-s3-endpoint must be a URL such as https://s3.eu-west-1.amazonaws.com")?;
        let region = region.unwrap_or_else(|| DEFAULT_REGION.to_owned());
        let (name, dir) = path.split_once('/').unwrap_or((path, ""));
        let is_name = !name.is_empty() && name.chars().all(|letter| letter.is_ascii_alphanumeric() || "-._".contains(letter));
        ensure!(is_name, "{name:?} is not the name of a bucket; expected s3://BUCKET/FOLDER");
        let prefix = dir.split('/').filter(|part| !part.is_empty()).map(|part| format!("{part}/")).collect();
        let bucket = rusty_s3::Bucket::new(endpoint, UrlStyle::Path, name.to_owned(), region);
        let bucket = bucket.context("the endpoint must be a URL such as https://s3.eu-west-1.amazonaws.com")?;
        let tls = tls::client(tls::server_verifier(Roots::of_machine())).with_no_client_auth();
        let client = Client::builder().tls_backend_preconfigured(tls).redirect(redirect::Policy::none()).timeout(REQUEST_TIMEOUT);
        let bucket = Self { bucket, prefix, credentials_file, client: client.build()? };
        bucket.credentials()?;
        Ok(bucket)
    }

    /// Read for each request, because keys are replaced.
    fn credentials(&self) -> Result<Credentials> {
        let Some(path) = &self.credentials_file else {
            // A command does not have the variables of the services.
            return Credentials::from_env()
                .or_else(credentials_of_services)
                .context("the bucket needs keys; specify their file with --snapshot-s3-credentials");
        };
        let text = trireme_text::read_file(path).with_context(|| format!("cannot read {}", path.display()))?;
        parse_credentials(&text).with_context(|| format!("{} needs aws_access_key_id and aws_secret_access_key", path.display()))
    }

    pub(super) async fn list(&self) -> Result<Vec<String>> {
        let credentials = self.credentials()?;
        let mut names = Vec::new();
        let mut next_page: Option<String> = None;
        loop {
            let mut action = self.bucket.list_objects_v2(Some(&credentials));
            action.with_prefix(format!("{}trireme-", self.prefix));
            if let Some(token) = next_page.take() {
                action.with_continuation_token(token);
            }
            let text = self.send(self.client.get(action.sign(SIGNATURE_LIFETIME))).await?;
            let page = ListObjectsV2::parse_response(&text).context("cannot parse the bucket listing")?;
            // Stores percent-encode the keys in different ways. The names of snapshots have no character that any of them
            // changes.
            names.extend(page.contents.iter().filter_map(|object| own_name(&object.key, &self.prefix)));
            next_page = page.next_continuation_token;
            if next_page.is_none() {
                return Ok(names);
            }
        }
    }

    pub(super) async fn put(&self, name: &str, path: &Path) -> Result<()> {
        let file = tokio::fs::File::open(path).await.with_context(|| format!("cannot read {}", path.display()))?;
        let length = file.metadata().await?.len();
        let url = self.bucket.put_object(Some(&self.credentials()?), &format!("{}{name}", self.prefix)).sign(SIGNATURE_LIFETIME);
        let body = Body::wrap_stream(ReaderStream::with_capacity(file, UPLOAD_CHUNK_BYTES));
        self.send(self.client.put(url).header(CONTENT_LENGTH, length).timeout(TRANSFER_TIMEOUT).body(body)).await.map(drop)
    }

    pub(super) async fn get(&self, name: &str, target: &Path) -> Result<()> {
        let url = self.bucket.get_object(Some(&self.credentials()?), &format!("{}{name}", self.prefix)).sign(SIGNATURE_LIFETIME);
        let mut response = self.start(self.client.get(url).timeout(TRANSFER_TIMEOUT)).await?;
        let cannot_write = || format!("cannot write {}", target.display());
        let mut file = tokio::fs::File::create(target).await.with_context(cannot_write)?;
        while let Some(chunk) = response.chunk().await.map_err(reqwest::Error::without_url).context("the download broke")? {
            file.write_all(&chunk).await.with_context(cannot_write)?;
        }
        file.flush().await.with_context(cannot_write)
    }

    pub(super) async fn delete(&self, name: &str) -> Result<()> {
        let key = format!("{}{name}", self.prefix);
        let url = self.bucket.delete_object(Some(&self.credentials()?), &key).sign(SIGNATURE_LIFETIME);
        self.send(self.client.delete(url)).await.map(drop)
    }

    async fn send(&self, request: RequestBuilder) -> Result<String> {
        Ok(self.start(request).await?.text().await.map_err(reqwest::Error::without_url)?)
    }

    /// Errors have neither the URL nor the whole response, because both hold the signature.
    async fn start(&self, request: RequestBuilder) -> Result<Response> {
        let base = self.bucket.base_url();
        let response =
            request.send().await.map_err(reqwest::Error::without_url).with_context(|| format!("cannot reach {base}"))?;
        let status = response.status();
        if status.is_success() {
            return Ok(response);
        }
        let text = response.text().await.unwrap_or_default();
        let code = text.split_once("<Code>").and_then(|(_, rest)| rest.split_once('<')).map_or("", |(code, _)| code);
        bail!("{base} answers {status} {code}")
    }
}

/// The name of an object that is directly in the directory `prefix`.
fn own_name(encoded_key: &str, prefix: &str) -> Option<String> {
    let key = encoded_key.replace("%2F", "/");
    let is_direct = key.matches('/').count() == prefix.matches('/').count();
    if !is_direct {
        return None;
    }
    key.rsplit('/').next().map(str::to_owned)
}

/// Takes the profile `default` of a file as AWS' tools write it, or the lines before the first profile.
fn parse_credentials(text: &str) -> Option<Credentials> {
    let value = |wanted: &str| {
        let mut is_default = true;
        text.lines().map(str::trim).find_map(|line| {
            if line.starts_with('[') {
                is_default = line == "[default]";
            }
            let (name, value) = line.split_once('=')?;
            (is_default && name.trim().eq_ignore_ascii_case(wanted)).then(|| value.trim().trim_matches('"'))
        })
    };
    let key = value("aws_access_key_id")?;
    let secret = value("aws_secret_access_key")?;
    Some(match value("aws_session_token") {
        Some(token) => Credentials::new_with_token(key, secret, token),
        None => Credentials::new(key, secret),
    })
}

/// The credentials in the environment file of this machine's services.
fn credentials_of_services() -> Option<Credentials> {
    parse_credentials(&trireme_text::read_file(Path::new(environment::FILE)).ok()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_come_from_the_default_profile_or_from_lines_of_variables() {
        for text in [
            "[other]\naws_access_key_id = no\n\n[default]\n# ours\naws_access_key_id = id\r\naws_secret_access_key=a+b=\n",
            "AWS_ACCESS_KEY_ID=id\nAWS_SECRET_ACCESS_KEY=\"a+b=\"",
        ] {
            let credentials = parse_credentials(text).unwrap();
            assert_eq!((credentials.key(), credentials.secret()), ("id", "a+b="));
        }
        assert!(parse_credentials("[other]\naws_access_key_id=id\naws_secret_access_key=secret").is_none());
    }

    #[test]
    fn objects_in_deeper_directories_are_not_ours() {
        assert_eq!(own_name("my+backups%2Ftrireme-1", "my backups/").as_deref(), Some("trireme-1"));
        assert_eq!(own_name("trireme-1", "").as_deref(), Some("trireme-1"));
        assert_eq!(own_name("trireme-old/trireme-1", ""), None);
    }
}
