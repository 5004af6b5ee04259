//! `trireme image`: the images of the nodes. `load` needs no registry.
//!
//! Local nodes with the embedded runtime share one store, which the commands open themselves. All others are [`remote`].

mod remote;

use anyhow::{Context, Result, bail, ensure};
use comfy_table::{Table, presets};
use serde_json::json;
use trireme_admin::{api_args::ApiArgs, installed};
use trireme_containers::{choice::RuntimeChoice, image::ImageStore};
use trireme_localcluster::{layout::Layout, spec::ClusterSpec};
use trireme_output::{OutputFormat, say};

use crate::{
    cli::{ImageListArgs, ImageLoadArgs, ImageRemoveArgs},
    node::node_dir,
};

/// The name under which this command uses the shared image store.
const OWNER: &str = "image-load";

/// The runtime of the local nodes: the one that they chose if the cluster's is `auto`.
fn runtime(layout: &Layout, spec: &ClusterSpec) -> Result<RuntimeChoice> {
    for node in &spec.nodes {
        if let Some(found) = node_dir::read(&layout.process(&node.name))? {
            return Ok(found.runtime);
        }
    }
    Ok(spec.runtime)
}

/// The store that the cluster's nodes share, and their number. `None` if each has its own.
fn open_store(cluster: &ApiArgs) -> Result<Option<(ImageStore, usize)>> {
    if cluster.kubeconfig.is_some() || installed::is_meant(&cluster.dir) {
        return Ok(None);
    }
    let layout = Layout::find(cluster.dir.data_dir.as_deref())?;
    let spec = ClusterSpec::load_existing(&layout)?;
    match runtime(&layout, &spec)? {
        RuntimeChoice::Hollow => {
            bail!("the nodes of this cluster are simulated (`hollow`): they run no containers and need no images")
        }
        RuntimeChoice::Cri => Ok(None),
        RuntimeChoice::Embedded | RuntimeChoice::Auto => Ok(Some((ImageStore::open(&layout.images(), OWNER)?, spec.nodes.len()))),
    }
}

pub async fn load(args: ImageLoadArgs) -> Result<()> {
    let shared = open_store(&args.cluster)?;
    ensure!(args.file.exists(), "{} does not exist", args.file.display());
    let Some((store, nodes)) = shared else { return remote::load(&args).await };
    let given_name = remote::full_name(&args);
    let loading = trireme_system::spawn_blocking(move || {
        let loaded = match args.name {
            Some(name) => store.load(&args.file, &name).map(|image| vec![image]),
            None => store.load_all(&args.file),
        };
        loaded.with_context(|| format!("cannot load {}", args.file.display()))
    });
    for image in loading.await?? {
        let name = given_name.as_ref().or(image.references.iter().next()).map_or("the image", String::as_str);
        say!("{name} is on all {nodes} nodes ({})", image.id);
    }
    Ok(())
}

pub async fn list(args: &ImageListArgs) -> Result<()> {
    let Some((store, _)) = open_store(&args.cluster)? else { return remote::list(args).await };
    let images = store.list()?;
    if args.output == OutputFormat::Json {
        let rows = images
            .iter()
            .map(|it| json!({ "id": it.id, "names": it.references, "sizeBytes": it.size_bytes, "loaded": it.pinned }));
        say!("{}", serde_json::to_string_pretty(&rows.collect::<Vec<_>>())?);
        return Ok(());
    }
    let mut table = Table::new();
    table.load_style(presets::NOTHING);
    table.set_header(["NAME", "ID", "SIZE", "SOURCE"]);
    for image in &images {
        let size = format!("{:.1} MB", image.size_bytes as f64 / 1e6);
        let source = if image.pinned { "loaded" } else { "pulled" };
        for name in remote::shown_names(&image.references) {
            table.add_row([name, &image.id, &size, source]);
        }
    }
    say!("{table}");
    Ok(())
}

pub async fn remove(args: &ImageRemoveArgs) -> Result<()> {
    let Some((store, _)) = open_store(&args.cluster)? else { return remote::remove(args).await };
    for name in &args.names {
        ensure!(store.find(name)?.is_some(), "the nodes have no image {name}");
    }
    for name in &args.names {
        store.remove(name).with_context(|| format!("cannot remove {name}"))?;
        say!("Removed {name}.");
    }
    Ok(())
}
