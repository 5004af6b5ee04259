//! Every kind of workload, with real containers. `make test` runs the test in this file and that of [`drivers`], and `make test-long` runs
//! [`applications`].

mod applications;
mod autoscaling;
mod batch;
mod certificates;
mod drivers;
mod namespace;
mod operations;
mod postgres;

use trireme_tests::{
    cluster::{Cluster, Pods},
    image, isolated_network,
};

use crate::workloads::{autoscaling::WebServer, batch::CronJob, postgres::Database};

/// The parts mostly wait, so they run side by side in one cluster, each in its own namespace.
#[tokio::test]
async fn workloads_run_side_by_side_and_a_database_keeps_its_rows_through_failures() {
    isolated_network::enter();
    let flags = ["--zones", "zone-a,zone-b,zone-c,zone-d", "--node-grace-seconds", "15"];
    let cluster = &Cluster::start_with(Pods::Real, 4, &flags);
    // This node never fails. It runs only the pods that name it.
    cluster.kubectl().ok(&["cordon", "node-4"]);
    image::load(cluster);
    image::load_packaged(cluster, "patroni");

    let updated_database = async {
        let database = Database::start(cluster).await;
        database.survives_a_rolling_update().await;
        database
    };
    let (database, cron_job, web_server, ..) = tokio::join!(
        updated_database,
        CronJob::create(cluster),
        WebServer::scale_up_under_load(cluster),
        batch::a_job_runs_each_of_100_indexes_once(cluster),
        operations::a_daemon_set_collects_the_logs_of_each_node(cluster),
        certificates::a_pod_gets_certificates_and_follows_a_trust_bundle(cluster),
        operations::a_claim_grows_and_keeps_its_data(cluster),
        operations::a_disruption_budget_holds_up_a_drain(cluster),
    );
    database.survives_the_loss_of_the_primarys_node().await;
    database.survives_the_loss_of_the_primarys_zone().await;
    web_server.has_scaled_down().await;
    cron_job.has_run().await;
}
