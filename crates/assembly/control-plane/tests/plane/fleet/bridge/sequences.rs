//! Seeded sequences of operator actions, `kubectl` changes and Bridge restarts. A resource may be deleted only if a
//! plan listed it, and one that no revision names stays exactly as `kubectl` left it.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};
use testkit::Operator;

use super::sim::{Bridge, MANAGED, resource};
use super::{deletions, start, until, with_rollback};
use crate::fixture::simulate;
use crate::fleet::configs::{GOOD, assign, file};

const REVISIONS: [&str; 4] =
    ["ns/a=one", "ns/a=two ns/new=two", "ns/b=typo ns/new=three", "ns/a=four ns/new=delete"];
const STEPS: usize = 50;

struct Run {
    operator: Operator,
    bridge: Bridge,
    rng_state: u64,
    assignments: Vec<String>,
    /// The resources that previews have listed for deletion.
    planned_deletions: BTreeSet<String>,
    /// The resources that only `kubectl` manages.
    unmanaged: BTreeMap<String, Value>,
}

impl Run {
    fn random_below(&mut self, bound: usize) -> usize {
        self.rng_state =
            self.rng_state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.rng_state >> 33) as usize % bound
    }

    fn record_deletions(&mut self, impact: &Value) {
        self.planned_deletions.extend(deletions(impact).into_iter().map(str::to_owned));
    }

    /// Picks a random revision for the Bridge and records what its preview deletes.
    async fn choose(&mut self) -> Value {
        let choice = match self.random_below(REVISIONS.len() + 1) {
            0 => json!({ "config": "plain", "revision": 1 }),
            revision => json!({ "config": "web", "revision": revision }),
        };
        let path = format!("{}/config/preview", self.bridge.path());
        let impact = self.operator.call_ok("POST", &path, choice.clone()).await;
        self.record_deletions(&impact);
        choice
    }

    async fn operate(&mut self) {
        let (mut choice, pin) = (self.choose().await, format!("{}/config", self.bridge.path()));
        let pick = self.random_below(self.assignments.len().max(1));
        match (self.random_below(8), self.assignments.get(pick).cloned()) {
            (0, _) => drop(self.operator.call_ok("PUT", &pin, choice).await),
            (1, _) => drop(self.operator.call("DELETE", &pin, Value::Null).await),
            (2, Some(path)) => {
                let impact =
                    self.operator.call_ok("GET", &format!("{path}/clear-preview"), Value::Null).await;
                self.record_deletions(&impact);
                self.operator.call_ok("DELETE", &format!("{path}?clear=true"), Value::Null).await;
                self.assignments.remove(pick);
            }
            (3..=5, Some(path)) => {
                let request = json!({ "revision": choice["revision"] });
                self.operator.call("POST", &format!("{path}/revision"), request).await;
            }
            (kind, _) => {
                choice["priority"] = json!(self.random_below(3) + self.assignments.len());
                if kind % 2 == 0 {
                    choice["strategy"] = with_rollback(1)["strategy"].take();
                }
                self.assignments.push(format!("/assignments/{}", assign(&self.operator, choice).await));
            }
        }
    }

    fn kubectl(&mut self, step: usize) {
        let name = ["ns/c", "ns/d", "other/e"][self.random_below(3)].to_owned();
        let is_delete = self.random_below(4) == 0;
        for resources in [&mut self.unmanaged, &mut self.bridge.cluster] {
            match is_delete {
                true => resources.remove(&name),
                false => resources.insert(name.clone(), resource(MANAGED, &format!("kubectl-{step}"))),
            };
        }
    }
}

async fn run(seed: u64) -> usize {
    let dir = tempfile::tempdir().unwrap();
    let (_server, operator, bridge) = start(&dir, &REVISIONS).await;
    operator.call_ok("POST", "/configs", json!({ "name": "plain", "files": file(GOOD) })).await;
    let unmanaged = [("ns/c".to_owned(), bridge.cluster["ns/c"].clone())].into();
    let mut run = Run {
        operator,
        bridge,
        rng_state: seed,
        assignments: Vec::new(),
        planned_deletions: BTreeSet::new(),
        unmanaged,
    };
    for step in 0..STEPS {
        match run.random_below(6) {
            0 => run.bridge.restart(),
            1 | 2 => run.kubectl(step),
            _ => run.operate().await,
        }
        // Half of the steps run while an offer is still being prepared.
        let (path, waits_for_offer) = (run.bridge.path(), run.random_below(2) == 0);
        let is_settled = |agent: &Value| !waits_for_offer || agent["config"]["state"] != "offered";
        until(&run.operator, &mut run.bridge, &path, is_settled).await;
        let unplanned: Vec<_> =
            run.bridge.deleted.iter().filter(|name| !run.planned_deletions.contains(*name)).collect();
        assert!(unplanned.is_empty(), "seed {seed}, step {step}: {unplanned:?} deleted");
        let mut unmanaged = run.bridge.cluster.clone();
        unmanaged.retain(|name, _| !REVISIONS.concat().contains(name.as_str()));
        assert_eq!(unmanaged, run.unmanaged, "seed {seed}, step {step}");
    }
    run.bridge.offers
}

#[tokio::test]
async fn no_sequence_causes_unplanned_deletion_or_change() {
    simulate();
    let seeds = if std::env::var_os("MUSTER_TEST_FULL").is_some() { 24 } else { 4 };
    let mut offers = 0;
    for seed in (0..seeds).step_by(2) {
        let (even, odd) = tokio::join!(run(seed), run(seed + 1));
        offers += even + odd;
    }
    assert!(offers as u64 >= 3 * seeds, "only {offers} offers were made");
}
