//! Labels and saved views through the API.

use std::collections::BTreeMap;

use api_base::ClientError;
use fleet_api::Client;
use fleet_api::agents::AgentQuery;
use fleet_api::labels::{LabelChange, LabelOutcome, Labels};
use fleet_api::views::{NewView, ViewQuery};
use reqwest::Method;
use testkit::raw::Connection;

use crate::fixture::{TestServer, full_report, uid, wait_for_agent};

fn labels(list: &[(&str, &str)]) -> BTreeMap<String, String> {
    list.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
}

async fn with_agents(server: &TestServer, count: u8) -> Client {
    let admin = server.admin().await;
    let authorization = server.bearer();
    let mut http = Connection::to(server.opamp).await;
    for number in 1..=count {
        let headers = [("authorization", authorization.as_str())];
        assert_eq!(http.exchange(&headers, &full_report(number)).await.status, 200);
        wait_for_agent(&admin, number, "the agent", |_| true).await;
    }
    admin
}

async fn set_labels(client: &Client, uid: &str, labels: &Labels) -> Result<Labels, ClientError> {
    client.send(Method::PUT, &format!("/agents/{uid}/labels"), Some(labels)).await
}

async fn select_uids(client: &Client, selector: &str) -> Vec<String> {
    let query = AgentQuery { selector: Some(selector.to_owned()), ..Default::default() };
    client.agents(&query).await.unwrap().items.into_iter().map(|agent| agent.instance_uid).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn labels_are_shown_selectable_and_removable() {
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let admin = with_agents(&server, 2).await;
    let (one, two) = (uid(1).to_string(), uid(2).to_string());
    let set = Labels { labels: labels(&[("team", "a"), ("ring", "0")]) };
    assert_eq!(set_labels(&admin, &one, &set).await.unwrap(), set);
    assert_eq!(admin.agent(&one).await.unwrap().summary.labels, set.labels);
    assert_eq!(select_uids(&admin, "team=a,ring").await, std::slice::from_ref(&one));
    let change = LabelChange {
        selector: Some(String::new()),
        set: labels(&[("team", "b")]),
        remove: vec!["ring".to_owned()],
        ..Default::default()
    };
    let outcome = admin.change_labels(&change).await.unwrap();
    assert_eq!(outcome, LabelOutcome { matched: 2, changed: 2, full: 0, effects: Vec::new() });
    assert_eq!(select_uids(&admin, "team=b").await.len(), 2);
    assert!(select_uids(&admin, "ring").await.is_empty());
    let change = LabelChange {
        agents: Some(vec![two.clone()]),
        remove: vec!["team".to_owned()],
        ..Default::default()
    };
    admin.change_labels(&change).await.unwrap();
    assert_eq!(select_uids(&admin, "!team").await, [two]);
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn invalid_label_change_is_rejected_with_field() {
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let admin = server.admin().await;
    let assert_rejected = async |change: LabelChange, status: u16, field: &str| {
        let ClientError::Problem(problem) = admin.change_labels(&change).await.unwrap_err() else {
            panic!("no problem document");
        };
        assert_eq!((problem.status, problem.field.as_deref()), (status, Some(field)), "{}", problem.detail);
    };
    let good =
        || LabelChange { selector: Some(String::new()), set: labels(&[("a", "1")]), ..Default::default() };
    assert_rejected(LabelChange { set: labels(&[("-", "1")]), ..good() }, 422, "set").await;
    assert_rejected(LabelChange { set: BTreeMap::new(), ..good() }, 422, "set").await;
    assert_rejected(LabelChange { selector: None, ..good() }, 422, "selector").await;
    assert_rejected(LabelChange { agents: Some(Vec::new()), ..good() }, 422, "selector").await;
    assert_rejected(LabelChange { selector: Some("a=(".to_owned()), ..good() }, 422, "selector").await;
    assert_rejected(
        LabelChange { selector: None, agents: Some(vec!["x".to_owned()]), ..good() },
        422,
        "agents",
    )
    .await;
    let unknown = set_labels(&admin, &uid(9).to_string(), &Labels::default()).await.unwrap_err();
    assert_eq!(unknown.status(), Some(404));
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_view_is_saved_for_everybody_until_it_is_removed() {
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let admin = server.admin().await;
    let query = ViewQuery {
        selector: Some("env=prod".to_owned()),
        sort: Some("-last_seen".to_owned()),
        columns: vec!["name".to_owned(), "labels".to_owned()],
        ..Default::default()
    };
    let new = NewView { name: "  Production ".to_owned(), query: query.clone() };
    let created = admin.create_view(&new).await.unwrap();
    assert_eq!(
        (created.name.as_str(), created.created_by.as_str(), &created.query),
        ("Production", "admin", &query)
    );
    assert_eq!(admin.views().await.unwrap().items, std::slice::from_ref(&created));
    assert_eq!(admin.create_view(&new).await.unwrap_err().status(), Some(409));
    let invalid = NewView { query: ViewQuery { selector: Some("(".to_owned()), ..query }, ..new };
    assert_eq!(admin.create_view(&invalid).await.unwrap_err().status(), Some(422));
    admin.delete_view(&created.id).await.unwrap();
    assert_eq!(admin.delete_view(&created.id).await.unwrap_err().status(), Some(404));
    assert!(admin.views().await.unwrap().items.is_empty());
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn view_rejects_invisible_characters_and_invalid_queries() {
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let admin = server.admin().await;
    let assert_rejected = async |name: &str, query: ViewQuery, field: &str| {
        let new = NewView { name: name.to_owned(), query };
        let ClientError::Problem(problem) = admin.create_view(&new).await.unwrap_err() else {
            panic!("no problem document");
        };
        assert_eq!((problem.status, problem.field.as_deref()), (422, Some(field)), "{new:?}");
    };
    let text = |text: &str| Some(text.to_owned());
    for invisible in ["a\u{202e}b", "a\u{200b}b", "a\nb", "\u{feff}", "a\u{2066}"] {
        let none = ViewQuery::default;
        assert_rejected(invisible, none(), "name").await;
        assert_rejected("v", ViewQuery { q: text(invisible), ..none() }, "query.q").await;
        assert_rejected(
            "v",
            ViewQuery { selector: text(&format!("a=\"{invisible}\"")), ..none() },
            "query.selector",
        )
        .await;
        assert_rejected("v", ViewQuery { config: text(invisible), ..none() }, "query.config").await;
        assert_rejected("v", ViewQuery { columns: vec![invisible.to_owned()], ..none() }, "query.columns")
            .await;
        let set = Labels { labels: labels(&[("a", invisible)]) };
        assert_eq!(set_labels(&admin, &uid(1).to_string(), &set).await.unwrap_err().status(), Some(422));
    }
    for (field, query) in [
        ("query.state", ViewQuery { state: text("well"), ..Default::default() }),
        ("query.health", ViewQuery { health: text("connected"), ..Default::default() }),
        ("query.config_state", ViewQuery { config_state: text("well"), ..Default::default() }),
        ("query.sort", ViewQuery { sort: text("colour"), ..Default::default() }),
        ("query.columns", ViewQuery { columns: vec!["a".to_owned(); 33], ..Default::default() }),
    ] {
        assert_rejected("v", query, field).await;
    }
    server.stop().await;
}
