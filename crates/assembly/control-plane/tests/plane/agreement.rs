//! Checks that every view of a condition agrees: the list, the page, the status, the metric and the alert.

use model::alert::Rule;
use model::condition::Health;
use serde_json::{Value, json};
use testkit::raw::Connection;
use testkit::{Operator, until_async};

use crate::fixture::TestServer;

/// Waits until the condition of `rule` is false for `subject` in /status, then checks each API path in `pages` (the list
/// and the object), the metric and the alert. It sets the rule's times to zero, and returns the item of /status. Each
/// wait lasts at most `testkit::DEADLINE`, so first wait for a slow condition on its page.
pub(crate) async fn views_agree(
    server: &TestServer,
    operator: &Operator,
    rule: Rule,
    subject: &str,
    pages: &[&str],
) -> Value {
    let name = rule.as_str();
    let times = json!({ "delay_seconds": 0, "resolve_after_seconds": 0 });
    operator.call_ok("PATCH", &format!("/alert-rules/{name}"), times).await;
    let status = operator.poll_until(name, "/status", |status| item(status, rule, subject).is_some()).await;
    let item = item(&status, rule, subject).unwrap().clone();
    let condition = &item["condition"];
    assert_eq!(condition["health"], rule.severity().as_str(), "{item}");
    assert!(condition["since"].is_string() && item["path"].as_str().unwrap().starts_with('/'), "{item}");
    assert!(condition["next_step"].as_str().is_some_and(|it| it.starts_with("muster ")), "{item}");
    assert!(Health::of(status["health"].as_str().unwrap()).unwrap() >= Health::Warning, "{status}");
    for page in pages {
        operator.poll_until(name, page, |page| has_false_condition(page, rule)).await;
    }
    until_async("the metric", async || metric(server, operator, rule).await > 0.0).await;
    let is_firing = |alerts: &Value| alert(alerts, rule, subject).is_some_and(|it| it["state"] == "firing");
    operator.poll_until(name, "/alerts", is_firing).await;
    item
}

/// Waits until no view shows the condition that `views_agree` saw. No other object may have it.
pub(crate) async fn views_recover(
    server: &TestServer,
    operator: &Operator,
    rule: Rule,
    subject: &str,
    pages: &[&str],
) {
    let description = format!("the end of {}", rule.as_str());
    operator.poll_until(&description, "/status", |status| item(status, rule, subject).is_none()).await;
    for page in pages {
        operator.poll_until(&description, page, |page| !has_false_condition(page, rule)).await;
    }
    until_async("the metric", async || metric(server, operator, rule).await == 0.0).await;
    operator.poll_until(&description, "/alerts", |alerts| alert(alerts, rule, subject).is_none()).await;
}

fn is_false(condition: &Value, rule: Rule) -> bool {
    condition["rule"] == rule.as_str() && condition["status"] == "false" && condition["health"] != "inactive"
}

fn item<'a>(status: &'a Value, rule: Rule, subject: &str) -> Option<&'a Value> {
    status["items"].as_array()?.iter().find(|it| it["subject"] == subject && is_false(&it["condition"], rule))
}

fn alert<'a>(alerts: &'a Value, rule: Rule, subject: &str) -> Option<&'a Value> {
    let is_match =
        |it: &&Value| it["rule"] == rule.as_str() && it["subject"] == subject && it["state"] != "resolved";
    alerts["items"].as_array()?.iter().find(is_match)
}

fn has_false_condition(page: &Value, rule: Rule) -> bool {
    match page {
        Value::Array(items) => items.iter().any(|it| has_false_condition(it, rule)),
        Value::Object(fields) => {
            is_false(page, rule) || fields.values().any(|it| has_false_condition(it, rule))
        }
        _ => false,
    }
}

async fn metric(server: &TestServer, operator: &Operator, rule: Rule) -> f64 {
    let authorization = format!("Bearer {}", operator.token());
    let mut connection = Connection::to(server.console).await;
    let page = connection.request("GET /metrics", &[("authorization", &authorization)], b"").await.text();
    let series = format!("muster_conditions_false{{rule=\"{}\"}} ", rule.as_str());
    let value = page.lines().find_map(|line| line.strip_prefix(&series));
    value.unwrap_or_else(|| panic!("{series}is not in {page}")).parse().unwrap()
}
