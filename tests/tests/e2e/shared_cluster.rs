//! Short tests that inject no fault and need no flags. They use one cluster, one after the other.

use trireme_tests::cluster::{Cluster, Pods};

use crate::{bench_store, etcd_client_crate, kube_rs, kubectl, pod_status};

/// The first test counts all writes of statuses, and the last one compacts the history.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn clients_work_with_a_healthy_cluster() {
    let cluster = Cluster::start(Pods::Hollow, 1);
    pod_status::a_status_is_not_sent_again_when_it_comes_back(&cluster).await;
    kubectl::a_watch_prints_each_change_immediately(&cluster);
    kube_rs::the_kube_rs_client_works(&cluster).await;
    bench_store::masters_serve_the_http_pages_of_etcd(&cluster).await;
    bench_store::bench_store_prints_figures_and_deletes_its_keys(&cluster);
    etcd_client_crate::every_service_works_with_the_client_crate(&cluster).await;
}
