//! The images of nodes that each have their own. Requests reach the agents through the masters.

use std::{collections::BTreeMap, path::Path, time::Duration};

use anyhow::{Context, Result, anyhow, bail, ensure};
use axum::body::Body;
use comfy_table::{Table, presets};
use futures::{StreamExt, stream};
use http::{Method, Request, Response};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use k8s_openapi::api::core::v1::Node;
use kube::{Config, ResourceExt};
use serde_json::{Value, json};
use tokio::time::timeout;
use tokio_util::io::ReaderStream;
use tower::ServiceExt;
use trireme_admin::listing;
use trireme_containers::{
    files::remove_tree,
    image::{ImageReference, ImageStore},
};
use trireme_controlloop::client::kubeconfig;
use trireme_machine::kubelet::is_of_kubelet;
use trireme_nodeagent::server::images::ListedImage;
use trireme_output::{OutputFormat, remark, say};
use trireme_primitives::plural::counted;
use url::form_urlencoded::Serializer;

use crate::cli::{ImageListArgs, ImageLoadArgs, ImageRemoveArgs};

const CONCURRENT_NODES: usize = 8;
const CHUNK_BYTES: usize = 256 << 10;
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(120);
const LOAD_TIMEOUT: Duration = Duration::from_secs(3600);

/// The nodes that have answered with each image, and what went wrong on the others.
#[derive(Default)]
struct Responses {
    nodes_by_image: BTreeMap<ListedImage, Vec<String>>,
    failures: Vec<String>,
}

impl Responses {
    fn finish(self) -> Result<()> {
        ensure!(self.failures.is_empty(), "{}", self.failures.join("; "));
        Ok(())
    }
}

/// The names with a tag, or else those with a digest.
pub fn shown_names<'a>(names: impl IntoIterator<Item = &'a String> + Copy) -> impl Iterator<Item = &'a String> {
    let has_tag = names.into_iter().any(|name| !name.contains('@'));
    names.into_iter().filter(move |name| !has_tag || !name.contains('@'))
}

async fn ask_all(config: &Config, method: Method, query: &str, archive: Option<&Path>) -> Result<Responses> {
    let nodes = listing::list::<Node>(&kubeconfig::connect(config)?).await?;
    let (kubelets, agents): (Vec<Node>, Vec<Node>) = nodes.into_iter().partition(is_of_kubelet);
    ensure!(!agents.is_empty(), "the cluster has no nodes with Trireme's node agent");
    if !kubelets.is_empty() {
        remark!("Skipping {} with a kubelet, whose runtime manages its own images.", counted(kubelets.len(), "node"));
    }
    let asking = stream::iter(agents.iter().map(ResourceExt::name_any));
    let asking = asking.map(async |node| (ask(config, &node, method.clone(), query, archive).await, node));
    let mut responses = Responses::default();
    for (response, node) in asking.buffered(CONCURRENT_NODES).collect::<Vec<_>>().await {
        match response {
            Ok(images) => {
                for image in images {
                    responses.nodes_by_image.entry(image).or_default().push(node.clone());
                }
            }
            Err(error) => responses.failures.push(format!("{node}: {error:#}")),
        }
    }
    Ok(responses)
}

async fn ask(config: &Config, node: &str, method: Method, query: &str, archive: Option<&Path>) -> Result<Vec<ListedImage>> {
    let body = match archive {
        Some(path) => {
            let file = tokio::fs::File::open(path).await.with_context(|| format!("cannot read {}", path.display()))?;
            Body::from_stream(ReaderStream::with_capacity(file, CHUNK_BYTES))
        }
        None => Body::empty(),
    };
    let request = Request::builder().method(method).uri(format!("/api/v1/nodes/{node}/proxy/images?{query}")).body(body)?;
    let limit = if archive.is_some() { LOAD_TIMEOUT } else { RESPONSE_TIMEOUT };
    let response = timeout(limit, send(config, request)).await.with_context(|| format!("no response within {limit:?}"))??;
    let status = response.status();
    let bytes = response.into_body().collect().await?.to_bytes();
    if status.is_success() {
        return serde_json::from_slice(&bytes).context("cannot read the response");
    }
    match serde_json::from_slice::<Value>(&bytes) {
        Ok(refusal) => bail!("{}", refusal["message"].as_str().unwrap_or_default()),
        Err(_) if status == http::StatusCode::NOT_FOUND => bail!("it runs an older trireme"),
        Err(_) => bail!("{}", String::from_utf8_lossy(&bytes).replace(char::is_control, " ")),
    }
}

/// kube's own client would need the whole body in memory.
async fn send(config: &Config, request: Request<Body>) -> Result<Response<Incoming>> {
    kubeconfig::service(config)?.oneshot(request).await.map_err(|error| anyhow!(error))
}

fn query_of(key: &str, values: &[String]) -> String {
    Serializer::new(String::new()).extend_pairs(values.iter().map(|value| (key, value))).finish()
}

/// The value of `--name` with its registry and tag. The image may already have other names.
pub fn full_name(args: &ImageLoadArgs) -> Option<String> {
    Some(ImageReference::parse(args.name.as_ref()?).ok()?.to_string())
}

pub async fn load(args: &ImageLoadArgs) -> Result<()> {
    let config = args.cluster.config().await?;
    let scratch = std::env::temp_dir().join(format!("trireme-image-{}", uuid::Uuid::new_v4()));
    let loading = async {
        trireme_transport::certificates::create_private_dir(&scratch)?;
        let query = match &args.name {
            Some(name) => query_of("as", std::slice::from_ref(name)),
            None => query_of("name", &ImageStore::open(&scratch, "names")?.names_in(&args.file)?),
        };
        let packed = scratch.join("layout.tar");
        if args.file.is_dir() {
            let mut archive = tar::Builder::new(std::fs::File::create(&packed)?);
            archive.append_dir_all(".", &args.file).and_then(|()| archive.finish())?;
        }
        ask_all(&config, Method::POST, &query, Some(if args.file.is_dir() { &packed } else { &args.file })).await
    };
    let responses = loading.await.with_context(|| format!("cannot load {}", args.file.display()));
    remove_tree(&scratch).with_context(|| format!("cannot delete {}", scratch.display()))?;
    let responses = responses?;
    let given_name = full_name(args);
    for (image, nodes) in &responses.nodes_by_image {
        let name = given_name.as_ref().or_else(|| shown_names(&image.names).next()).map_or("the image", String::as_str);
        say!("{name} is on {} ({})", counted(nodes.len(), "node"), image.id);
    }
    responses.finish()
}

pub async fn list(args: &ImageListArgs) -> Result<()> {
    let responses = ask_all(&args.cluster.config().await?, Method::GET, "", None).await?;
    let images = responses.nodes_by_image.iter();
    if args.output == OutputFormat::Json {
        let rows =
            images.map(|(it, nodes)| json!({ "id": it.id, "names": it.names, "sizeBytes": it.size_bytes, "nodes": nodes }));
        say!("{}", serde_json::to_string_pretty(&rows.collect::<Vec<_>>())?);
        return responses.finish();
    }
    let mut table = Table::new();
    table.load_style(presets::NOTHING).set_header(["NAME", "ID", "SIZE", "NODES"]);
    for (image, nodes) in images {
        for name in shown_names(&image.names) {
            table.add_row([name, &image.id, &format!("{:.1} MB", image.size_bytes as f64 / 1e6), &nodes.len().to_string()]);
        }
    }
    say!("{table}");
    responses.finish()
}

pub async fn remove(args: &ImageRemoveArgs) -> Result<()> {
    let config = args.cluster.config().await?;
    for name in &args.names {
        let responses = ask_all(&config, Method::DELETE, &query_of("name", std::slice::from_ref(name)), None).await?;
        let nodes: usize = responses.nodes_by_image.values().map(Vec::len).sum();
        if nodes > 0 {
            say!("Removed {name} from {}.", counted(nodes, "node"));
        }
        responses.finish()?;
        ensure!(nodes > 0, "the nodes have no image {name}");
    }
    Ok(())
}
