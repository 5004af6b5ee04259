//! A Job and a CronJob.

use trireme_tests::cluster::Cluster;

use crate::workloads::namespace::{Namespace, STEP_TIMEOUT, eventually, require};

pub async fn a_job_runs_each_of_100_indexes_once(cluster: &Cluster) {
    let namespace = Namespace::with(cluster, "job", include_str!("manifests/job.yaml")).await;
    namespace.kubectl(&format!("wait job/count --for=condition=Complete --timeout={}s", STEP_TIMEOUT.as_secs())).await;
    assert_eq!(namespace.text("batch/v1 jobs/count", "/status/completedIndexes").await, "0-99");

    let mut logs = Vec::new();
    for pod in namespace.pods("job-name=count").await {
        logs.push(eventually("a finished pod has a log", async || namespace.log_of(&pod).await).await);
    }
    logs.sort();
    assert_eq!(logs, (0..100).map(|index| format!("{index:02} on count-{index}\n")).collect::<Vec<_>>());

    namespace.kubectl(r#"patch job/count --patch {"spec":{"ttlSecondsAfterFinished":0}}"#).await;
    let is_empty = async || require(namespace.pods("job-name=count").await.len(), |count| *count == 0);
    eventually("the pods of the expired Job are deleted", is_empty).await;
}

/// Runs every minute.
pub struct CronJob<'a>(Namespace<'a>);

impl<'a> CronJob<'a> {
    pub async fn create(cluster: &'a Cluster) -> Self {
        Self(Namespace::with(cluster, "cron", include_str!("manifests/cron_job.yaml")).await)
    }

    pub async fn has_run(&self) {
        self.0.text("batch/v1 cronjobs/tick", "/status/lastSuccessfulTime").await;
        let scheduled = self.0.text("batch/v1 cronjobs/tick", "/status/lastScheduleTime").await;
        assert!(scheduled.ends_with(":00Z"), "{scheduled}");
        let has_logged = async || require(self.0.try_kubectl("logs -l app=tick").await?, |log| log.starts_with("tick\n"));
        eventually("the CronJob's pods have logged", has_logged).await;
    }
}
