//! Alerts from simulated hosts and agents to loopback receivers. The timing is tested on a virtual clock in `model`,
//! and mail against a real server in tests/lab/test_alerts.py and interop/tests/test_mail.py.

use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;

use control_plane::RawConfig;
use opamp_proto::wire::AgentToServer;
use serde_json::{Value, json};
use testkit::raw::Connection;
use testkit::{Operator, until_some};

use super::{Receiver, Request};
use crate::fixture::{TestServer, bearer, full_report, settings, simulate, uid};
use crate::fleet::first_admin;
use crate::hosting::hosts::{Api, deploy_ok, start_host};

pub(crate) async fn disable_delays(operator: &Operator, rules: &[&str]) {
    for rule in rules {
        let times = json!({"delay_seconds": 0, "resolve_after_seconds": 0});
        operator.call_ok("PATCH", &format!("/alert-rules/{rule}"), times).await;
    }
}

pub(crate) async fn create_channel(
    operator: &Operator,
    name: &str,
    kind: &str,
    route: Value,
) -> Arc<Receiver> {
    let receiver = Receiver::start(200).await;
    let secret = matches!(kind, "pagerduty" | "ntfy").then_some("hidden-key");
    let new = json!({"name": name, "kind": kind, "route": route, "destination": {"url": receiver.url, "secret": secret}});
    operator.call_ok("POST", "/alert-channels", new).await;
    receiver
}

pub(crate) async fn requests(receiver: &Receiver, count: usize) -> Vec<Request> {
    until_some("the messages", async || Some(receiver.received()).filter(|it| it.len() >= count)).await
}

pub(crate) async fn titles(receiver: &Receiver, count: usize) -> Vec<Value> {
    requests(receiver, count).await.iter().map(|it| it.json()["text"].clone()).collect()
}

/// Waits until exactly these alerts fire, as `rule subject count`.
async fn wait_for_firing(operator: &Operator, expected: &[&str]) -> Value {
    let is_expected = |list: &Value| {
        let items = list["items"].as_array().unwrap().iter().filter(|it| it["state"] == "firing");
        let text = |it: &Value| format!("{} {} {}", it["rule"], it["subject"], it["count"]).replace('"', "");
        let mut all: Vec<_> = items.map(text).collect();
        all.sort();
        all == expected
    };
    operator.poll_until(&format!("the alerts {expected:?}"), "/alerts", is_expected).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_offline_host_is_one_message_with_its_services_across_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    let raw = || RawConfig { host_offline_after: "3s".to_owned(), ..settings(dir.path()) };
    let server = TestServer::start_with(raw()).await;
    let (api, operator) = (Api::admin(&server).await, first_admin(&server).await);
    let (password, events) = (server.first_start.admin_password.clone().unwrap(), Receiver::start(200).await);
    events.subscribe(&api, "ops", &[]).await;
    let all = create_channel(&operator, "ops", "webhook", json!({})).await;
    let shop = create_channel(&operator, "shop", "slack", json!({"scope": {"projects": ["shop"]}})).await;
    let (machine, joined, host) = api.live_host("h1").await;
    deploy_ok(&api, "services: {web: {image: 'web:1'}, db: {image: 'db:1'}}").await;
    disable_delays(&operator, &["host_offline", "service_down"]).await;
    api.disconnect("h1", host).await;
    let list = wait_for_firing(
        &operator,
        &["host_offline h1 1", "service_down shop/db 1", "service_down shop/web 1"],
    )
    .await;
    assert_eq!(list["items"][2]["inhibited_by"], list["items"][0]["id"], "{list}");
    let message = requests(&all, 1).await[0].json();
    assert_eq!(
        (&message["type"], &message["data"]["lines"][2]),
        (&json!("alert.firing"), &json!("Service shop/web is down: host h1 is unavailable."))
    );
    assert_eq!(titles(&shop, 1).await, ["[CRITICAL] Service down: shop/db and 1 more"]);
    let is_delivered = |list: &Value| list["items"].as_array().unwrap().iter().all(|it| it["pending"] == 0);
    operator.poll_until("the deliveries", "/alert-channels", is_delivered).await;
    server.stop().await;

    let server = TestServer::start_with(raw()).await;
    let admin = server.log_in(&password).await;
    let last = admin.alerts().await.unwrap().items;
    let history_is_empty = async || admin.alert_history(9).await.unwrap().items.is_empty();
    // The first evaluation comes before the host counts as offline again.
    tokio::time::sleep(std::time::Duration::from_millis(1500)).await;
    assert!(
        history_is_empty().await && admin.alerts().await.unwrap().items == last && last.len() == 3,
        "{last:?}"
    );
    let _host = start_host(&server, &joined, &machine).await;
    let about_host = || {
        let titles = all.received().into_iter().map(|it| it.json()["text"].as_str().unwrap().to_owned());
        Some(titles.filter(|it| it.contains("Host offline")).collect::<Vec<_>>()).filter(|it| it.len() > 1)
    };
    let sent = until_some("the resolution", async || about_host()).await;
    assert_eq!(sent, ["[CRITICAL] Host offline: h1", "[RESOLVED] Host offline: h1"]);
    assert!(titles(&shop, 2).await[1].as_str().unwrap().starts_with("[RESOLVED] Service down"));
    assert!(events.received().iter().all(|it| it.json()["type"] == "host.offline"));
    assert_eq!(admin.webhooks().await.unwrap().items.len(), 1);
    server.stop().await;
}

const HOSTILE: &str = "<!channel> @everyone ``` [a](b) {{DATE(0)}}\r\nBcc: x";

/// Checks each service's documented shape and limits.
fn check_payload(kind: &str, request: &Request) {
    let body = request.json();
    let text = |pointer: &str| {
        body.pointer(pointer).and_then(Value::as_str).unwrap_or_else(|| panic!("{pointer}: {body}"))
    };
    assert!(!body.to_string().contains("\\r"), "{body}");
    match kind {
        "slack" => {
            assert_eq!((text("/blocks/1/text/type"), &body["mrkdwn"]), ("plain_text", &json!(false)));
            let lines = text("/blocks/1/text/text");
            assert!(
                lines.len() <= 3000 && lines.contains("&lt;!channel&gt;") && !lines.contains('<'),
                "{body}"
            );
        }
        "teams" => {
            assert_eq!(text("/attachments/0/contentType"), "application/vnd.microsoft.card.adaptive");
            let run = |field: &str| text(&format!("/attachments/0/content/body/1/inlines/0/{field}"));
            assert!(run("type") == "TextRun" && run("text").contains("[a](b) ((DATE"), "{body}");
            assert!(body.to_string().len() < 28_000);
        }
        "discord" => {
            assert!(
                request.target.ends_with("?wait=true") && body["allowed_mentions"] == json!({"parse": []})
            );
            assert!(
                text("/content").chars().count() <= 2000 && text("/content").matches("```").count() == 2,
                "{body}"
            );
        }
        "ntfy" => {
            assert_eq!((&*request.target, text("/topic")), ("/services/", "credential-in-path"));
            assert_eq!(request.headers["authorization"], "Bearer hidden-key");
            assert!(text("/message").len() <= 4096 && body.get("markdown").is_none(), "{body}");
        }
        _ => {
            let fields = [text("/routing_key"), text("/event_action"), text("/payload/severity")];
            assert_eq!(fields, ["hidden-key", "trigger", "warning"]);
            assert!(text("/payload/summary").len() <= 1024 && !text("/payload/source").is_empty(), "{body}");
        }
    }
}

#[tokio::test]
async fn each_service_gets_its_format_and_an_outage_keeps_messages_in_order() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let operator = first_admin(&server).await;
    let mut agents = Vec::new();
    for number in 1..=25 {
        let (mut agent, mut report) = (server.websocket().await, full_report(number));
        let name = crate::fixture::attribute("service.name", &format!("{HOSTILE}{}", "&".repeat(200)));
        report.agent_description.as_mut().unwrap().identifying_attributes[0] = name;
        report.health.as_mut().unwrap().healthy = false;
        agent.round_trip(&report).await;
        let labels = json!({"agents": [uid(number).to_string()], "set": {"n": number.to_string()}});
        operator.call_ok("POST", "/labels", labels).await;
        agents.push(agent);
    }
    operator.poll_until("the reports", "/agents?health=unhealthy", |page| page["total"] == 25).await;
    let mut receivers = Vec::new();
    for kind in ["slack", "teams", "discord", "ntfy", "pagerduty"] {
        receivers.push((kind, create_channel(&operator, kind, kind, json!({})).await));
    }
    let (pager, critical) =
        (&receivers[4].1, create_channel(&operator, "x", "slack", json!({"min_severity": "critical"})).await);
    pager.status.store(503, SeqCst);
    disable_delays(&operator, &["agents_unhealthy"]).await;
    for (kind, receiver) in &receivers {
        check_payload(kind, &requests(receiver, 1).await[0]);
    }
    operator.call_ok("PATCH", "/alert-rules/agents_unhealthy", json!({"enabled": false})).await;
    let is_waiting = |it: &Value| it["pending"] == 2 && it["last_delivery"]["status"] == 503;
    let list =
        operator.poll_until("the error", "/alert-channels", |list| is_waiting(&list["items"][2])).await;
    let audit = operator.call_ok("GET", "/audit", Value::Null).await;
    let response_text = format!("{list}{audit}");
    assert!(
        response_text.contains("alert-channel.create")
            && !response_text.contains("hidden-key")
            && !response_text.contains("in-path")
    );
    assert!(pager.received().iter().all(|it| it.json()["event_action"] == "trigger"));

    let working = Receiver::start(202).await;
    let destination = json!({"destination": {"url": working.url, "secret": "hidden-key"}});
    operator.call_ok("PATCH", "/alert-channels/pagerduty", destination).await;
    let sent: Vec<_> = requests(&working, 2).await.iter().map(Request::json).collect();
    assert_eq!((&sent[1]["event_action"], &sent[1]["dedup_key"]), (&json!("resolve"), &sent[0]["dedup_key"]));
    assert!(critical.received().is_empty());
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_destination_is_validated_and_a_test_is_signed() {
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let (operator, receiver) = (first_admin(&server).await, Receiver::start(200).await);
    let mail = |url: &str, to: &str| json!({"url": url, "from": "a@example.com", "to": [to], "username": "u", "secret": "p"});
    for (kind, field, destination) in [
        ("mail", "url", mail("smtp+insecure://127.0.0.1", "b@example.com")),
        ("mail", "url", mail("smtp://u:p@127.0.0.1", "b@example.com")),
        ("mail", "to", mail("smtp://127.0.0.1", "b@example.com\r\nBcc: c@example.com")),
        ("slack", "username", mail(&receiver.url, "b@example.com")),
        ("ntfy", "url", json!({"url": "http://127.0.0.1/"})),
        ("pagerduty", "secret", json!({"url": receiver.url})),
    ] {
        let new = json!({"name": "a", "kind": kind, "destination": destination});
        let (status, problem) = operator.call("POST", "/alert-channels", new).await;
        assert_eq!((status, &problem["field"]), (422, &json!(field)), "{problem}");
    }
    let new = json!({"name": "a", "kind": "webhook", "destination": {"url": receiver.url}});
    let created = operator.call_ok("POST", "/alert-channels", new.clone()).await;
    assert_eq!(operator.call("POST", "/alert-channels", new).await.0, 409);
    assert_eq!(operator.call("DELETE", "/webhooks/channel%2Fa", Value::Null).await.0, 404);
    assert_eq!(operator.call_ok("POST", "/alert-channels/a/test", Value::Null).await["state"], "delivered");
    assert!(receiver.received()[0].is_signed_with(created["secret"].as_str().unwrap()));
    operator.call_ok("DELETE", "/alert-channels/a", Value::Null).await;
    assert_eq!(operator.call_ok("GET", "/alert-channels", Value::Null).await["items"], json!([]));
    server.stop().await;
}

mod full {
    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    #[ignore = "runs in make test-full"]
    async fn agents_gone_counts_only_unexpected_disconnects_and_scopes_limit_alerts_and_silences() {
        let dir = tempfile::tempdir().unwrap();
        let server = TestServer::start(dir.path()).await;
        let operator = first_admin(&server).await;
        let team = json!({"label": "team", "agent_labels": {"team": "a"}});
        let pods = json!({"label": "pods", "agent_expiry_seconds": 3600});
        let mut tokens = vec![server.token()];
        for new in [team, pods] {
            tokens.push(operator.call_ok("POST", "/tokens", new).await["token"].as_str().unwrap().to_owned());
        }
        // Agent 2 disconnects gracefully, and agent 5 is ephemeral.
        for (number, token) in [(1, 0), (2, 0), (3, 1), (4, 1), (5, 2)] {
            let mut agent =
                Connection::websocket(server.opamp, &[("authorization", &bearer(&tokens[token]))]).await;
            agent.round_trip(&full_report(number)).await;
            if number == 2 {
                let disconnect = AgentToServer {
                    sequence_num: 1,
                    agent_disconnect: Some(Default::default()),
                    ..full_report(2)
                };
                agent.send_message(&disconnect).await;
                operator
                    .poll_until("the goodbye", &format!("/agents/{}", uid(2)), |it| {
                        it["state"] == "disconnected"
                    })
                    .await;
            }
        }
        operator.poll_until("the end", "/agents?state=disconnected", |page| page["total"] == 5).await;
        disable_delays(&operator, &["agents_gone"]).await;
        wait_for_firing(&operator, &["agents_gone team=a 2", "agents_gone unlabelled 1"]).await;

        let new = json!({"label": "a", "role": "operator", "scope": {"agents": ["team=a"]}});
        let token = operator.call_ok("POST", "/api-tokens", new).await["token"].as_str().unwrap().to_owned();
        let scoped = server.anonymous_client().with_token(Some(token));
        let silence = |value| serde_json::from_value(value).unwrap();
        let other = operator
            .call_ok("POST", "/alert-silences", json!({"subject": "x", "duration_seconds": 600}))
            .await;
        let own = scoped.create_silence(&silence(json!({"duration_seconds": 600}))).await.unwrap();
        assert!(
            scoped.create_silence(&silence(json!({"project": "shop", "duration_seconds": 1}))).await.is_err()
        );
        assert!(scoped.delete_silence(other["id"].as_i64().unwrap()).await.is_err());
        assert_eq!(scoped.silences().await.unwrap().items, std::slice::from_ref(&own));
        let visible = scoped.alerts().await.unwrap().items;
        assert_eq!(
            visible.iter().map(|it| (&*it.subject, it.silenced_until.is_some())).collect::<Vec<_>>(),
            [("team=a", true)]
        );
        let receiver = create_channel(&operator, "ops", "slack", json!({})).await;
        assert_eq!(titles(&receiver, 1).await, ["[WARNING] Agents gone: 1 agent"]);
        scoped.delete_silence(own.id).await.unwrap();
        assert_eq!(titles(&receiver, 2).await[1], "[WARNING] Agents gone: team=a");

        let mut agent = server.websocket().await;
        agent.round_trip(&full_report(1)).await;
        wait_for_firing(&operator, &["agents_gone team=a 2"]).await;
        assert_eq!(
            operator.call_ok("GET", "/alerts/history", Value::Null).await["items"][0]["subject"],
            "unlabelled"
        );
        assert_eq!(scoped.alert_history(9).await.unwrap().items, []);
        server.stop().await;
    }
}
