//! Loss through the server: figures, scopes and the alert. `fleet-model` tests the rules, and interop/tests/test_loss.py
//! real Collectors.

use model::alert::Rule;
use serde_json::{Value, json};
use testkit::Operator;

use super::usage::{deliver, supervised};
use super::{first_admin, operator};
use crate::agreement::views_agree;
use crate::fixture::{PASSWORD, TestServer, simulate, uid};

/// A minute in which a Collector takes a thousand records, and uses a tenth of a core.
fn report(id: u64, minutes_ago: u64, failed: u64) -> Value {
    let component = |role: &str| json!({ "role": role, "id": "otlp", "signal": "logs" });
    let streams = json!([
        [component("receiver"), [1000, 0, 5, 0, 0, 0, 0, 0, 0, 0]],
        [component("exporter"), [0, 1000 - failed, 0, 0, failed, 0, 0, 0, 0, id]],
    ]);
    let process = json!({ "uptime_ms": id * 60_000, "cpu_ms": id * 6000, "memory_bytes": id << 20 });
    let flows = json!({ "streams": streams, "process": process });
    json!({ "id": id, "length_ms": 60_000, "age_ms": minutes_ago * 60_000, "counts": [], "flows": flows })
}

async fn loss(operator: &Operator, query: &str) -> Value {
    operator.call_ok("GET", &format!("/telemetry/loss?{query}"), Value::Null).await
}

#[tokio::test]
async fn a_steady_loss_is_a_figure_and_an_alert_across_a_restart_and_only_its_team_sees_it() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let (admin, password) = (first_admin(&server).await, server.first_start.admin_password.clone().unwrap());
    assert_eq!(loss(&admin, "").await["reporting"], 0);
    let mut ants = supervised(&server, &admin, 1, "ant").await;
    let mut bees = supervised(&server, &admin, 2, "bee").await;
    deliver(&mut bees, &report(1, 0, 0)).await;
    for id in 1..=5 {
        deliver(&mut ants, &report(id, 5 - id, 20)).await;
    }

    server.stop().await;
    let server = TestServer::start(dir.path()).await;
    let admin = operator(&server, &password).await;
    ants.address = server.opamp;
    deliver(&mut ants, &report(5, 0, 20)).await;
    let item =
        views_agree(&server, &admin, Rule::DataLost, "logs of exporter otlp on env=prod,team=ant", &[]).await;
    assert!(
        item["condition"]["message"].as_str().unwrap().contains("on host-1: 100 so far (2.0%)"),
        "{item}"
    );

    let all = loss(&admin, "").await;
    let total =
        ["received", "refused", "sent", "failed", "lost", "queued"].map(|name| all["total"][name].clone());
    assert_eq!(total, [6000, 30, 5900, 100, 100, 5], "{all}");
    assert_eq!(
        (&all["components"][0]["role"], &all["agents"][0]["host"]),
        (&json!("exporter"), &json!("host-1"))
    );
    assert!(
        all["total"]["losing_since"].is_string() && all["agents"][1]["figures"]["losing_since"].is_null(),
        "{all}"
    );
    let one = loss(&admin, &format!("agent={}", uid(1))).await;
    let agent = &one["agents"][0];
    assert_eq!(
        (&one["reporting"], &agent["cpu_cores"], &agent["memory_bytes"]),
        (&json!(1), &json!(0.1), &json!(5 << 20))
    );
    assert_eq!(loss(&admin, "selector=team=bee").await["total"]["lost"], 0);
    assert_eq!(loss(&admin, "signal=traces").await["components"], json!([]));
    for invalid in ["agent=web-1", "selector=host.name=host-1", "limit=0", "by=host"] {
        assert_eq!(
            admin.call("GET", &format!("/telemetry/loss?{invalid}"), Value::Null).await.0,
            400,
            "{invalid}"
        );
    }

    let user =
        json!({ "name": "bob", "role": "viewer", "password": PASSWORD, "scope": { "agents": ["team=bee"] } });
    admin.call_ok("POST", "/users", user).await;
    let bob = Operator::log_in(server.console, "bob", PASSWORD).await;
    assert_eq!(loss(&bob, "").await["total"]["received"], 1000);
    assert_eq!(loss(&bob, &format!("agent={}", uid(1))).await["agents"], json!([]));
    let status = bob.call_ok("GET", "/status", Value::Null).await;
    assert!(!status.to_string().contains(Rule::DataLost.as_str()), "{status}");
}
