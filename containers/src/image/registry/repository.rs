//! The manifests and blobs of one image. Each request goes to the registry's hosts in their order, until one has the response.

use http::{HeaderMap, HeaderValue, Method, StatusCode, header};
use reqwest::Response;

use super::{
    connection::{Connection, Request},
    failure::{RequestError, RequestErrorKind, read_body},
    hosts::hosts_of,
    options::RegistryOptions,
    retry::Attempts,
};
use crate::{
    image::{
        ImageError,
        manifest::{Descriptor, MAX_DOCUMENT_BYTES},
        reference::{ImageReference, is_sha256},
        stream::digest_of,
    },
    runtime::RegistryCredentials,
};

const MANIFEST_TYPES: &str = "application/vnd.docker.distribution.manifest.v2+json, \
    application/vnd.docker.distribution.manifest.list.v2+json, application/vnd.oci.image.manifest.v1+json, \
    application/vnd.oci.image.index.v1+json, */*";

pub(in crate::image) struct Repository {
    image: ImageReference,
    has_credentials: bool,
    connections: Vec<Connection>,
}

/// The manifest or index that a reference names.
pub(in crate::image) struct Resolved {
    pub digest: String,
    /// Its content, if the registry has sent it already.
    pub document: Option<Vec<u8>>,
}

/// What a request trusts a host with.
#[derive(Clone, Copy)]
enum Purpose {
    ResolveTag,
    FetchByDigest,
}

impl Repository {
    /// Reads the registry's settings. Blocking.
    pub fn open(
        options: &RegistryOptions,
        image: &ImageReference,
        credentials: Option<&RegistryCredentials>,
    ) -> Result<Repository, ImageError> {
        let hosts = hosts_of(options, &image.registry)?.into_iter();
        let connections = hosts.map(|host| Connection::new(host, options, image, credentials)).collect::<Result<_, _>>();
        let connections =
            connections.map_err(|problem| ImageError::Invalid(format!("registry {}: {problem}", image.registry)))?;
        Ok(Repository { image: image.clone(), has_credentials: credentials.is_some(), connections })
    }

    /// Asks with HEAD, which Docker Hub does not count as a pull. Also proves that the login may use the image.
    pub async fn resolve(&self) -> Result<Resolved, ImageError> {
        let (purpose, name) = match &self.image.digest {
            Some(digest) => (Purpose::FetchByDigest, digest.as_str()),
            None => (Purpose::ResolveTag, self.image.tag.as_deref().unwrap_or("latest")),
        };
        let resolved = self.ask(purpose, async |connection| {
            match connection.send(&manifest_request(Method::HEAD, name)).await {
                Ok(response) => {
                    if let Some(digest) = self.image.digest.clone().or_else(|| content_digest(&response)) {
                        return Ok(Resolved { digest, document: None });
                    }
                }
                // Some registries do not know HEAD, and the others explain a refusal only in the body.
                Err(RequestError { kind: RequestErrorKind::Status(status), .. })
                    if matches!(status.as_u16(), 400 | 403..=405 | 501) => {}
                Err(failure) => return Err(failure),
            }
            let document = fetch_document(connection, &manifest_request(Method::GET, name), self.image.digest.as_deref()).await?;
            Ok(Resolved { digest: digest_of(&document), document: Some(document) })
        });
        resolved.await
    }

    pub async fn manifest(&self, digest: &str) -> Result<Vec<u8>, ImageError> {
        check_digest(digest)?;
        let request = manifest_request(Method::GET, digest);
        self.ask(Purpose::FetchByDigest, async |connection| fetch_document(connection, &request, Some(digest)).await).await
    }

    /// A blob that fits into memory.
    pub async fn small_blob(&self, blob: &Descriptor) -> Result<Vec<u8>, ImageError> {
        check_digest(&blob.digest)?;
        let request = Request { method: Method::GET, path: format!("blobs/{}", blob.digest), headers: HeaderMap::new() };
        self.ask(Purpose::FetchByDigest, async |connection| fetch_document(connection, &request, Some(&blob.digest)).await).await
    }

    /// Asks for a blob from `offset` on. The response may start earlier.
    pub(super) async fn open_blob(&self, digest: &str, offset: u64) -> Result<Response, ImageError> {
        let mut headers = http::HeaderMap::new();
        if offset > 0
            && let Ok(range) = HeaderValue::try_from(format!("bytes={offset}-"))
        {
            headers.insert(header::RANGE, range);
        }
        let request = Request { method: Method::GET, path: format!("blobs/{digest}"), headers };
        self.ask(Purpose::FetchByDigest, async |connection| connection.send(&request).await).await
    }

    /// Only the last host gets further attempts: the next host is the faster remedy for a mirror that fails.
    async fn ask<T>(
        &self,
        purpose: Purpose,
        request: impl AsyncFn(&Connection) -> Result<T, RequestError>,
    ) -> Result<T, ImageError> {
        let is_capable = |connection: &&Connection| match purpose {
            Purpose::ResolveTag => connection.capabilities().resolve,
            Purpose::FetchByDigest => connection.capabilities().pull,
        };
        let capable: Vec<&Connection> = self.connections.iter().filter(is_capable).collect();
        let Some((last, mirrors)) = capable.split_last() else {
            let registry = &self.image.registry;
            return Err(ImageError::Invalid(format!("the hosts of {registry} need the capabilities \"pull\" and \"resolve\"")));
        };
        let mut mirror_failures = Vec::new();
        for mirror in mirrors {
            match request(mirror).await {
                Ok(response) => return Ok(response),
                Err(failure) => mirror_failures.push(failure),
            }
        }
        let mut attempts = Attempts::default();
        loop {
            match request(last).await {
                Ok(response) => return Ok(response),
                Err(failure) => attempts.wait_after(failure).await.map_err(|failure| self.error(&failure, &mirror_failures))?,
            }
        }
    }

    pub(super) fn error(&self, failure: &RequestError, mirror_failures: &[RequestError]) -> ImageError {
        let advice = match failure.kind {
            RequestErrorKind::Status(StatusCode::UNAUTHORIZED) if self.has_credentials => {
                "; check the image's name and the password"
            }
            RequestErrorKind::Status(StatusCode::UNAUTHORIZED) => {
                "; the image does not exist, or the pod needs an image pull secret"
            }
            _ => "",
        };
        let mirrors: String = mirror_failures.iter().map(|failure| format!(" (mirror: {failure})")).collect();
        let message = format!("failed to pull image \"{}\": {failure}{advice}{mirrors}", self.image);
        // Where only a mirror can be reached, it may accept the next login.
        let mirror_wants_login =
            mirror_failures.iter().any(|failure| failure.kind == RequestErrorKind::Status(StatusCode::UNAUTHORIZED));
        match failure.kind {
            RequestErrorKind::Protocol => ImageError::Invalid(message),
            _ if is_refusal(failure) || mirror_wants_login => ImageError::Refused(message),
            _ => ImageError::Unreachable(message),
        }
    }
}

fn is_refusal(failure: &RequestError) -> bool {
    matches!(failure.kind, RequestErrorKind::Status(status) if status.is_client_error()) && !failure.is_transient()
}

/// A manifest chooses these names, so only a digest may become part of a URL.
pub(super) fn check_digest(digest: &str) -> Result<(), ImageError> {
    if is_sha256(digest) { Ok(()) } else { Err(ImageError::Invalid(format!("{digest:?} is not a sha256 digest"))) }
}

fn manifest_request(method: Method, name: &str) -> Request {
    let headers = HeaderMap::from_iter([(header::ACCEPT, HeaderValue::from_static(MANIFEST_TYPES))]);
    Request { method, path: format!("manifests/{name}"), headers }
}

fn content_digest(response: &Response) -> Option<String> {
    let digest = response.headers().get("docker-content-digest")?.to_str().ok()?;
    is_sha256(digest).then(|| digest.to_owned())
}

async fn fetch_document(connection: &Connection, request: &Request, digest: Option<&str>) -> Result<Vec<u8>, RequestError> {
    let document = read_body(connection.send(request).await?, MAX_DOCUMENT_BYTES).await?;
    let found = digest_of(&document);
    match digest {
        Some(wanted) if wanted != found => Err(RequestError::protocol(format!("the content of {wanted} has digest {found}"))),
        _ => Ok(document),
    }
}
