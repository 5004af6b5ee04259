//! Clients for the server of a kubeconfig. They are kube's own, except that they verify certificates as kubectl does.

use std::{io, path::Path, sync::Arc};

use anyhow::{Context, Result, ensure};
use http::{Request, Response, Uri};
use hyper::body::{Body, Incoming};
use hyper_rustls::{FixedServerNameResolver, HttpsConnectorBuilder};
use hyper_timeout::TimeoutConnector;
use hyper_util::{
    client::legacy::{
        self,
        connect::{HttpConnector, proxy::Tunnel},
    },
    rt::{TokioExecutor, TokioIo},
};
use kube::{
    Client, Config,
    client::{ConfigExt, retry::RetryPolicy},
    config::{KubeConfigOptions, Kubeconfig},
};
use rustls::ClientConfig;
use tokio::net::TcpStream;
use tower::{
    BoxError, ServiceBuilder, ServiceExt,
    retry::RetryLayer,
    util::{BoxCloneService, BoxCloneSyncService},
};
use trireme_transport::{
    proxies::{self, Proxies},
    unverified_tls,
};
use trireme_x509::{Roots, tls};

/// Stands for no proxy. Without a `proxy-url`, kube reads the variables by its own rules.
const DIRECT: &str = "direct://none/";

/// Reads a kubeconfig. As with kubectl, an empty field counts as unset, and the token in a file may end with a line break.
pub async fn load(path: &Path, context: Option<String>) -> Result<Config> {
    let mut kubeconfig = Kubeconfig::read_from(path).with_context(|| format!("cannot read {}", path.display()))?;
    // kube has already turned an empty path into that of the directory.
    let unset_if_empty = |field: &mut Option<String>| drop(field.take_if(|text| text.is_empty() || Path::new(text).is_dir()));
    for cluster in kubeconfig.clusters.iter_mut().filter_map(|named| named.cluster.as_mut()) {
        unset_if_empty(&mut cluster.certificate_authority);
        unset_if_empty(&mut cluster.certificate_authority_data);
        unset_if_empty(&mut cluster.tls_server_name);
        unset_if_empty(&mut cluster.proxy_url);
    }
    for user in kubeconfig.auth_infos.iter_mut().filter_map(|named| named.auth_info.as_mut()) {
        unset_if_empty(&mut user.client_certificate);
        unset_if_empty(&mut user.client_certificate_data);
        unset_if_empty(&mut user.client_key);
        unset_if_empty(&mut user.token_file);
        unset_if_empty(&mut user.username);
        if user.client_certificate.is_none() && user.client_certificate_data.is_none() {
            user.client_key_data = None;
        }
        if let Some(token) = user.token_file.as_ref().and_then(|file| trireme_text::read_file(Path::new(file)).ok())
            && token.trim() != token
        {
            user.token = Some(token.trim().into());
            user.token_file = None;
        }
    }
    configure(kubeconfig, context).await.with_context(|| format!("cannot use {}", path.display()))
}

/// As with kubectl, the proxy is the kubeconfig's `proxy-url`, or else `HTTPS_PROXY` unless `NO_PROXY` has the server.
pub async fn configure(mut kubeconfig: Kubeconfig, context: Option<String>) -> Result<Config> {
    let proxies = Proxies::from_environment();
    for cluster in kubeconfig.clusters.iter_mut().filter_map(|named| named.cluster.as_mut()) {
        if cluster.proxy_url.is_none() {
            let server = cluster.server.as_ref().and_then(|server| server.parse().ok());
            cluster.proxy_url = Some(server.and_then(|server| proxies.variable_for(&server)).unwrap_or(DIRECT).to_owned());
        }
    }
    let mut config =
        Config::from_custom_kubeconfig(kubeconfig, &KubeConfigOptions { context, ..KubeConfigOptions::default() }).await?;
    config.proxy_url.take_if(|url| *url == DIRECT);
    Ok(config)
}

pub fn connect(config: &Config) -> Result<Client> {
    let retries = config.default_retry.then(|| RetryLayer::new(RetryPolicy::server_retry()));
    Ok(Client::new(ServiceBuilder::new().option_layer(retries).service(service(config)?), &config.default_namespace))
}

/// Sends each request once, so that its body need not be in memory.
pub fn service<B>(config: &Config) -> Result<BoxCloneService<Request<B>, Response<Incoming>, BoxError>>
where
    B: Body<Data: Send, Error: Into<BoxError>> + Send + Unpin + 'static,
{
    let mut https = HttpsConnectorBuilder::new().with_tls_config(tls_config(config)?).https_or_http();
    if let Some(name) = &config.tls_server_name {
        let name = name.clone().try_into().context("the tls-server-name is not a valid name")?;
        https = https.with_server_name_resolver(FixedServerNameResolver::new(name));
    }
    let mut connector = TimeoutConnector::new(https.enable_http1().wrap_connector(tcp_connector(config)?));
    connector.set_connect_timeout(config.connect_timeout);
    connector.set_read_timeout(config.read_timeout);
    connector.set_write_timeout(config.write_timeout);
    connector.set_reset_reader_on_write(config.reset_reader_on_write);
    let connections = legacy::Client::builder(TokioExecutor::new()).build(connector);
    let layers = ServiceBuilder::new().layer(config.base_uri_layer()).option_layer(config.auth_layer()?);
    Ok(BoxCloneService::new(layers.layer(config.extra_headers_layer()?).map_err(BoxError::from).service(connections)))
}

/// Connects to the server directly, or through the proxy of `config`.
fn tcp_connector(config: &Config) -> Result<BoxCloneSyncService<Uri, TokioIo<TcpStream>, BoxError>> {
    let mut direct = HttpConnector::new();
    direct.enforce_http(false);
    let Some(url) = &config.proxy_url else { return Ok(BoxCloneSyncService::new(direct.map_err(BoxError::from))) };
    let proxy = proxies::parse(&url.to_string()).context("the proxy's URL is invalid; expected one such as http://proxy:3128")?;
    let address = proxy.uri().to_string();
    ensure!(
        proxy.uri().scheme_str() == Some("http"),
        "{address} is not an HTTP proxy; add the server to NO_PROXY, or use another proxy"
    );
    let mut tunnel = Tunnel::new(proxy.uri().clone(), direct);
    if let Some(credentials) = proxy.basic_auth() {
        tunnel = tunnel.with_auth(credentials.clone());
    }
    let explain = move |error| BoxError::from(io::Error::other(format!("cannot connect through the proxy {address}: {error}")));
    Ok(BoxCloneSyncService::new(tunnel.map_err(explain)))
}

/// With the user's certificate, if the kubeconfig has one.
pub fn tls_config(config: &Config) -> Result<ClientConfig> {
    let mut tls_config = config.rustls_client_config()?;
    let verifier = if config.accept_invalid_certs { unverified_tls::verifier() } else { tls::server_verifier(roots(config)?) };
    tls_config.dangerous().set_certificate_verifier(verifier);
    Ok(tls_config)
}

/// The CAs of the kubeconfig, or those of the machine if it has none.
pub fn roots(config: &Config) -> Result<Arc<Roots>> {
    let mut roots = match (&config.root_cert, &config.root_cert_file) {
        (None, None) => return Ok(Roots::of_machine()),
        (None, Some(path)) => {
            Roots::from_pem(&trireme_text::read_file(path).with_context(|| format!("cannot read {}", path.display()))?)
        }
        (Some(_), _) => Roots::default(),
    };
    roots.extend(config.root_cert.iter().flatten());
    Ok(Arc::new(roots))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn empty_fields_and_a_line_break_after_the_token_are_ignored() {
        trireme_transport::tls::install_provider();
        let directory = tempfile::tempdir().unwrap();
        let text = r#"
current-context: a
contexts: [{ name: a, context: { cluster: a, user: a } }]
clusters: [{ name: a, cluster: { server: "https://a.test", certificate-authority: "", tls-server-name: "" } }]
users: [{ name: a, user: { tokenFile: token, client-certificate-data: "", client-key-data: "" } }]
"#;
        std::fs::write(directory.path().join("config"), text).unwrap();
        std::fs::write(directory.path().join("token"), "secret\n").unwrap();
        let config = load(&directory.path().join("config"), None).await.unwrap();
        assert!(config.auth_info.token.is_some() && config.auth_info.token_file.is_none());
        connect(&config).unwrap();
    }
}
