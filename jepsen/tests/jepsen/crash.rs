//! Kills a real master at every fail point, once in each role that reaches it.
//!
//! `TRIREME_CRASH_POINTS` selects fail points: comma-separated parts of their names.

use std::collections::BTreeSet;

use anyhow::Result;
use trireme_jepsen::crash::{CrashReport, CrashTest, crash_during_bootstrap};
use trireme_storage::fail_point::{FAIL_POINTS, FailPoint, Trigger};

/// The test proves too little if it reaches fewer points than this.
const MIN_POINTS: usize = 25;

fn is_wanted(point: &FailPoint) -> bool {
    let words = std::env::var("TRIREME_CRASH_POINTS").unwrap_or_default();
    words.is_empty() || words.split(',').any(|word| point.name.contains(word))
}

fn printed(report: CrashReport) -> CrashReport {
    println!("{report}");
    report
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_master_killed_at_any_fail_point_recovers_and_no_acknowledged_write_is_lost() -> Result<()> {
    let triggered_by = |trigger: Trigger| FAIL_POINTS.iter().filter(move |point| point.trigger == trigger).copied();
    let bootstrap_points: Vec<FailPoint> = triggered_by(Trigger::Bootstrap).collect();
    let initialization_points: Vec<FailPoint> = triggered_by(Trigger::Initialization).collect();
    let mut reports = Vec::new();

    // First, two members die while they bootstrap the group. Then one member of another group dies before that, and this group is
    // used for all other points.
    let victims: Vec<(usize, &[FailPoint])> = initialization_points.chunks(1).enumerate().collect();
    reports.extend(crash_during_bootstrap(&victims).await?.1.into_iter().map(printed));
    let (mut test, more_reports) = crash_during_bootstrap(&[(1, &bootstrap_points)]).await?;
    reports.extend(more_reports.into_iter().map(printed));
    reports.extend(every_other_point(&mut test).await?);
    test.check_all().await?;

    let points: BTreeSet<&str> = reports.iter().map(|report| report.point).collect();
    println!("{} deaths at {} fail points", reports.len(), points.len());
    if std::env::var_os("TRIREME_CRASH_POINTS").is_none() {
        assert_eq!(points.len(), FAIL_POINTS.len(), "a point was left out");
        assert!(points.len() >= MIN_POINTS, "only {} points were reached", points.len());
    }
    Ok(())
}

async fn every_other_point(test: &mut CrashTest) -> Result<Vec<CrashReport>> {
    let mut reports = Vec::new();
    let needs_new_group = |point: &FailPoint| matches!(point.trigger, Trigger::Bootstrap | Trigger::Initialization);
    for point in FAIL_POINTS.iter().filter(|point| !needs_new_group(point) && is_wanted(point)) {
        for role in point.reached_by {
            reports.push(printed(test.crash(point, *role).await?));
        }
    }
    Ok(reports)
}
