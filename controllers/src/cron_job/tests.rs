//! The CronJob controller against the fake API server. Jobs are written as their minute since the start of the test.

use std::time::Duration;

use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use serde_json::{Value, json};
use tokio::time::sleep;
use trireme_controlloop::testing::{FakeApi, PausedClock};
use trireme_schema::json::Json;

use super::{NAME, start};
use crate::testing::{RunningController, convergence::Scenario, with};

const FIRST_MINUTE: i64 = 29_453_760;

/// It was created a day ago and has never run.
fn cron_job(spec: Value) -> Value {
    json!({"kind": "CronJob", "metadata": {"name": "c", "namespace": "n", "creationTimestamp": "2025-12-31T00:00:00Z"},
        "spec": with(json!({"schedule": "* * * * *", "jobTemplate": {}}), spec)})
}

fn minutes(jobs: &[Value], name_path: &str) -> Vec<i64> {
    jobs.iter().map(|job| job.at(name_path).text()[2..].parse::<i64>().unwrap() - FIRST_MINUTE).collect()
}

fn jobs(api: &FakeApi) -> Vec<i64> {
    minutes(&api.list("jobs"), "metadata.name")
}

#[tokio::test(start_paused = true)]
async fn the_jobs_after_two_and_a_half_minutes() {
    let cases: [(Value, &[i64], &str); _] = [
        (json!({}), &[0, 1, 2], "TooManyMissedTimes"),
        (json!({"concurrencyPolicy": "Forbid"}), &[0], "JobAlreadyActive"),
        (json!({"concurrencyPolicy": "Replace"}), &[2], "SuccessfulDelete"),
        (json!({"concurrencyPolicy": "Replace", "schedule": "@every 10s"}), &[2], "SuccessfulDelete"),
        (json!({"suspend": true}), &[], ""),
        (json!({"schedule": "50 * * * *", "startingDeadlineSeconds": i64::MAX}), &[-10], "SuccessfulCreate"),
        (json!({"schedule": "50 * * * *", "startingDeadlineSeconds": 599}), &[], "MissSchedule"),
        (json!({"schedule": "1 9 1 1 *", "timeZone": "Asia/Tokyo"}), &[1], "SuccessfulCreate"),
        (json!({"schedule": "0 0 31 4 *"}), &[], "InvalidSchedule"),
    ];
    for (spec, expected, event) in cases {
        let api = FakeApi::with_clock(PausedClock::start());
        api.put(cron_job(spec.clone()));
        let running = RunningController::start(&api, NAME, start);
        sleep(Duration::from_secs(150)).await;
        assert_eq!(jobs(&api), expected, "{spec}");
        assert_eq!(minutes(api.get("cronjobs", "c").unwrap().at("status.active").items(), "name"), expected, "{spec}");
        assert!(event.is_empty() || api.list("events").iter().any(|found| found["reason"] == event), "{spec}");
        running.stop().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_new_schedule_has_missed_nothing_and_a_deleted_job_forbids_nothing() {
    let api = FakeApi::with_clock(PausedClock::start());
    api.put(cron_job(json!({"schedule": "0 0 1 6 *", "concurrencyPolicy": "Forbid"})));
    let running = RunningController::start(&api, NAME, start);
    sleep(Duration::from_secs(10)).await;
    api.edit("cronjobs", "c", |cron| cron.set("spec.schedule", "* * * * *"));
    sleep(Duration::from_secs(120)).await;
    assert_eq!(jobs(&api), [1]);
    api.delete("jobs", &format!("c-{}", FIRST_MINUTE + 1), "Background");
    sleep(Duration::from_secs(1)).await;
    assert_eq!(jobs(&api), [2]);
    running.stop().await;
}

/// The Job of minute 1 fails, and the others succeed.
fn finish_jobs(api: &FakeApi, now: Timestamp) {
    for (job, minute) in api.list("jobs").iter().zip(jobs(api)).filter(|(job, _)| !job.has("status")) {
        let condition = json!({"type": if minute == 1 { "Failed" } else { "Complete" }, "status": "True"});
        let status =
            json!({"startTime": Time(now), "completionTime": (minute != 1).then_some(Time(now)), "conditions": [condition]});
        api.edit("jobs", job.at("metadata.name").text(), |job| job["status"] = status);
    }
}

#[test]
fn each_time_runs_once_even_if_its_job_is_deleted_at_once() {
    let runs = |api: &FakeApi, minute: i64| {
        let states = api.history(&format!("/apis/batch/v1/namespaces/n/jobs/c-{}", FIRST_MINUTE + minute));
        states.iter().filter(|job| !job.has("status")).count()
    };
    let spec = json!({"schedule": "0-2 0 * * *", "concurrencyPolicy": "Forbid", "successfulJobsHistoryLimit": 0});
    Scenario {
        controllers: &[start],
        setup: &|api| api.put(cron_job(spec.clone())),
        events: &[&|api| api.edit("cronjobs", "c", |cron| cron.set("spec.failedJobsHistoryLimit", 1))],
        world: &finish_jobs,
        invariant: &|api| assert!(api.list("jobs").iter().filter(|job| !job.has("status")).count() <= 1),
        end: &|api| {
            let status = &api.get("cronjobs", "c").unwrap()["status"];
            let runs = [0, 1, 2].map(|minute| runs(api, minute));
            json!([runs, jobs(api), status["active"], status["lastScheduleTime"], status.has("lastSuccessfulTime")])
        },
        duration: Duration::from_secs(180),
    }
    .ends_with(&json!([[1, 1, 1], [1], null, "2026-01-01T00:02:00Z", true]));
}
