//! Connects pods with CNI plugins. The first tests use shell scripts as plugins, the last one uses Debian's
//! `containernetworking-plugins`. Needs root, iproute2, iptables, busybox-static and containernetworking-plugins.

use std::{
    collections::BTreeSet,
    fs,
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use serde_json::{Value, json};
use trireme_containers::{
    network::{Attachment, NetworkError, PodNetwork},
    runtime::{PodIdentity, PortMapping, Runtime},
    testing::{
        RuntimeFixture, container,
        namespace::{ADDRESS_SERVER, Namespace, own_address, wait_for_own_address},
        start, words,
    },
};
use trireme_network::{CniConfig, CniNetwork};

/// Records its calls and its input. Prints the file `<name>.answer`, and fails if the file `<name>.<command>.exit` exists.
const SCRIPT: &str = r#"#!/bin/sh
name=$(basename "$0")
folder=$(dirname "$0")
cat > "$folder/$name.$CNI_COMMAND.input"
echo "$CNI_COMMAND $name $CNI_CONTAINERID $CNI_IFNAME ${CNI_NETNS:-none} $CNI_ARGS" >> "$folder/calls"
if [ -e "$folder/$name.$CNI_COMMAND.wait" ]; then sleep 1000 & wait; fi
if [ "$CNI_COMMAND" = ADD ] || [ -e "$folder/$name.$CNI_COMMAND.exit" ]; then cat "$folder/$name.answer"; fi
if [ -e "$folder/$name.$CNI_COMMAND.exit" ]; then exit 1; fi
"#;

struct Scripted {
    dir: tempfile::TempDir,
    namespace: Namespace,
}

impl Scripted {
    fn new() -> Scripted {
        let scripted = Scripted { dir: tempfile::tempdir().unwrap(), namespace: Namespace::create() };
        for dir in ["conf", "bin"] {
            fs::create_dir(scripted.dir.path().join(dir)).unwrap();
        }
        for name in ["first", "second"] {
            scripted.write(&format!("bin/{name}"), SCRIPT);
            fs::set_permissions(scripted.path(&format!("bin/{name}")), fs::Permissions::from_mode(0o755)).unwrap();
        }
        scripted.write("bin/first.answer", &json!({ "cniVersion": "1.0.0", "ips": [{ "address": "10.9.0.1/24" }] }).to_string());
        scripted.write("bin/second.answer", &json!({ "cniVersion": "1.0.0", "ips": [{ "address": "10.9.0.2/24" }] }).to_string());
        scripted.write(
            "conf/10-net.conflist",
            &json!({ "cniVersion": "1.0.0", "name": "net", "plugins": [
                { "type": "first", "own": 1 }, { "type": "second", "capabilities": { "portMappings": true } },
            ] })
            .to_string(),
        );
        scripted
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    fn write(&self, name: &str, text: &str) {
        fs::write(self.path(name), text).unwrap();
    }

    fn network(&self) -> CniNetwork {
        CniNetwork::open(CniConfig {
            plugin_dirs: vec![self.path("elsewhere"), self.path("bin")],
            plugin_timeout: Duration::from_secs(3),
            ..CniConfig::new(self.path("conf"), self.path("state"))
        })
        .unwrap()
    }

    fn attachment(&self) -> Attachment {
        Attachment {
            sandbox_id: "abc123".to_owned(),
            pod: PodIdentity { namespace: "prod".to_owned(), name: "web-0".to_owned(), uid: "u-1".to_owned() },
            namespace: Some(self.namespace.path()),
            port_mappings: vec![PortMapping { protocol: "TCP".to_owned(), container_port: 80, host_port: 8080, host_ip: None }],
            bandwidth: Default::default(),
        }
    }

    /// The calls since the last request, as `COMMAND plugin`.
    fn calls(&self) -> Vec<String> {
        let path = self.path("bin/calls");
        let text = fs::read_to_string(&path).unwrap_or_default();
        let _ = fs::remove_file(path);
        text.lines().map(|line| line.split(' ').take(2).collect::<Vec<_>>().join(" ")).collect()
    }

    fn input(&self, name: &str) -> Value {
        serde_json::from_slice(&fs::read(self.path(&format!("bin/{name}.input"))).unwrap()).unwrap()
    }

    fn records(&self) -> usize {
        fs::read_dir(self.path("state/results")).unwrap().count()
    }
}

#[tokio::test]
async fn plugins_run_in_order_and_are_undone_in_reverse() {
    let scripted = Scripted::new();
    let network = scripted.network();
    network.ready().await.unwrap();
    let addresses = network.attach(&scripted.attachment()).await.unwrap();
    assert_eq!(addresses, ["10.9.0.2".parse::<std::net::IpAddr>().unwrap()], "the last plugin's result counts");
    let line = format!(
        "ADD first abc123 eth0 {} IgnoreUnknown=1;K8S_POD_NAMESPACE=prod;K8S_POD_NAME=web-0;K8S_POD_INFRA_CONTAINER_ID=abc123;K8S_POD_UID=u-1",
        scripted.namespace.path().display()
    );
    assert_eq!(fs::read_to_string(scripted.path("bin/calls")).unwrap().lines().next(), Some(line.as_str()));
    assert_eq!(scripted.calls(), ["ADD first", "ADD second"]);
    assert_eq!(scripted.input("first.ADD"), json!({ "cniVersion": "1.0.0", "name": "net", "type": "first", "own": 1 }));
    assert_eq!(
        scripted.input("second.ADD"),
        json!({ "cniVersion": "1.0.0", "name": "net", "type": "second",
            "prevResult": { "cniVersion": "1.0.0", "ips": [{ "address": "10.9.0.1/24" }] },
            "runtimeConfig": { "portMappings": [{ "hostPort": 8080, "containerPort": 80, "protocol": "tcp", "hostIP": "" }] } }),
    );

    // After a restart with another configuration: a second attachment only checks the first, which is undone with its own
    // configuration.
    scripted.write("conf/00-other.conf", &json!({ "cniVersion": "1.0.0", "name": "other", "type": "other" }).to_string());
    let network = scripted.network();
    assert!(network.ready().await.unwrap_err().to_string().starts_with("failed to find plugin \"other\" in path ["));
    assert_eq!(network.attach(&scripted.attachment()).await.unwrap(), addresses);
    assert_eq!(scripted.calls(), ["CHECK first", "CHECK second"]);
    let result = json!({ "cniVersion": "1.0.0", "ips": [{ "address": "10.9.0.2/24" }] });
    assert_eq!(scripted.input("first.CHECK")["prevResult"], result);
    network.detach(&Attachment { namespace: None, ..scripted.attachment() }).await.unwrap();
    assert!(fs::read_to_string(scripted.path("bin/calls")).unwrap().contains("DEL second abc123 eth0 none "));
    assert_eq!(scripted.calls(), ["DEL second", "DEL first"]);
    assert_eq!(scripted.input("first.DEL")["prevResult"], result);
    assert_eq!(scripted.records(), 0);
    network.detach(&scripted.attachment()).await.unwrap();
    assert_eq!(scripted.calls(), Vec::<String>::new(), "what is not connected is disconnected");
}

#[tokio::test]
async fn a_failed_attachment_is_undone_and_returns_the_plugins_message() {
    let scripted = Scripted::new();
    let network = scripted.network();
    scripted.write("bin/second.ADD.exit", "");
    scripted
        .write("bin/second.answer", r#"{ "cniVersion": "1.0.0", "code": 11, "msg": "no address left", "details": "of 254" }"#);
    let error = network.attach(&scripted.attachment()).await.unwrap_err();
    assert!(matches!(error, NetworkError::Plugin(_)));
    assert_eq!(error.to_string(), "plugin type=\"second\" failed (add): no address left; of 254");
    assert_eq!(scripted.calls(), ["ADD first", "ADD second", "DEL second", "DEL first"]);
    assert_eq!(scripted.records(), 0);

    scripted.write("bin/second.answer", "Segmentation fault");
    let error = network.attach(&scripted.attachment()).await.unwrap_err().to_string();
    assert_eq!(error, "plugin type=\"second\" failed (add): exit status: 1: Segmentation fault");

    // If the undo fails, the record stays, and the undo is repeated when the sandbox is gone.
    scripted.write("bin/first.DEL.exit", "");
    network.attach(&scripted.attachment()).await.unwrap_err();
    assert_eq!(scripted.records(), 1);
    network.retain(&BTreeSet::from(["abc123".to_owned()])).await.unwrap();
    assert_eq!(scripted.records(), 1);
    fs::remove_file(scripted.path("bin/first.DEL.exit")).unwrap();
    scripted.network().retain(&BTreeSet::new()).await.unwrap();
    assert_eq!(scripted.records(), 0);
}

#[tokio::test]
async fn a_plugin_that_hangs_is_killed_with_its_children() {
    let scripted = Scripted::new();
    let network = scripted.network();
    scripted.write("bin/first.ADD.wait", "");
    let began = tokio::time::Instant::now();
    let error = network.attach(&scripted.attachment()).await.unwrap_err().to_string();
    assert_eq!(error, "plugin type=\"first\" failed (add): it timed out after 3s");
    assert!(began.elapsed() < Duration::from_secs(20));
    assert_eq!(scripted.calls(), ["ADD first", "DEL second", "DEL first"]);
    let own_group = |stat: &str| stat.contains("(sleep)");
    let sleepers = fs::read_dir("/proc").unwrap().flatten().filter(|process| {
        let stat = fs::read_to_string(process.path().join("stat")).unwrap_or_default();
        let dir = fs::read_to_string(process.path().join("environ")).unwrap_or_default();
        own_group(&stat) && dir.contains(&scripted.dir.path().display().to_string())
    });
    assert_eq!(sleepers.count(), 0);
}

fn files(dir: &Path) -> BTreeSet<String> {
    let names = fs::read_dir(dir).into_iter().flatten().flatten();
    names.map(|entry| entry.file_name().to_string_lossy().into_owned()).filter(|name| name.starts_with("10.")).collect()
}

#[test]
fn real_plugins_connect_real_pods() {
    let plugins = Path::new("/usr/lib/cni");
    assert!(plugins.join("bridge").exists(), "this test needs the package containernetworking-plugins");
    let (node, outside) = (Namespace::create(), Namespace::create());
    node.join("172.30.7.1/24", &outside, "172.30.7.2/24");
    let dir = tempfile::tempdir().unwrap();
    let (configurations, addresses) = (dir.path().join("conf"), dir.path().join("addresses"));
    fs::create_dir(&configurations).unwrap();
    let list = json!({ "cniVersion": "1.0.0", "name": "test", "plugins": [
        { "type": "bridge", "bridge": "cni0", "isGateway": true, "hairpinMode": true,
          "ipam": { "type": "host-local", "dataDir": addresses, "subnet": "10.77.0.0/24", "routes": [{ "dst": "0.0.0.0/0" }] } },
        { "type": "portmap", "snat": true, "capabilities": { "portMappings": true } },
    ] });
    fs::write(configurations.join("10-test.conflist"), list.to_string()).unwrap();
    let given = addresses.join("test");
    let state = dir.path().join("state");
    let open = move || Arc::new(CniNetwork::open(CniConfig::new(configurations.clone(), state.clone())).unwrap());

    let fixture = RuntimeFixture::with_network(open());
    let (mut fixture, sandbox, own, given) = node.run(async move || {
        let runtime = fixture.open_with_image().await;
        runtime.ready().await.unwrap();
        let mut config = fixture.sandbox("server");
        config.port_mappings.push(PortMapping {
            protocol: "TCP".to_owned(),
            container_port: 8080,
            host_port: 18080,
            host_ip: None,
        });
        let sandbox = runtime.run_sandbox(&config).await.unwrap();
        let id = start(&runtime, &sandbox, &config, &container("main", ADDRESS_SERVER)).await;
        let own = runtime.list_sandboxes().await.unwrap()[0].addresses[0];
        assert_eq!(files(&given), BTreeSet::from([own.to_string()]));
        assert_eq!(wait_for_own_address(&format!("{own}:8080")).await, "10.77.0.1", "the node is the gateway");
        let itself = words(&["wget", "-q", "-O", "-", "http://127.0.0.1:8080/cgi-bin/who"]);
        let response = runtime.run_command(&id, &itself, Duration::from_secs(10)).await.unwrap();
        assert_eq!(response.exit_code, 0, "the loopback interface is up");

        let client_config = fixture.sandbox("client");
        let client = runtime.run_sandbox(&client_config).await.unwrap();
        let client_id = start(&runtime, &client, &client_config, &container("main", "sleep 1000")).await;
        let ask = words(&["wget", "-q", "-O", "-", &format!("http://{own}:8080/cgi-bin/who")]);
        let response = runtime.run_command(&client_id, &ask, Duration::from_secs(20)).await.unwrap();
        assert!(String::from_utf8_lossy(&response.stdout).contains("10.77.0."), "{response:?}");
        runtime.remove_sandbox(&client).await.unwrap();
        assert_eq!(files(&given), BTreeSet::from([own.to_string()]), "the address is free again");
        drop(runtime);
        (fixture, sandbox, own, given)
    });
    let through_the_node = outside.run(async || wait_for_own_address("172.30.7.1:18080").await);
    assert_eq!(through_the_node, "172.30.7.2");

    // A restarted node agent adopts the pod and can disconnect it.
    fixture.network = open();
    node.run(async move || {
        let runtime = fixture.open().await;
        assert_eq!(runtime.list_sandboxes().await.unwrap()[0].addresses, [own]);
        runtime.remove_sandbox(&sandbox).await.unwrap();
        assert_eq!(files(&given), BTreeSet::new());
        assert_eq!(fixture.leftovers(), Vec::<String>::new());
    });
    assert_eq!(outside.run(async || own_address("172.30.7.1:18080").await), None);
}

#[tokio::test]
async fn plugins_of_version_1_1_report_their_status_and_collect_garbage() {
    let scripted = Scripted::new();
    let mut list = json!({ "cniVersion": "1.0.0", "cniVersions": ["1.1.0"], "name": "net", "plugins": [{ "type": "first" }] });
    scripted.write("conf/10-net.conflist", &list.to_string());
    let network = scripted.network();
    network.ready().await.unwrap();
    network.attach(&scripted.attachment()).await.unwrap();
    let running = BTreeSet::from(["abc123".to_owned()]);
    network.retain(&running).await.unwrap();
    assert_eq!(scripted.calls(), ["STATUS first", "ADD first", "GC first"]);
    assert_eq!(scripted.input("first.GC")["cni.dev/valid-attachments"], json!([{ "containerID": "abc123", "ifname": "eth0" }]));
    list["disableGC"] = json!(true);
    scripted.write("conf/10-net.conflist", &list.to_string());
    network.retain(&running).await.unwrap();
    assert_eq!(scripted.calls(), Vec::<String>::new());
    scripted.write("bin/first.STATUS.exit", "");
    scripted.write("bin/first.answer", r#"{ "code": 50, "msg": "no address left" }"#);
    assert_eq!(network.ready().await.unwrap_err().to_string(), "plugin type=\"first\" failed (status): no address left");
}
