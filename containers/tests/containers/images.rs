//! Tests the image store. Unpacking sets owners and creates device nodes, so these tests need root.

use std::{
    os::unix::fs::{FileTypeExt, MetadataExt},
    path::{Path, PathBuf},
};

use axum::{
    extract::Request,
    http::{StatusCode, header},
    response::IntoResponse,
};
use serde_json::json;
use tar::{EntryType, Header};
use trireme_containers::{
    image::{
        ImageError, ImageRecord, ImageStore, RegistryOptions,
        build::{ImageBuilder, LayerBuilder},
    },
    runtime::RegistryCredentials,
};

struct TestStore {
    dir: tempfile::TempDir,
    store: ImageStore,
}

impl TestStore {
    fn new() -> TestStore {
        assert!(nix::unistd::Uid::effective().is_root(), "this test unpacks images and needs root");
        let dir = tempfile::tempdir().unwrap();
        let store = ImageStore::open(&dir.path().join("store"), "node-1").unwrap();
        TestStore { dir, store }
    }

    fn file(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    fn load_layers(&self, layers: Vec<LayerBuilder>) -> Result<ImageRecord, ImageError> {
        let image = layers.into_iter().fold(ImageBuilder::default(), |image, layer| image.layer(layer.finish().unwrap()));
        let archive = self.file("image.tar");
        image.write_docker_archive(&archive, "test").unwrap();
        self.store.load(&archive, "test")
    }

    fn layer(&self, record: &ImageRecord, number: usize) -> PathBuf {
        self.store.layers_dir().join(ImageStore::layer_name(&record.layers[number]))
    }
}

fn file(name: &str, content: &str) -> LayerBuilder {
    LayerBuilder::default().file(name, content.as_bytes(), 0o644).unwrap()
}

fn header(kind: EntryType) -> Header {
    let mut header = Header::new_gnu();
    header.set_entry_type(kind);
    header.set_mode(0o644);
    header.set_uid(0);
    header.set_gid(0);
    header.set_mtime(0);
    header.set_size(0);
    header
}

#[test]
fn an_image_loads_from_docker_and_oci_archives_and_layouts() {
    let test = TestStore::new();
    let image = ImageBuilder::default()
        .layer(file("a", "one").finish().unwrap())
        .layer(file("b", "two").finish().unwrap())
        .config("User", json!("1000:0"))
        .config("StopSignal", json!("SIGQUIT"));
    image.write_docker_archive(&test.file("docker.tar"), "app:v1").unwrap();
    image.write_oci_archive(&test.file("oci.tar"), "app:v1").unwrap();
    image.write_layout(&test.file("layout"), "app:v1").unwrap();
    let packed = zstd::encode_all(std::fs::File::open(test.file("docker.tar")).unwrap(), 1).unwrap();
    std::fs::write(test.file("docker.tar.zst"), packed).unwrap();

    let mut ids = Vec::new();
    for (number, form) in ["docker.tar", "oci.tar", "layout", "docker.tar.zst"].iter().enumerate() {
        let record = test.store.load(&test.file(form), &format!("app:{number}")).unwrap();
        assert_eq!(record.user, Some(1000));
        ids.push(record.id);
    }
    assert!(ids.iter().all(|id| *id == ids[0]), "{ids:?}");
    assert_eq!(test.store.list().unwrap().len(), 1);
    let configuration = test.store.configuration(&ids[0]).unwrap().config.unwrap();
    assert_eq!(configuration.stop_signal.as_deref(), Some("SIGQUIT"));
    for name in ["app:0", "docker.io/library/app:3", &ids[0]] {
        assert_eq!(test.store.find(name).unwrap().unwrap().id, ids[0], "{name}");
    }
    assert_eq!(test.store.find("app:9").unwrap(), None);
}

#[test]
fn an_image_names_its_user_and_its_volumes() {
    let test = TestStore::new();
    for (user, number, name) in
        [("app:staff", None, Some("app")), ("7:staff", Some(7), None), (":7", None, None), ("", None, None)]
    {
        let image = ImageBuilder::default().config("User", json!(user)).config("Volumes", json!({ "/data": {} }));
        image.write_docker_archive(&test.file("image.tar"), "app").unwrap();
        let loaded = test.store.load(&test.file("image.tar"), "app").unwrap();
        assert_eq!((loaded.user, loaded.user_name.as_deref()), (number, name), "{user}");
        assert_eq!(test.store.find("app").unwrap().as_ref(), Some(&loaded));
        let volumes = test.store.configuration(&loaded.id).unwrap().config.unwrap().volumes.unwrap();
        assert_eq!(volumes.keys().collect::<Vec<_>>(), ["/data"]);
    }
}

#[test]
fn layers_keep_owners_modes_times_and_links() {
    let test = TestStore::new();
    let layer = LayerBuilder::default()
        .dir("etc", 0o750)
        .unwrap()
        .owned_file("etc/secret", b"hush", 0o4640, 12, 34)
        .unwrap()
        .hard_link("etc/same", "etc/secret")
        .unwrap()
        .symbolic_link("etc/link", "/outside/../secret")
        .unwrap()
        .file("deep/er/file", b"", 0o644)
        .unwrap()
        .file("etc/twice", b"first", 0o644)
        .unwrap()
        .file("etc/twice", b"second", 0o600)
        .unwrap();
    let record = test.load_layers(vec![layer]).unwrap();
    let root = test.layer(&record, 0);
    let secret = root.join("etc/secret").metadata().unwrap();
    assert_eq!((secret.uid(), secret.gid(), secret.mode() & 0o7777, secret.len()), (12, 34, 0o4640, 4));
    assert_eq!(secret.mtime(), 1_700_000_000);
    assert_eq!(root.join("etc/same").metadata().unwrap().ino(), secret.ino());
    assert_eq!(root.join("etc/link").read_link().unwrap(), Path::new("/outside/../secret"));
    assert_eq!(root.join("etc").metadata().unwrap().mode() & 0o7777, 0o750);
    assert_eq!(root.join("etc").metadata().unwrap().mtime(), 1_700_000_000);
    assert!(root.join("deep/er/file").is_file());
    assert_eq!(std::fs::read_to_string(root.join("etc/twice")).unwrap(), "second");
}

/// The mode and owner of each path in the mounted image, or `None` if it is no directory there.
fn mounted_dirs<const N: usize>(test: &TestStore, image: &ImageRecord, paths: [&str; N]) -> [Option<(u32, u32)>; N] {
    let target = test.file("volume/root");
    std::fs::create_dir_all(&target).unwrap();
    test.store.mount(&image.id, &target).unwrap();
    let dirs = paths.map(|path| target.join(path).symlink_metadata().ok().filter(std::fs::Metadata::is_dir));
    nix::mount::umount(&target).unwrap();
    std::fs::remove_dir_all(test.file("volume")).unwrap();
    dirs.map(|dir| dir.map(|dir| (dir.mode() & 0o7777, dir.uid())))
}

fn owned_dir(layer: LayerBuilder, path: &str, mode: u32, owner: u64) -> LayerBuilder {
    let mut dir = header(EntryType::Directory);
    dir.set_mode(mode);
    dir.set_uid(owner);
    layer.raw(path, dir, &[]).unwrap()
}

fn files(paths: &[&str]) -> LayerBuilder {
    paths.iter().fold(LayerBuilder::default(), |layer, path| layer.file(path, b"", 0o644).unwrap())
}

#[test]
fn directories_without_an_entry_keep_what_the_layers_below_say() {
    let test = TestStore::new();
    let base = |owner| {
        let dirs = [("tmp", 0o1777, 0), ("home", 0o751, 0), ("home/app", 0o700, owner), ("late", 0o700, 1), ("gone", 0o700, 1)];
        dirs.into_iter().fold(LayerBuilder::default(), |layer, (path, mode, owner)| owned_dir(layer, path, mode, owner))
    };
    let seeds = || owned_dir(files(&["tmp/seed", "home/app/conf", "new/file", "late/file", "gone/file"]), "late", 0o750, 2);
    let paths = ["tmp", "home", "home/app", "new", "late", "gone"];
    // Both images share the upper layers.
    for owner in [1000, 2000] {
        let image = test.load_layers(vec![base(owner), seeds(), files(&["tmp/more"]).whiteout("gone").unwrap()]).unwrap();
        test.store.remove("absent").unwrap();
        let expected =
            [Some((0o1777, 0)), Some((0o751, 0)), Some((0o700, owner as u32)), Some((0o755, 0)), Some((0o750, 2)), None];
        assert_eq!(mounted_dirs(&test, &image, paths), expected);
    }
    let emptied = test.load_layers(vec![base(1), seeds(), owned_dir(files(&["home/.wh..wh..opq"]), "tmp", 0o711, 3)]).unwrap();
    assert_eq!(mounted_dirs(&test, &emptied, ["tmp", "home", "home/app"]), [Some((0o711, 3)), Some((0o751, 0)), None]);
    test.store.remove("test").unwrap();
    assert_eq!(std::fs::read_dir(test.store.layers_dir()).unwrap().count(), 0);
}

/// As in containerd with overlayfs (`applyNaive` in `pkg/archive/tar.go`).
#[test]
fn links_do_not_lead_into_lower_layers() {
    let test = TestStore::new();
    let base = || owned_dir(files(&["usr/bin/sh"]), "usr/bin", 0o750, 5).symbolic_link("bin", "usr/bin").unwrap();
    let image = test.load_layers(vec![base(), files(&["bin/tool"])]).unwrap();
    assert_eq!(mounted_dirs(&test, &image, ["bin"]), [Some((0o750, 5))]);
    let refused = test.load_layers(vec![base(), LayerBuilder::default().hard_link("copy", "usr/bin/sh").unwrap()]).unwrap_err();
    assert!(refused.to_string().ends_with("a hard link to a file that is not in its layer"), "{refused}");
}

#[test]
fn headers_are_read_as_go_reads_them() {
    let test = TestStore::new();
    // What `setcap cap_dac_override,cap_fowner+ep` writes. It has a newline.
    let capabilities = [&[1, 0, 0, 2, b'\n'][..], &[0; 15]].concat();
    let long_name = "n".repeat(150);
    let mut archive = tar::Builder::new(Vec::new());
    let mut blank = Header::new_ustar();
    blank.as_mut_bytes()[100..148].fill(0);
    blank.set_size(0);
    archive.append_data(&mut blank, "blank", &[][..]).unwrap();
    let records: [(&str, &[u8]); 4] = [
        ("SCHILY.xattr.security.capability", &capabilities),
        ("SCHILY.xattr.user.note", b"one\n\n13 path=fake\n"),
        ("path", long_name.as_bytes()),
        ("uid", b"3000000"),
    ];
    let mut odd = header(EntryType::Regular);
    odd.set_size(3);
    archive.append_data(&mut odd, "odd", &b"odd"[..]).unwrap();
    archive.append_pax_extensions(records).unwrap();
    archive.append_data(&mut header(EntryType::Regular), "short", &[][..]).unwrap();
    archive.append_data(&mut header(EntryType::Fifo), "pipe", &[][..]).unwrap();
    ImageBuilder::default().layer(archive.into_inner().unwrap()).write_docker_archive(&test.file("image.tar"), "test").unwrap();
    let root = test.layer(&test.store.load(&test.file("image.tar"), "test").unwrap(), 0);
    let file = root.join(long_name);
    assert_eq!(xattr::get(&file, "security.capability").unwrap(), Some(capabilities));
    assert_eq!(file.metadata().unwrap().uid(), 3_000_000);
    assert!(root.join("pipe").metadata().unwrap().file_type().is_fifo() && root.join("blank").is_file());
}

#[test]
fn whiteouts_are_converted_for_overlayfs() {
    let test = TestStore::new();
    let upper = LayerBuilder::default().whiteout("dir/gone").unwrap().dir("opaque", 0o755).unwrap().opaque("opaque").unwrap();
    let record = test.load_layers(vec![file("dir/gone", "x"), upper]).unwrap();
    let root = test.layer(&record, 1);
    let whiteout = root.join("dir/gone").symlink_metadata().unwrap();
    assert!(whiteout.file_type().is_char_device() && whiteout.rdev() == 0);
    assert_eq!(xattr::get(root.join("opaque"), "trusted.overlay.opaque").unwrap().as_deref(), Some(&b"y"[..]));
    assert!(!root.join("opaque/.wh..wh..opq").exists());
}

#[test]
fn no_entry_of_an_archive_leads_out_of_its_layer() {
    let test = TestStore::new();
    let outside = test.file("outside");
    std::fs::create_dir(&outside).unwrap();
    std::fs::write(outside.join("victim"), "intact").unwrap();
    let target = outside.to_str().unwrap();

    let climbing = LayerBuilder::default().raw("../outside/new", header(EntryType::Regular), &[]).unwrap();
    let error = test.load_layers(vec![climbing]).unwrap_err();
    assert!(error.to_string().contains("points outside the layer"), "{error}");

    let through_link = LayerBuilder::default().symbolic_link("way", target).unwrap().file("way/new", b"x", 0o644).unwrap();
    assert!(
        matches!(test.load_layers(vec![through_link]), Err(ImageError::Layer { .. })),
        "a link to nowhere in the layer is not followed"
    );

    let relative_link = LayerBuilder::default()
        .symbolic_link("way", "../../../../../../../../../../..")
        .unwrap()
        .file(&format!("way{target}/victim"), b"broken", 0o644)
        .unwrap();
    test.load_layers(vec![relative_link]).unwrap();

    let hard = LayerBuilder::default().hard_link("copy", &format!("{target}/victim")).unwrap();
    assert!(matches!(test.load_layers(vec![hard]), Err(ImageError::Layer { .. })));
    let hard_through_link =
        LayerBuilder::default().symbolic_link("way", target).unwrap().hard_link("copy", "way/victim").unwrap();
    assert!(matches!(test.load_layers(vec![hard_through_link]), Err(ImageError::Layer { .. })));

    let overwrite = LayerBuilder::default()
        .symbolic_link("victim", &format!("{target}/victim"))
        .unwrap()
        .file("victim", b"broken", 0o644)
        .unwrap();
    test.load_layers(vec![overwrite]).unwrap();

    let removal = LayerBuilder::default().symbolic_link("way", target).unwrap().whiteout("way/victim").unwrap();
    assert!(matches!(test.load_layers(vec![removal]), Err(ImageError::Layer { .. })));

    let mut device = header(EntryType::Char);
    device.set_device_major(0).unwrap();
    device.set_device_minor(0).unwrap();
    let whiteout_device = LayerBuilder::default().raw("null", device, &[]).unwrap();
    assert!(matches!(test.load_layers(vec![whiteout_device]), Err(ImageError::Layer { .. })));

    assert_eq!(std::fs::read_to_string(outside.join("victim")).unwrap(), "intact");
    assert_eq!(std::fs::read_dir(&outside).unwrap().count(), 1);
    assert_eq!(std::fs::read_dir(test.file("store/temporary")).unwrap().count(), 0, "no temporary directory is left");
}

#[test]
fn content_with_a_wrong_digest_is_refused() {
    let test = TestStore::new();
    let image = ImageBuilder::default().layer(file("a", "one").finish().unwrap());
    image.write_layout(&test.file("layout"), "app").unwrap();
    let blobs = test.file("layout/blobs/sha256");
    for blob in std::fs::read_dir(&blobs).unwrap().flatten() {
        let original = std::fs::read(blob.path()).unwrap();
        let mut changed = original.clone();
        *changed.last_mut().unwrap() ^= 1;
        std::fs::write(blob.path(), &changed).unwrap();
        // A damaged layer may fail to decompress before its digest is checked.
        let loaded = test.store.load(&test.file("layout"), "app");
        let is_refused = matches!(loaded, Err(ImageError::Invalid(_) | ImageError::Io { .. } | ImageError::Layer { .. }));
        assert!(is_refused, "{:?}", blob.file_name());
        std::fs::write(blob.path(), &original).unwrap();
    }
    assert!(test.store.list().unwrap().is_empty());
    std::fs::write(test.file("text"), "no archive at all").unwrap();
    let refused = test.store.load(&test.file("text"), "app").unwrap_err().to_string();
    assert!(refused.starts_with("it is not an image archive"), "{refused}");
    std::fs::write(test.file("empty"), "").unwrap();
    assert!(matches!(test.store.load(&test.file("empty"), "app"), Err(ImageError::Invalid(_) | ImageError::Io { .. })));
    test.store.load(&test.file("layout"), "app").unwrap();
}

#[test]
fn layers_are_deleted_when_no_image_or_container_uses_them() {
    let test = TestStore::new();
    let other_node = ImageStore::open(&test.file("store"), "node-2").unwrap();
    let shared = || file("base", "base").finish().unwrap();
    for name in ["one", "two"] {
        let image = ImageBuilder::default().layer(shared()).layer(file(name, name).finish().unwrap());
        image.write_docker_archive(&test.file("i.tar"), name).unwrap();
        test.store.load(&test.file("i.tar"), name).unwrap();
    }
    let layers = || std::fs::read_dir(test.store.layers_dir()).unwrap().flatten().filter(|entry| entry.path().is_dir()).count();
    assert_eq!(layers(), 3);
    test.store.remove("one").unwrap();
    assert_eq!(layers(), 2, "the shared layer and that of `two`");

    let two = other_node.find("two").unwrap().unwrap();
    other_node.add_use("container", &two.id).unwrap();
    test.store.remove("two").unwrap();
    assert_eq!(test.store.find("two").unwrap(), None);
    assert_eq!(layers(), 2, "a container of the other node uses the image");
    other_node.retain_uses(&Default::default()).unwrap();
    test.store.remove("two").unwrap();
    assert_eq!(layers(), 0);
    assert!(matches!(test.store.add_use("late", &two.id), Err(ImageError::Invalid(_))));
}

#[test]
fn archives_without_final_zeros_are_loaded() {
    let test = TestStore::new();
    for end in [512 + 3, 1024] {
        let mut layer = file("a", "one").finish().unwrap();
        layer.truncate(end);
        let archive = test.file("image.tar");
        ImageBuilder::default().layer(layer).write_docker_archive(&archive, "test").unwrap();
        let whole = std::fs::read(&archive).unwrap();
        let last_file_end = whole.iter().rposition(|byte| *byte != 0).unwrap() + 1;
        std::fs::write(&archive, &whole[..last_file_end]).unwrap();
        let record = test.store.load(&archive, "test").unwrap();
        assert_eq!(std::fs::read_to_string(test.layer(&record, 0).join("a")).unwrap(), "one");
    }
}

#[test]
fn a_new_image_takes_over_a_name() {
    let test = TestStore::new();
    let first = test.load_layers(vec![file("a", "1")]).unwrap();
    let second = test.load_layers(vec![file("a", "2")]).unwrap();
    assert_ne!(first.id, second.id);
    assert_eq!(test.store.find("test").unwrap().unwrap().id, second.id);
    assert_eq!(test.store.list().unwrap().len(), 1, "the first has no name left");
}

#[test]
fn a_store_in_format_1_opens_and_its_first_change_raises_the_format() {
    let test = TestStore::new();
    let id = format!("sha256:{}", "a".repeat(64));
    let old = json!({ "id": id, "references": ["docker.io/library/old:1"], "layers": [], "size_bytes": 7, "user": 0 });
    let index = test.file("store/index.json");
    std::fs::write(&index, json!({ "format": 1, "images": { &id: old } }).to_string()).unwrap();
    let format = || serde_json::from_slice::<serde_json::Value>(&std::fs::read(&index).unwrap()).unwrap()["format"].clone();
    let store = ImageStore::open(&test.file("store"), "node-1").unwrap();
    assert_eq!(format(), 1);
    test.load_layers(vec![file("a", "x")]).unwrap();
    assert_eq!(format(), 2);
    assert_eq!(store.find("old:1").unwrap().unwrap().id, id);
}

#[test]
fn a_store_in_a_newer_format_is_refused_and_not_changed() {
    let test = TestStore::new();
    let index = test.file("store/index.json");
    std::fs::write(&index, r#"{"format":99,"images":{}}"#).unwrap();
    assert!(matches!(ImageStore::open(&test.file("store"), "node-1"), Err(ImageError::Format { found: 99, .. })));
    assert!(matches!(test.store.load(&test.file("missing"), "x"), Err(ImageError::Io { .. })));
    assert_eq!(std::fs::read_to_string(&index).unwrap(), r#"{"format":99,"images":{}}"#);
}

#[test]
fn an_image_cannot_use_a_directory_of_the_machine_as_its_layer() {
    let test = TestStore::new();
    let host = test.file("host");
    std::fs::create_dir(&host).unwrap();
    std::fs::write(host.join("secret"), "of the node").unwrap();
    for diff_id in [host.to_str().unwrap(), "sha256:../../host", "../../host", "sha512:00"] {
        let docker = test.file("docker");
        std::fs::create_dir_all(&docker).unwrap();
        std::fs::write(docker.join("layer.tar"), file("a", "x").finish().unwrap()).unwrap();
        std::fs::write(docker.join("config.json"), json!({ "rootfs": { "diff_ids": [diff_id] } }).to_string()).unwrap();
        let manifest = json!([{ "Config": "config.json", "Layers": ["layer.tar"] }]);
        std::fs::write(docker.join("manifest.json"), manifest.to_string()).unwrap();
        let refused = test.store.load(&docker, "evil");
        assert!(
            matches!(&refused, Err(ImageError::Invalid(why)) if why.contains("is not a layer digest")),
            "{diff_id}: {refused:?}"
        );
        assert!(test.store.list().unwrap().is_empty());
    }
}

/// Serves the image of an OCI layout to clients that send credentials.
async fn serve_to_users(layout: PathBuf) -> std::net::SocketAddr {
    let response = async move |request: Request| {
        if !request.headers().contains_key(header::AUTHORIZATION) {
            return (StatusCode::UNAUTHORIZED, [(header::WWW_AUTHENTICATE, "Basic realm=\"test\"")]).into_response();
        }
        let Some((_, digest)) = request.uri().path().rsplit_once("/sha256:") else { return StatusCode::OK.into_response() };
        let content = std::fs::read(layout.join("blobs/sha256").join(digest)).unwrap();
        ([(header::CONTENT_TYPE, "application/vnd.oci.image.manifest.v1+json")], content).into_response()
    };
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let app = axum::Router::new().fallback(response);
    tokio::spawn(async move { axum::serve(listener, app).await });
    address
}

#[tokio::test]
async fn an_image_on_disk_still_needs_access_to_its_registry() {
    let test = TestStore::new();
    let layout = test.file("layout");
    ImageBuilder::default().layer(file("secret", "x").finish().unwrap()).write_layout(&layout, "private").unwrap();
    let index: serde_json::Value = serde_json::from_slice(&std::fs::read(layout.join("index.json")).unwrap()).unwrap();
    let address = serve_to_users(layout).await;
    let reference = format!("{address}/team/private@{}", index["manifests"][0]["digest"].as_str().unwrap());
    let options = RegistryOptions::default();
    let owner = [RegistryCredentials { username: "owner".to_owned(), password: "secret".to_owned() }];
    let pulled = test.store.pull(&options, &reference, &owner).await.unwrap();
    let refused = test.store.pull(&options, &reference, &[]).await;
    assert!(matches!(refused, Err(ImageError::Refused(_))), "{refused:?}");
    assert_eq!(test.store.pull(&options, &reference, &owner).await.unwrap().id, pulled.id);

    let other_node = ImageStore::open(&test.file("store"), "node-2").unwrap();
    other_node.add_use("container", &pulled.id).unwrap();
    assert_eq!(test.store.removable().unwrap(), [], "a container of the other node uses the image");
    other_node.remove_use("container").unwrap();
    assert_eq!(test.store.removable().unwrap(), [pulled]);
    test.store.load(&test.file("layout"), "private").unwrap();
    assert_eq!(test.store.removable().unwrap(), [], "the image was also loaded from a file");
}

#[test]
#[ignore = "needs root"]
fn an_archive_gives_its_images_their_names() {
    let test = TestStore::new();
    let image = ImageBuilder::default().layer(LayerBuilder::default().file("a", b"a", 0o644).unwrap().finish().unwrap());
    image.write_docker_archive(&test.file("image.tar"), "shop/app:1").unwrap();
    let loaded = test.store.load_all(&test.file("image.tar")).unwrap();
    assert_eq!(Vec::from_iter(test.store.find("shop/app:1").unwrap()), loaded);
    assert_eq!(loaded.len(), 1);
}
