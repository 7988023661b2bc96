//! Writing configurations through the API: concurrent edits, invalid input, and importing an agent's effective
//! configuration.

use serde_json::{Value, json};
use testkit::sim_agent::uid;

use super::configs::{GOOD, agent_path, config, file, fleet};
use crate::fixture::{TestServer, simulate};
use crate::fleet::first_admin;

#[tokio::test]
async fn concurrent_writes_lose_no_update() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let operator = first_admin(&server).await;
    config(&operator, GOOD).await;
    let revision = |body: &str, based_on: u32| json!({ "files": file(body), "based_on": based_on });
    let path = "/configs/web/revisions";
    assert_eq!(operator.call("POST", path, revision("a: 1\n", 1)).await.0, 201);
    let (status, problem) = operator.call("POST", path, revision("b: 1\n", 1)).await;
    assert_eq!((status, &problem["type"]), (409, &json!("urn:muster:problem:changed-meanwhile")));
    assert_eq!(operator.call("POST", path, revision("a: 1\n", 1)).await.0, 200, "the same once more");
    let (_, tag, _) = operator.call_with_etag("GET", "/configs/web", None, Value::Null).await;
    let describe = |text: &str| json!({ "description": text });
    let (status, ..) = operator.call_with_etag("PATCH", "/configs/web", Some(&tag), describe("mine")).await;
    assert_eq!(status, 200);
    let (status, ..) = operator.call_with_etag("PATCH", "/configs/web", Some(&tag), describe("yours")).await;
    assert_eq!(status, 412);
    let diff = operator.call_ok("GET", "/configs/web/diff?from=1&to=2", Value::Null).await;
    assert_eq!(diff["files"][0]["change"], "changed");
}

#[tokio::test]
async fn hostile_files_are_rejected_with_their_location() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let operator = first_admin(&server).await;
    let bomb = (0..30).fold("a0: &a0 [x, x]\n".to_owned(), |text, n| {
        text + &format!("a{0}: &a{0} [*a{n}, *a{n}]\n", n + 1)
    });
    let deep = "[".repeat(100_000);
    let large = "a: ".to_owned() + &"x".repeat(1 << 20);
    let cases = [
        (json!([{ "name": "../../etc/passwd", "body": "a: 1" }]), "name"),
        (json!([{ "name": "/etc/passwd", "body": "a: 1" }]), "name"),
        (json!([{ "name": "a\u{0}b", "body": "a: 1" }]), "name"),
        (json!([{ "name": "a", "body": "" }, { "name": "a", "body": "" }]), "duplicate file name"),
        (json!([]), "at least one file"),
        (file("a: [1"), "collector.yaml"),
        (file(&bomb), "collector.yaml"),
        (file(&deep), "collector.yaml"),
        (file(&large), "bytes"),
    ];
    for (files, expected) in cases {
        let (status, problem) =
            operator.call("POST", "/configs", json!({ "name": "web", "files": files })).await;
        let detail = problem["detail"].as_str().unwrap();
        assert_eq!(status, 422, "{detail}");
        assert!(detail.contains(expected), "{detail}");
        assert!(!problem["problems"].as_array().unwrap().is_empty());
    }
    for name in ["", "UPPER", "a/b", "..", "-a", "ü", &"a".repeat(64)] {
        let (status, problem) =
            operator.call("POST", "/configs", json!({ "name": name, "files": file("a: 1") })).await;
        assert_eq!((status, &problem["field"]), (422, &json!("name")), "{name}");
    }
    assert_eq!(operator.call_ok("GET", "/configs", Value::Null).await["total"], 0);
}

#[tokio::test]
async fn imports_an_agents_effective_configuration() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let operator = first_admin(&server).await;
    let _agents = fleet(&server, &operator, &server.token(), 1).await;
    operator.poll_until("the agent", &agent_path(1), |agent| agent["effective_config"].is_object()).await;
    let body = json!({ "agent": uid(1).to_string(), "name": "taken" });
    let created = operator.call_ok("POST", "/configs/import", body).await;
    assert_eq!(created["files"][0]["body"], "receivers: {}\n");
    assert_eq!(created["revision"], 1);
}
