//! A Bridge's resources can be imported, validated, diffed and graphed like Collectors, and a restarted Bridge is the
//! same agent.

use serde_json::{Value, json};
use testkit::Operator;

use super::sim::{Bridge, REPORTING, resource};
use super::{RESOURCE_NAMES, start, until, until_config};
use crate::fixture::simulate;

const RESOURCE: &str = "\
apiVersion: opentelemetry.io/v1beta1
kind: OpenTelemetryCollector
metadata: {labels: {opentelemetry.io/opamp-managed: 'true'}}
spec:
  image: one
  config:
    receivers: {otlp: {}}
    exporters: {otlp: {endpoint: old}}
    service: {pipelines: {logs: {receivers: [otlp], exporters: [otlp]}}}
";

fn format_rows(list: &Value, keys: &[&str]) -> Vec<String> {
    let text = |value: &Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    let line = |item: &Value| keys.iter().map(|key| text(&item[key])).collect::<Vec<_>>().join(" | ");
    list.as_array().unwrap().iter().map(line).collect()
}

async fn problems(operator: &Operator, name: &str, body: &str) -> Vec<String> {
    let check = operator
        .call_ok("POST", "/configs/check", json!({ "files": [{ "name": name, "body": body }] }))
        .await;
    format_rows(&check["problems"], &["line", "severity", "message"])
}

#[tokio::test]
async fn resources_and_likely_typos_are_checked() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let (_server, operator, _bridge) = start(&dir, &[]).await;
    for name in ["ns/a", "ns/a.yaml"] {
        assert_eq!(problems(&operator, name, RESOURCE).await, [""; 0]);
        for (from, to, expected) in [
            (
                "exporters: [otlp]",
                "exporters: [otlp, x]",
                "9 | error | the pipeline logs uses the exporter x,",
            ),
            ("opamp-managed", "other", "3 | error | the Bridge refuses this resource; add the label"),
            ("opamp-managed", "opamp-reporting", "3 | error | the Bridge refuses a resource with the label"),
            ("{labels", "{name: b, labels", "3 | warning | metadata.name is ignored"),
            ("  config:", "  config: |", "error | spec.config must be a map"),
            ("image: one", "image: [one", "error | "),
        ] {
            let found = problems(&operator, name, &RESOURCE.replace(from, to)).await;
            assert!(matches!(&found[..], [one] if one.contains(expected)), "{name} {to}: {found:?}");
        }
    }
    for (body, expected) in [
        ("exporters: {a: {key: '${secrets:KEY}'}}", Some("did you mean ${secret:…}?")),
        ("exporters: {a: {key: '${evn:KEY}'}}", Some("did you mean ${env:…}?")),
        ("recievers: {otlp: {}}", Some("\"recievers\"; did you mean receivers?")),
        ("service: {pipeline: {logs: {}}}", Some("did you mean pipelines?")),
        ("exporters: {a: '${file:./a.yaml}'}", Some("a.yaml is not written there")),
        (
            "# ${secrets:A}\nexporters: {a: ['$${secrets:A}', '${file:/a.yaml}', '${ENVS:-x}', '${yaml:1}']}",
            None,
        ),
        ("services: {web: {image: a}}\nreceiver: team", None),
    ] {
        let found = problems(&operator, "a.yaml", body).await;
        assert_eq!(found.len(), usize::from(expected.is_some()), "{body}: {found:?}");
        assert!(
            found.iter().zip(expected).all(|(one, text)| one.contains("| warning |") && one.contains(text)),
            "{found:?}"
        );
    }
}

#[tokio::test]
async fn resources_are_named_diffed_and_graphed_individually() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let (_server, operator, _bridge) = start(&dir, &[]).await;
    let named = RESOURCE.replace("{labels", "{namespace: ns, name: b, labels");
    let files =
        |a: &str| json!([{ "name": "ns/a.yaml", "body": a }, { "name": "gateway.yaml", "body": named }]);
    let created =
        operator.call_ok("POST", "/configs", json!({ "name": "web", "files": files(RESOURCE) })).await;
    assert_eq!(
        format_rows(&created["files"], &["name", "content_type"]),
        ["ns/a | text/yaml", "ns/b | text/yaml"]
    );
    let changed = RESOURCE.replace("old", "new").replace("image: one", "image: two");
    operator.call_ok("POST", "/configs/web/revisions", json!({ "files": files(&changed) })).await;
    let diff = operator.call_ok("GET", "/configs/web/diff?from=1&to=2", Value::Null).await;
    let expected = ["ns/a | spec.image: one → two", "ns/a: otlp | endpoint: old → new"];
    assert_eq!(format_rows(&diff["changes"], &["name", "detail"]), expected);
    let graph = operator.call_ok("GET", "/configs/web/pipelines", Value::Null).await;
    let expected = ["ns/a: logs | logs | changed", "ns/b: logs | logs | null"];
    assert_eq!(format_rows(&graph["pipelines"], &["name", "signal", "change"]), expected);
}

#[tokio::test]
async fn an_import_has_only_the_managed_resources_as_they_can_be_applied() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let (_server, operator, mut bridge) = start(&dir, &[]).await;
    bridge.cluster.insert("ns/watched".into(), resource(REPORTING, "theirs"));
    bridge.id = Some("cluster-1");
    bridge.restart();
    bridge.poll().await;
    let request = json!({ "agent": bridge.instance_uid().to_string(), "name": "web" });
    let created = operator.call_ok("POST", "/configs/import", request).await;
    assert_eq!(format_rows(&created["files"], &["name"]), RESOURCE_NAMES);
    for body in format_rows(&created["files"], &["body"]) {
        assert!(!["status", "resourceVersion", "uid"].iter().any(|key| body.contains(key)), "{body}");
    }
}

#[tokio::test]
async fn a_bridge_that_restarts_keeps_its_identity_labels_and_pin() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let (server, operator, mut bridge) = start(&dir, &["ns/a=pinned", "ns/a=assigned"]).await;
    bridge.id = Some("cluster-1");
    bridge.restart();
    bridge.poll().await;
    let path = bridge.path();
    operator.call_ok("PUT", &format!("{path}/labels"), json!({ "labels": { "env": "prod" } })).await;
    operator.call_ok("PUT", &format!("{path}/config"), json!({ "config": "web", "revision": 1 })).await;
    crate::fleet::configs::assign(&operator, json!({})).await;
    until_config(&operator, &mut bridge, "in sync", "").await;

    bridge.cluster.insert("ns/watched".into(), resource(REPORTING, "new"));
    bridge.restart();
    let agent = until(&operator, &mut bridge, &path, |agent| agent["host"] == "bridge-3").await;
    assert_eq!(json!([agent["labels"], agent["config"]["override"]]), json!([{ "env": "prod" }, true]));
    until_config(&operator, &mut bridge, "in sync", "").await;
    assert_eq!(bridge.path(), path);
    assert_eq!(bridge.images(), "ns/a=pinned ns/b=original ns/c=original ns/watched=new");

    // Another cluster has the same token, cluster name and resource names.
    let mut other = Bridge::new(&server, &RESOURCE_NAMES);
    other.id = Some("cluster-2");
    other.starts = 10;
    other.poll().await;
    assert_ne!(other.path(), path);
    until_config(&operator, &mut other, "in sync", "").await;
    assert_eq!(other.images(), "ns/a=assigned ns/b=original ns/c=original");
}

#[tokio::test]
async fn a_bridge_without_resources_is_known_by_the_only_cluster_name_of_its_token() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = crate::fixture::TestServer::start(dir.path()).await;
    let mut paths = Vec::new();
    for (starts, name) in [(1, "prod"), (2, "prod"), (3, "stage"), (4, "prod")] {
        let mut bridge = Bridge::new(&server, &[]);
        bridge.name = Some(name);
        bridge.starts = starts;
        bridge.poll().await;
        paths.push(bridge.path());
    }
    assert_eq!(paths.iter().map(|path| *path == paths[0]).collect::<Vec<_>>(), [true, true, false, false]);
}

#[tokio::test]
async fn a_rollout_waits_for_the_pods_that_a_change_replaces() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let (_server, operator, mut bridge) = start(&dir, &["ns/a=one"]).await;
    let phase = |name: &'static str| move |one: &Value| one["stage"]["phase"] == name;
    crate::fleet::configs::assign(&operator, super::with_rollback(1)).await;
    until(&operator, &mut bridge, super::ASSIGNMENT, phase("soaking")).await;
    bridge.unready = Some("ns/a");
    until_config(&operator, &mut bridge, "in sync", "not all pods of ns/a are ready").await;
    until(&operator, &mut bridge, super::ASSIGNMENT, phase("applying")).await;
    bridge.unready = None;
    let one = until(&operator, &mut bridge, super::ASSIGNMENT, phase("soaking")).await;
    assert_eq!(one["state"], "rolling");
}
