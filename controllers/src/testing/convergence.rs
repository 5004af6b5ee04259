//! Tests the property that every controller must have: the same events in any order, with a crash at any point, lead to the same
//! end. The real controllers run against the fake API server with paused time. Their writes pass one by one. Between any two, an
//! event may happen, a watch may fall behind, a request may fail, or the controllers may restart with empty memory.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use proptest::{
    prelude::*,
    test_runner::{Config, TestRunner},
};
use serde_json::{Value, json};
use tokio::{sync::Semaphore, time::sleep};
use trireme_controlloop::testing::{FakeApi, PausedClock, Stall};

use crate::{
    context::ControllersConfig,
    testing::{RunningController, Start, with},
};

/// `PROPTEST_CASES` overrides it.
const CASES: u32 = 24;
const MAX_STEPS: usize = 60;
/// How often the world acts after the last disturbance.
const QUIET_ROUNDS: u32 = 30;
const MAX_WRITES_IN_A_ROW: usize = 1_000;
/// Paused time advances only when all tasks wait, so this sleep lets them do all that they can.
const UNTIL_IDLE: Duration = Duration::from_millis(1);

/// Something that a test does to the objects, or checks.
pub type Action<'a> = &'a dyn Fn(&FakeApi);

pub struct Scenario<'a> {
    pub controllers: &'a [Start],
    /// Creates the objects that exist before the controllers start.
    pub setup: Action<'a>,
    /// Each happens once, in any order.
    pub events: &'a [Action<'a>],
    /// Plays the rest of the cluster, at random moments. See [`run_pods`].
    pub world: &'a dyn Fn(&FakeApi, Timestamp),
    /// Asserts what must hold after every write.
    pub invariant: Action<'a>,
    /// Describes the end state.
    pub end: &'a dyn Fn(&FakeApi) -> Value,
    /// The time that the controllers get after the last disturbance. The disturbances take at most a minute.
    pub duration: Duration,
}

#[derive(Clone, Debug)]
enum ScenarioStep {
    Write,
    FailedWrite,
    Event,
    World,
    /// Holds back the watch of one of the resources that the controllers read.
    Stall(usize),
    CatchUp,
    Second,
    Crash,
}

fn any_step() -> impl Strategy<Value = ScenarioStep> {
    prop_oneof![
        10 => Just(ScenarioStep::Write),
        1 => Just(ScenarioStep::FailedWrite),
        2 => Just(ScenarioStep::Event),
        4 => Just(ScenarioStep::World),
        2 => (0..60_usize).prop_map(ScenarioStep::Stall),
        2 => Just(ScenarioStep::CatchUp),
        3 => Just(ScenarioStep::Second),
        2 => Just(ScenarioStep::Crash),
    ]
}

impl Scenario<'_> {
    /// Panics with the order of events and the steps that lead to another end or break the invariant.
    pub fn ends_with(&self, expected: &Value) {
        let cases = if std::env::var_os("PROPTEST_CASES").is_some() { Config::default().cases } else { CASES };
        let mut runner = TestRunner::new(Config { cases, max_shrink_iters: 100, failure_persistence: None, ..Config::default() });
        let orders = Just((0..self.events.len()).collect::<Vec<_>>()).prop_shuffle();
        let result = runner.run(&(orders, prop::collection::vec(any_step(), 0..MAX_STEPS)), |(order, steps)| {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
            let end = runtime.block_on(self.run(&order, &steps));
            prop_assert!(end == *expected, "the end is {end}, not {expected}");
            Ok(())
        });
        result.unwrap_or_else(|failure| panic!("{failure:?}"));
    }

    async fn run(&self, order: &[usize], steps: &[ScenarioStep]) -> Value {
        let clock = PausedClock::start();
        let permits = Arc::new(Semaphore::new(0));
        let api = &FakeApi::with_clock(clock.clone()).with_write_permits(permits.clone());
        let start = || RunningController::start_all(api, "test", self.controllers, ControllersConfig::default());
        let mut events = order.iter().map(|position| self.events[*position]);
        (self.setup)(api);
        let mut running = start();
        for step in steps.iter().chain([&ScenarioStep::CatchUp]) {
            sleep(UNTIL_IDLE).await;
            match step {
                ScenarioStep::Write => _ = self.pass_one_write(api, &permits).await,
                ScenarioStep::FailedWrite => {
                    api.set_down(true);
                    self.pass_one_write(api, &permits).await;
                    api.set_down(false);
                }
                ScenarioStep::Event => {
                    if let Some(event) = events.next() {
                        event(api);
                    }
                }
                ScenarioStep::World => (self.world)(api, clock.now()),
                ScenarioStep::Stall(choice) => {
                    if let Some(plural) = watched(api).iter().cycle().nth(*choice) {
                        api.stall(plural, Stall::Hold);
                    }
                }
                ScenarioStep::CatchUp => {
                    for plural in watched(api).iter() {
                        api.stall(plural, Stall::Flow);
                    }
                }
                ScenarioStep::Second => sleep(Duration::from_secs(1)).await,
                ScenarioStep::Crash => {
                    running.stop().await;
                    running = start();
                }
            }
        }
        for event in events {
            event(api);
        }
        for _ in 0..QUIET_ROUNDS {
            (self.world)(api, clock.now());
            self.pass_all_writes(api, &permits).await;
            sleep(self.duration / QUIET_ROUNDS).await;
        }
        self.pass_all_writes(api, &permits).await;
        running.stop().await;
        (self.end)(api)
    }

    /// Returns whether a controller had something to write.
    async fn pass_one_write(&self, api: &FakeApi, permits: &Semaphore) -> bool {
        permits.add_permits(1);
        sleep(UNTIL_IDLE).await;
        let has_written = permits.forget_permits(1) == 0;
        if has_written {
            (self.invariant)(api);
        }
        has_written
    }

    async fn pass_all_writes(&self, api: &FakeApi, permits: &Semaphore) {
        for _ in 0..MAX_WRITES_IN_A_ROW {
            if !self.pass_one_write(api, permits).await {
                return;
            }
        }
        panic!("the controllers never stop writing; the last write is {:?}", api.requests().last());
    }
}

/// The plurals that the controllers have read in all namespaces.
fn watched(api: &FakeApi) -> BTreeSet<String> {
    let lists = api.reads().into_iter().filter(|path| !path.contains("/namespaces/"));
    lists.filter_map(|path| path.rsplit('/').next().map(str::to_owned)).collect()
}

/// Plays scheduler and node agents: new pods become ready, and terminating ones end as Failed and are removed. A pod goes to the
/// node that its affinity names, or else to `node`.
pub fn run_pods(api: &FakeApi, now: Timestamp) {
    const NAMED_NODE: &str =
        "/spec/affinity/nodeAffinity/requiredDuringSchedulingIgnoredDuringExecution/nodeSelectorTerms/0/matchFields/0/values/0";
    let status = |phase: &str, ready: &str| json!({"phase": phase, "conditions": [{"type": "Ready", "status": ready, "lastTransitionTime": Time(now)}]});
    for pod in api.list("pods") {
        let node = pod.pointer("/spec/nodeName").or_else(|| pod.pointer(NAMED_NODE)).and_then(Value::as_str).unwrap_or("node");
        let change = match (pod["metadata"]["deletionTimestamp"].is_string(), pod["status"]["phase"].as_str()) {
            (true, Some("Succeeded" | "Failed")) => json!({"metadata": {"deletionGracePeriodSeconds": 0}}),
            (true, _) => json!({"metadata": {"deletionGracePeriodSeconds": 0}, "status": status("Failed", "False")}),
            (false, None | Some("Pending")) => json!({"spec": {"nodeName": node}, "status": status("Running", "True")}),
            (false, _) => continue,
        };
        api.edit("pods", pod["metadata"]["name"].as_str().unwrap(), |pod| *pod = with(pod.take(), change));
    }
}
