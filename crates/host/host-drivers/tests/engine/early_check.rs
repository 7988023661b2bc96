//! Health checks that the agent runs ahead of the engine.

use std::collections::BTreeSet;

use host_drivers::docker::EarlyChecker;
use host_proto::report::HealthState::{Healthy, Starting};
use serde_json::{Value, json};
use testkit::until_async;

use crate::test_host::TestHost;

const SERVE: &str = "exec httpd -f -p 80 -h /etc";
const HOUR_MS: u64 = 3_600_000;

fn health(script: &str, interval_ms: u64) -> Value {
    let command = ["CMD-SHELL", script];
    json!({"health": {"check": "exec", "command": command, "interval_ms": interval_ms, "start_period_ms": 0}})
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Docker"]
async fn later_replica_is_healthy_ahead_of_the_engine_once_it_listens_and_passes() {
    let mut host = TestHost::new(71).await;
    host.add_replica(1, SERVE, health("netstat -ltn | grep -q ':80 '", 500));
    host.settle().await;
    host.wait_for(1, |container| container.health == Healthy).await;
    host.add_replica(2, SERVE, health("exit 1", HOUR_MS));
    host.add_replica(3, "exec sleep 1000", health("exit 0", HOUR_MS));
    host.add_replica(4, &format!("sleep 1; {SERVE}"), health("exit 0", HOUR_MS));
    host.settle().await;
    let mut checker = EarlyChecker::default();
    let health_of = |host: &TestHost, number: usize| {
        let id = &host.spec(number).replica_id;
        host.containers().iter().find(|container| container.replica_id == *id).unwrap().health
    };
    until_async("the fourth replica to pass", async || {
        host.observe(BTreeSet::new()).await;
        checker.update(&host.drivers.engine, &mut host.actual);
        health_of(&host, 4) == Healthy
    })
    .await;
    assert_eq!([health_of(&host, 2), health_of(&host, 3)], [Starting, Starting]);
    drop(checker);
    host.tear_down().await;
}
