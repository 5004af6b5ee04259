//! Lists the hosts of a registry, from the node's flags and from the directories of containerd and Docker
//! (`core/remotes/docker/config/hosts.go` in containerd).

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use url::Url;

use super::{
    host::{ClientCertificate, Host, host_and_port},
    hosts_file,
    options::RegistryOptions,
};
use crate::image::{ImageError, reference::is_loopback};

/// The settings of registries without a directory of their own.
const DEFAULT_DIR: &str = "_default";

/// The mirrors of a registry in their order, and then its server.
pub(super) fn hosts_of(options: &RegistryOptions, registry: &str) -> Result<Vec<Host>, ImageError> {
    let mut hosts = Vec::new();
    for mirror in options.mirrors.get(registry).into_iter().flatten() {
        hosts.extend(configured_hosts(options, mirror)?.pop());
    }
    hosts.extend(configured_hosts(options, registry)?);
    Ok(hosts)
}

fn configured_hosts(options: &RegistryOptions, registry: &str) -> Result<Vec<Host>, ImageError> {
    let mut hosts = match find_dir(options, registry) {
        Some(dir) => read_dir(&dir)?,
        None => vec![Host::default()],
    };
    for host in &mut hosts {
        if host.roots.is_empty() {
            let is_insecure = is_loopback(registry) || options.insecure.iter().any(|insecure| insecure == registry);
            host.tls.skip_verify |= is_insecure;
            host.roots = default_roots(registry, if is_insecure { &["https", "http"] } else { &["https"] })?;
        } else {
            host.tls.skip_verify |=
                options.insecure.iter().any(|insecure| host.roots.iter().any(|root| host_and_port(root) == insecure));
        }
    }
    Ok(hosts)
}

fn default_roots(registry: &str, schemes: &[&str]) -> Result<Vec<Url>, ImageError> {
    let server = if registry == "docker.io" { "registry-1.docker.io" } else { registry };
    let roots: Result<_, _> = schemes.iter().map(|scheme| Url::parse(&format!("{scheme}://{server}/v2"))).collect();
    roots.map_err(|error| ImageError::Invalid(format!("{registry:?} is not the address of a registry: {error}")))
}

fn find_dir(options: &RegistryOptions, registry: &str) -> Option<PathBuf> {
    // containerd also takes `host_port_`, for file systems without colons.
    let without_colon = registry.rsplit_once(':').map(|(host, port)| format!("{host}_{port}_"));
    let names = without_colon.into_iter().chain([registry, DEFAULT_DIR].map(str::to_owned));
    let mut dirs = names.flat_map(|name| options.config_dirs.iter().map(move |dir| dir.join(&name)));
    dirs.find(|dir| dir.is_dir())
}

fn read_dir(dir: &Path) -> Result<Vec<Host>, ImageError> {
    let path = dir.join("hosts.toml");
    let text = match trireme_text::read_file(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => String::new(),
        text => text.map_err(ImageError::io_at("read", &path))?,
    };
    if text.is_empty() {
        return Ok(vec![read_certificate_files(dir).map_err(ImageError::io_at("list", dir))?]);
    }
    hosts_file::parse(&text, dir).map_err(|problem| ImageError::Invalid(format!("{} is invalid: {problem}", path.display())))
}

/// Docker's layout: `*.crt` are CAs, and `*.cert` with `*.key` are the client's certificates.
fn read_certificate_files(dir: &Path) -> io::Result<Host> {
    let mut files = fs::read_dir(dir)?.map(|entry| Ok(entry?.path())).collect::<io::Result<Vec<_>>>()?;
    files.sort();
    let mut host = Host::default();
    for file in files.into_iter().filter(|file| !file.is_dir()) {
        match file.extension().and_then(|extension| extension.to_str()) {
            Some("crt") => host.tls.ca_certificates.push(file),
            Some("cert") => {
                let key = Some(file.with_extension("key")).filter(|key| key.exists()).unwrap_or_else(|| file.clone());
                host.tls.client_certificates.push(ClientCertificate { certificate: file, key });
            }
            _ => {}
        }
    }
    Ok(host)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flags_and_directories_decide_which_hosts_are_asked() {
        let dir = tempfile::tempdir().unwrap();
        for (name, file, text) in [
            ("containerd/_default", "hosts.toml", "[host.'https://all.example']"),
            ("containerd/a.example_5000_", "hosts.toml", "server = 'http://a.internal'"),
            ("docker/b.example", "ca.crt", ""),
        ] {
            fs::create_dir_all(dir.path().join(name)).unwrap();
            fs::write(dir.path().join(name).join(file), text).unwrap();
        }
        let options = RegistryOptions {
            insecure: vec!["cache:5000".to_owned()],
            mirrors: [("docker.io".to_owned(), vec!["cache:5000".to_owned()])].into(),
            config_dirs: ["containerd", "docker"].map(|name| dir.path().join(name)).into(),
            ..RegistryOptions::default()
        };
        for (registry, expected) in [
            ("docker.io", "https://cache:5000/v2 http://cache:5000/v2 https://all.example/v2 https://registry-1.docker.io/v2"),
            ("a.example:5000", "http://a.internal/v2"),
            ("b.example", "https://b.example/v2"),
            ("[::1]:5000", "https://all.example/v2 https://[::1]:5000/v2 http://[::1]:5000/v2"),
        ] {
            let hosts = hosts_of(&options, registry).unwrap();
            let roots: Vec<&str> = hosts.iter().flat_map(|host| &host.roots).map(Url::as_str).collect();
            assert_eq!(roots.join(" "), expected);
        }
        let skips: Vec<bool> = hosts_of(&options, "docker.io").unwrap().iter().map(|host| host.tls.skip_verify).collect();
        assert_eq!(skips, [true, false, false]);
    }
}
