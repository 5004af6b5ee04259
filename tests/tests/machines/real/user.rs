//! A user with kubectl and the kubeconfig in the lab's file `kubeconfig`.

use std::{
    collections::BTreeSet,
    fs,
    sync::atomic::{AtomicBool, AtomicU32, Ordering},
    thread,
    time::Duration,
};

use trireme_tests::{image::busybox, wait::until};

use super::lab::{Host, Lab, attempt};

pub const TIMEOUT: Duration = Duration::from_secs(90);
const WRITES_PER_CONNECTION: usize = 5;

/// From now on, kubectl talks only to this master.
pub fn use_master(lab: &Lab, master: &Host) {
    fs::write(lab.path("kubeconfig"), master.run(&format!("trireme kubeconfig --server https://{}:6443", master.address)))
        .unwrap();
}

pub fn try_kubectl(lab: &Lab, arguments: &str) -> Result<String, String> {
    attempt(&mut lab.shell(&format!("kubectl --kubeconfig kubeconfig --request-timeout 20s {arguments}")))
}

pub fn kubectl(lab: &Lab, arguments: &str) -> String {
    try_kubectl(lab, arguments).unwrap_or_else(|printed| panic!("kubectl {arguments}: {printed}"))
}

/// Waits until kubectl prints this.
pub async fn until_prints(lab: &Lab, arguments: &str, expected: &str) {
    until(&format!("`kubectl {arguments}` prints {expected:?}"), TIMEOUT, || async {
        try_kubectl(lab, arguments).and_then(|printed| if printed == expected { Ok(()) } else { Err(printed) })
    })
    .await;
}

/// Writes `app.tar`, with the image `app:1`.
pub fn build_image(lab: &Lab) {
    busybox().write_docker_archive(&lab.path("app.tar"), "app:1").unwrap();
}

/// Gives the image `app:1` to all nodes.
pub fn load_image(lab: &Lab, master: &Host) {
    build_image(lab);
    master.run("trireme image load app.tar");
}

/// Returns when the pod runs on that node.
pub async fn run_pod(lab: &Lab, name: &str, node: &str) {
    let spec = format!(r#"{{"spec": {{"nodeName": "{node}", "terminationGracePeriodSeconds": 0}}}}"#);
    kubectl(lab, &format!("run {name} --image app:1 --overrides '{spec}' --command -- sleep 4242"));
    until_prints(lab, &format!("get pod {name} -o jsonpath={{.status.phase}}"), "Running").await;
}

/// The containers of all pods, with their restarts.
pub fn containers(lab: &Lab) -> String {
    kubectl(lab, "get pods -o 'jsonpath={range ..containerStatuses[*]}{.containerID} {.restartCount} {.ready};{end}'")
}

#[derive(Default)]
pub struct Writes {
    pub acknowledged: BTreeSet<String>,
    pub failures: Vec<String>,
}

impl Writes {
    /// Creates ConfigMaps, several over each connection.
    pub fn write_some(&mut self, lab: &Lab) {
        static NEXT: AtomicU32 = AtomicU32::new(0);
        let object =
            |_| format!("{{apiVersion: v1, kind: ConfigMap, metadata: {{name: w{}}}}}", NEXT.fetch_add(1, Ordering::Relaxed));
        let objects: String = (0..WRITES_PER_CONNECTION).map(object).map(|object| format!("---\n{object}\n")).collect();
        let response = try_kubectl(lab, &format!("create --validate=false -o name -f - <<END\n{objects}END"));
        let (Ok(printed) | Err(printed)) = &response;
        self.acknowledged.extend(printed.lines().filter(|line| line.starts_with("configmap/")).map(str::to_owned));
        self.failures.extend(response.err());
    }

    /// Writes before, during and after `work`.
    pub fn during<T>(&mut self, lab: &Lab, work: impl FnOnce() -> T) -> T {
        struct SetOnDrop<'a>(&'a AtomicBool);
        impl Drop for SetOnDrop<'_> {
            fn drop(&mut self) {
                self.0.store(true, Ordering::Relaxed);
            }
        }
        let is_done = AtomicBool::new(false);
        self.write_some(lab);
        thread::scope(|scope| {
            scope.spawn(|| {
                while !is_done.load(Ordering::Relaxed) {
                    self.write_some(lab);
                    thread::sleep(Duration::from_millis(50));
                }
            });
            let _done = SetOnDrop(&is_done);
            work()
        })
    }

    pub fn assert_none_is_lost(&self, lab: &Lab) {
        let stored: BTreeSet<String> = kubectl(lab, "get configmaps -o name").lines().map(str::to_owned).collect();
        assert!(!self.acknowledged.is_empty());
        assert_eq!(self.acknowledged.difference(&stored).collect::<Vec<_>>(), Vec::<&String>::new());
    }
}
