//! The requests of one pull to one host. Follows redirects, and logs in whenever a server sends a challenge.

use std::{
    cell::{OnceCell, RefCell},
    collections::{HashMap, HashSet},
    time::Duration,
};

use http::{HeaderMap, HeaderValue, Method, StatusCode, header};
use reqwest::{Client, Response, redirect};
use url::{Origin, Url};

use super::{
    failure::{RequestError, RequestErrorKind},
    host::{Capabilities, Host, host_and_port},
    login::Login,
    options::{Proxies, RegistryOptions, SetupError, use_proxies},
    tls,
};
use crate::{image::reference::ImageReference, runtime::RegistryCredentials};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(15);
/// For each read, not for a whole body.
const READ_TIMEOUT: Duration = Duration::from_secs(60);
/// The redirects and challenges of one request.
const MAX_STEPS: usize = 12;
const USER_AGENT: &str = concat!("trireme/", env!("CARGO_PKG_VERSION"));

pub(super) struct Request {
    pub method: Method,
    /// Below the repository: `manifests/…` or `blobs/…`.
    pub path: String,
    pub headers: HeaderMap,
}

pub(super) struct Connection {
    host: Host,
    image: ImageReference,
    credentials: Option<RegistryCredentials>,
    proxies: Proxies,
    /// Follows no redirects, as each server has an authorization of its own.
    client: Client,
    token_client: Client,
    /// The root that has responded, or why none has. A host that is down costs its timeout only once.
    reached: OnceCell<Result<Url, RequestError>>,
    authorizations: RefCell<HashMap<Origin, HeaderValue>>,
}

impl Connection {
    /// Connects to nothing yet.
    pub fn new(
        host: Host,
        options: &RegistryOptions,
        image: &ImageReference,
        credentials: Option<&RegistryCredentials>,
    ) -> Result<Connection, SetupError> {
        let tls = tls::client_config(&host.tls, ca_advice(options, &image.registry))?;
        Ok(Connection {
            client: build_client(&host, options, &tls, redirect::Policy::none())?,
            token_client: build_client(&host, options, &tls, redirect::Policy::default())?,
            host,
            image: image.clone(),
            credentials: credentials.cloned(),
            proxies: options.proxies.clone(),
            reached: OnceCell::new(),
            authorizations: RefCell::default(),
        })
    }

    pub fn capabilities(&self) -> Capabilities {
        self.host.capabilities
    }

    /// Returns only a successful response.
    pub async fn send(&self, request: &Request) -> Result<Response, RequestError> {
        if let Some(reached) = self.reached.get() {
            return self.follow(&reached.clone()?, request).await;
        }
        let mut refused: Option<RequestError> = None;
        for root in &self.host.roots {
            let url = self.url(root, &request.path);
            match self.send_once(root, &url, request).await {
                Err(failure) if failure.kind == RequestErrorKind::NoConnection => {
                    refused = Some(refused.map_or(failure.clone(), |first| first.followed_by(&failure.to_string())));
                }
                first => {
                    self.reached.get_or_init(|| Ok(root.clone()));
                    return self.follow_from(root, request, first?).await;
                }
            }
        }
        let failure = refused.unwrap_or_else(|| RequestError::protocol("the host has no address".to_owned()));
        self.reached.get_or_init(|| Err(failure.clone()));
        Err(failure)
    }

    async fn follow(&self, root: &Url, request: &Request) -> Result<Response, RequestError> {
        let first = self.send_once(root, &self.url(root, &request.path), request).await?;
        self.follow_from(root, request, first).await
    }

    async fn follow_from(&self, root: &Url, request: &Request, mut response: Response) -> Result<Response, RequestError> {
        let mut challengers = HashSet::new();
        for _ in 0..MAX_STEPS {
            let status = response.status();
            if status.is_success() {
                return Ok(response);
            }
            let url = response.url().clone();
            let next = match status {
                StatusCode::UNAUTHORIZED if challengers.insert(url.origin()) => {
                    self.log_in(root, &response).await?.then_some(url)
                }
                _ if status.is_redirection() => location(&response),
                _ => None,
            };
            let Some(next) = next else { return Err(RequestError::from_response(response).await) };
            response = self.send_once(root, &next, request).await?;
        }
        Err(RequestError::protocol(format!("{} redirects more than {MAX_STEPS} times", host_and_port(root))))
    }

    /// Returns whether there is a new authorization to try.
    async fn log_in(&self, root: &Url, challenge: &Response) -> Result<bool, RequestError> {
        let login = Login {
            client: &self.token_client,
            proxies: &self.proxies,
            credentials: if is_same_server(root, challenge.url()) { self.credentials.as_ref() } else { None },
            default_scope: &format!("repository:{}:pull", self.image.repository),
        };
        let Some(authorization) = login.respond(challenge.headers()).await? else { return Ok(false) };
        self.authorizations.borrow_mut().insert(challenge.url().origin(), authorization);
        Ok(true)
    }

    async fn send_once(&self, root: &Url, url: &Url, request: &Request) -> Result<Response, RequestError> {
        let mut headers = request.headers.clone();
        if is_same_server(root, url) {
            headers.extend(self.host.headers.clone());
        }
        if let Some(authorization) = self.authorizations.borrow().get(&url.origin()) {
            headers.insert(header::AUTHORIZATION, authorization.clone());
        }
        let response = self.client.request(request.method.clone(), url.clone()).headers(headers).send().await;
        response.map_err(|error| RequestError::from_transport(url, self.proxies.address_for(url.as_str()), error))
    }

    fn url(&self, root: &Url, path: &str) -> Url {
        let mut url = root.clone();
        url.set_path(&format!("{}/{}/{path}", root.path().trim_end_matches('/'), self.image.repository));
        // A mirror of several registries learns from this which one is meant.
        let host = host_and_port(root);
        if host != self.image.registry && host != "registry-1.docker.io" {
            url.query_pairs_mut().append_pair("ns", &self.image.registry);
        }
        url
    }
}

fn build_client(
    host: &Host,
    options: &RegistryOptions,
    tls: &rustls::ClientConfig,
    redirects: redirect::Policy,
) -> Result<Client, SetupError> {
    let builder = Client::builder()
        .tls_backend_preconfigured(tls.clone())
        .user_agent(USER_AGENT)
        .redirect(redirects)
        .connect_timeout(host.connect_timeout.unwrap_or(CONNECT_TIMEOUT))
        .read_timeout(READ_TIMEOUT);
    use_proxies(&options.proxies, builder)?.build().map_err(SetupError::Client)
}

/// Whether a URL may get the host's secrets. A redirect to an object store or to another port may not, an upgrade to HTTPS may.
fn is_same_server(root: &Url, url: &Url) -> bool {
    root.origin() == url.origin() || (url.scheme() == "https" && host_and_port(root) == host_and_port(url))
}

fn location(response: &Response) -> Option<Url> {
    response.url().join(response.headers().get(header::LOCATION)?.to_str().ok()?).ok()
}

fn ca_advice(options: &RegistryOptions, registry: &str) -> String {
    let dir = options.config_dirs.first().map(|dir| dir.join(registry));
    match dir {
        Some(dir) if dir.join("hosts.toml").exists() => {
            format!("set `ca` to the CA certificate in {}/hosts.toml", dir.display())
        }
        Some(dir) => format!("save the CA certificate as {}/ca.crt on the node", dir.display()),
        None => "add the CA certificate to the machine's trust store".to_owned(),
    }
}
