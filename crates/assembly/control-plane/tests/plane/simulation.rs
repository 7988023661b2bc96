//! The whole server on a paused clock: default timers across both products, and the supervision of background tasks.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use serde_json::{Value, json};
use testkit::raw::{Connection, Response};
use testkit::{Operator, within};
use tokio::time::{Instant, sleep};

use crate::fixture::{TestServer, settings, simulate};
use crate::fleet::configs::{GOOD, config, fleet};
use crate::fleet::first_admin;
use crate::hosting::hosts::{Api, deploy_ok};

/// Polls every five simulated seconds, for up to ten minutes.
async fn until(operator: &Operator, path: &str, predicate: impl Fn(&Value) -> bool) -> Value {
    let poll = async {
        loop {
            let response = operator.call_ok("GET", path, Value::Null).await;
            if predicate(&response) {
                return response;
            }
            sleep(Duration::from_secs(5)).await;
        }
    };
    within(Duration::from_mins(10), path, poll).await
}

#[tokio::test]
async fn a_rollout_a_failover_and_an_alert_run_with_their_default_timers() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start_with(settings(dir.path())).await;
    let (operator, api) = (first_admin(&server).await, Api::admin(&server).await);

    let agents = fleet(&server, &operator, &server.token(), 3).await;
    config(&operator, GOOD).await;
    let started = Instant::now();
    operator.call_ok("POST", "/assignments", json!({ "config": "web", "selector": "" })).await;
    until(&operator, "/assignments/1", |assignment| assignment["state"] == "done").await;
    assert!(started.elapsed() >= Duration::from_secs(60 + 2 * 15), "three stages soak");
    assert!(agents.iter().all(|agent| agent.offers().len() == 1));

    let (_, _, lost) = api.live_host("h1").await;
    deploy_ok(&api, "services: {web: {image: 'web:1'}}").await;
    // Hosts are not failed over when most of them are unreachable.
    let _others = [api.live_host("h2").await, api.live_host("h3").await];
    api.disconnect("h1", lost).await;
    let disconnected = Instant::now();
    let has_moved = |service: &Value| {
        service["ready"] == 1 && service["replicas"].as_array().unwrap().iter().any(|it| it["host"] != "h1")
    };
    until(&operator, "/services/shop/web", has_moved).await;
    assert!(disconnected.elapsed() >= Duration::from_secs(120), "failover waits");

    let is_firing = |alert: &Value| alert["rule"] == "host_offline" && alert["state"] == "firing";
    let alerts =
        until(&operator, "/alerts", |list| list["items"].as_array().unwrap().iter().any(is_firing)).await;
    assert!(alerts.to_string().contains("h1"), "{alerts}");
    server.stop().await;
}

async fn readiness(server: &TestServer) -> Response {
    Connection::to(server.console).await.request("GET /readyz", &[], b"").await
}

#[tokio::test]
async fn a_task_that_panics_is_restarted_and_one_that_keeps_panicking_fails_readiness() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let start = |name: &str, panics: u32| {
        let runs = Arc::new(AtomicU32::new(0));
        let counter = runs.clone();
        tokio::spawn(server.supervisor.run(name, move || {
            let run = counter.fetch_add(1, Ordering::Relaxed);
            async move {
                assert!(run >= panics, "a bug");
                std::future::pending().await
            }
        }));
        runs
    };

    let runs = start("flaky", 1);
    testkit::until("a restart", || runs.load(Ordering::Relaxed) == 2).await;
    assert_eq!(readiness(&server).await.status, 200);

    start("broken", u32::MAX);
    testkit::until_async("not ready", async || readiness(&server).await.status == 503).await;
    let reason = readiness(&server).await.text();
    assert!(reason.contains("keep crashing: broken;"), "{reason}");
    server.stop().await;
}
