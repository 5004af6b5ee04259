//! Container images of real applications, for tests and examples. Their packages are unpacked, not installed: nothing changes on
//! this machine, and no service starts.

use std::{
    fs,
    os::unix::fs::symlink,
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Context, Result, ensure};
use clap::{Args, builder::PossibleValuesParser};
use serde_json::json;

use crate::{image_archive, packages, process, workspace};

#[derive(Debug, Args)]
pub struct ImagesArgs {
    /// The images to build, unless they are in the cache [default: all].
    #[arg(value_parser = PossibleValuesParser::new(RECIPES.iter().map(|recipe| recipe.name)))]
    pub names: Vec<String>,
}

#[derive(Debug)]
struct Recipe {
    name: &'static str,
    /// The image also gets what these packages depend on.
    packages: &'static [&'static str],
    /// Runs on this machine, in the image's root directory, after [`BASE_SCRIPT`].
    script: &'static str,
    entrypoint: &'static str,
}

const RECIPES: &[Recipe] = &[
    Recipe {
        name: "firewalls",
        packages: &["firewalld", "iptables", "ufw"],
        script: include_str!("../images/firewalls.sh"),
        entrypoint: "firewalld",
    },
    Recipe { name: "nginx", packages: &["nginx"], script: "", entrypoint: "nginx" },
    Recipe {
        name: "patroni",
        packages: &["patroni", "postgresql"],
        script: include_str!("../images/patroni.sh"),
        entrypoint: "patroni",
    },
    Recipe { name: "prometheus", packages: &[], script: include_str!("../images/prometheus.sh"), entrypoint: "prometheus" },
    Recipe {
        name: "rabbitmq",
        packages: &["rabbitmq-server"],
        script: include_str!("../images/rabbitmq.sh"),
        entrypoint: "rabbitmq-server",
    },
    Recipe { name: "redis", packages: &["redis-server"], script: "", entrypoint: "redis-server" },
    Recipe {
        name: "python",
        packages: &["gunicorn", "python3-flask", "python3-grpcio", "python3-redis"],
        script: "",
        entrypoint: "python3",
    },
    Recipe {
        name: "spark",
        packages: &["bash", "default-jre-headless", "python3"],
        script: include_str!("../images/spark.sh"),
        entrypoint: "spark-entrypoint",
    },
];

const BASE_PACKAGES: &[&str] = &["busybox-static", "dash"];
const BASE_SCRIPT: &str = include_str!("../images/base.sh");
/// How the names of large packages start that no image needs: the tools that install packages, translations, and PostgreSQL's
/// JIT.
const UNUSED_PACKAGES: &[&str] = &["dpkg", "perl", "libperl", "passwd", "locales", "libc-l10n", "libllvm", "libz3"];

/// Builds the images, and prints the path of each archive.
///
/// # Errors
/// When a package cannot be downloaded, or a script fails.
pub fn run(args: &ImagesArgs) -> Result<()> {
    for recipe in RECIPES.iter().filter(|recipe| args.names.is_empty() || args.names.iter().any(|name| name == recipe.name)) {
        let archive = build(recipe).with_context(|| format!("cannot build the image {}", recipe.name))?;
        println!("{}", archive.display());
    }
    Ok(())
}

fn build(recipe: &Recipe) -> Result<PathBuf> {
    let dir = workspace::cache()?.join("images").join(recipe.name);
    let archive = dir.join("image.tar");
    let defaults = json!({
        "Env": ["PATH=/usr/local/bin:/usr/sbin:/usr/bin"],
        "Entrypoint": [recipe.entrypoint],
        "User": "999",
        "WorkingDir": "/data",
    });
    let inputs = format!("{recipe:?} {defaults} {BASE_PACKAGES:?} {UNUSED_PACKAGES:?} {BASE_SCRIPT}");
    workspace::install_once(&dir, &inputs, |_| {
        image_archive::write(&archive, &format!("example.test/{}:1", recipe.name), &defaults, |root| {
            unpack(&with_dependencies(&[BASE_PACKAGES, recipe.packages].concat())?, root)?;
            run_script(BASE_SCRIPT, root)?;
            run_script(recipe.script, root)
        })
    })?;
    Ok(archive)
}

/// The packages that apt would install on an empty machine, without the unused ones.
fn with_dependencies(names: &[&str]) -> Result<Vec<String>> {
    for name in names {
        ensure!(packages::can_download(name)?, "it needs apt, and the package {name} of Debian or Ubuntu");
    }
    let empty_machine = ["-o", "Dir::State::status=/dev/null", "-o", "Dir::Cache::pkgcache="];
    let list = ["install", "-qq", "--print-uris", "--no-install-recommends", "-o", "Dir::Cache::archives=/nonexistent"];
    let lines = process::output(Command::new("apt-get").args(list).args(empty_machine).args(names))?;
    // Each line is `'URL' NAME_VERSION_ARCHITECTURE.deb SIZE HASH`.
    let all = lines.lines().filter_map(|line| line.split(' ').nth(1)?.split('_').next());
    Ok(all.filter(|name| !UNUSED_PACKAGES.iter().any(|unused| name.starts_with(unused))).map(str::to_owned).collect())
}

fn unpack(names: &[String], root: &Path) -> Result<()> {
    // Some packages use /lib and others /usr/lib. Both must be the same directory.
    for dir in ["bin", "sbin", "lib", "lib64"] {
        let target = Path::new("usr").join(dir);
        fs::create_dir_all(root.join(&target))?;
        symlink(target, root.join(dir))?;
    }
    process::run(Command::new("apt-get").args(["download", "-qq"]).args(names).current_dir(root))
        .context("the package lists may be out of date; run `apt-get update`")?;
    run_script("for deb in *.deb; do dpkg-deb --fsys-tarfile $deb | tar -x --keep-directory-symlink; rm $deb; done", root)
}

/// The script's output goes to standard error, because standard output is for the paths.
fn run_script(script: &str, root: &Path) -> Result<()> {
    let mut bash = Command::new("bash");
    process::run(bash.args(["-eu", "-o", "pipefail", "-c", script]).current_dir(root).stdout(std::io::stderr()))
}
