//! The event stream: change notifications, and resuming after a disconnect.

use host_proto::ToServer;
use host_proto::mesh::{LinkState, LinkStatus, MeshStatus};
use host_proto::message::{EngineMetrics, Facts, Metrics, WireGuardFacts};
use reqwest::Response;
use serde_json::json;
use testkit::{HelloOptions, Machine, SimHost, until_async, with_deadline};

use crate::fixture::{TestServer, full_report, uid};
use crate::hosting::hosts::Api;

struct EventSubscriber {
    response: Response,
    text: String,
}

impl EventSubscriber {
    async fn open(server: &TestServer, last_id: Option<&str>) -> Self {
        let password = server.first_start.admin_password.clone().unwrap();
        let login = api_base::session::Login { username: "admin".to_owned(), password, want_token: true };
        let token = server.anonymous_client().login(&login).await.unwrap().token.unwrap();
        let mut request = reqwest::Client::new().get(server.url() + "/api/v1/events").bearer_auth(token);
        if let Some(id) = last_id {
            request = request.header("last-event-id", id);
        }
        let response = request.send().await.unwrap();
        assert_eq!(response.headers()["content-type"], "text/event-stream");
        let mut stream = Self { response, text: String::new() };
        stream.until(": hello").await;
        stream
    }

    /// Reads until the buffer contains `expected`, then returns and clears the buffer.
    async fn until(&mut self, expected: &str) -> String {
        with_deadline(expected, async {
            while !(self.text.contains(expected) && self.text.ends_with("\n\n")) {
                let chunk = self.response.chunk().await.unwrap().expect("the stream goes on");
                self.text.push_str(std::str::from_utf8(&chunk).unwrap());
            }
        })
        .await;
        std::mem::take(&mut self.text)
    }
}

fn last_event_id(text: &str) -> String {
    text.lines().rev().find_map(|line| line.strip_prefix("id: ")).expect("an id").to_owned()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn subscriber_receives_changes_and_resumes() {
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let mut stream = EventSubscriber::open(&server, None).await;
    let mut first = server.websocket().await;
    first.round_trip(&full_report(1)).await;
    let text = stream.until(&uid(1).to_string()).await;
    assert!(text.contains("event: agents\n"), "{text}");
    let id = last_event_id(&text);
    drop(stream);
    let mut second = server.websocket().await;
    second.round_trip(&full_report(2)).await;
    let mut stream = EventSubscriber::open(&server, Some(&id)).await;
    stream.until(&uid(2).to_string()).await;
    // A subscriber from another server epoch gets a reset.
    let mut stale = EventSubscriber::open(&server, Some("0-17")).await;
    stale.until("event: reset\n").await;
    drop((first, second));
    let text = stream.until(&uid(2).to_string()).await;
    assert!(last_event_id(&text) != id);
    server.stop().await;
    // Shutdown does not wait for subscribers.
    with_deadline("the end of the stream", async {
        while let Ok(Some(_)) = stream.response.chunk().await {}
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn open_event_stream_does_not_delay_shutdown() {
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let _open = EventSubscriber::open(&server, None).await;
    let started = std::time::Instant::now();
    server.stop().await;
    // Connections that stay open get a three-second drain timeout.
    assert!(started.elapsed() < std::time::Duration::from_millis(2500), "{:?}", started.elapsed());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn mesh_counters_raise_no_event_and_links_can_be_left_out() {
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let connect = async |name: &str| {
        let machine = Machine::named(name);
        let facts = Facts { wg: Some(WireGuardFacts::default()), ..machine.facts() };
        let hello = HelloOptions { facts: Some(facts), ..HelloOptions::default() };
        SimHost::connect(server.console, api.join(&machine).await.host_token.expose(), &machine, hello).await
    };
    let (mut host, _peer) = (connect("h1").await, connect("h2").await);
    let (id, peer) = (api.host("h1").await.id, api.host("h2").await.id);
    let mesh = async |query: &str| api.call("GET", &format!("/mesh{query}"), None).await.1["hosts"].clone();
    let mut report = async |state, rx_bytes| {
        let host_id = peer.parse().unwrap();
        let link = LinkStatus { host_id, state, endpoint: None, rtt_us: None, rx_bytes, tx_bytes: 0 };
        let status = Some(MeshStatus { links: vec![link], ..MeshStatus::default() });
        let engine = EngineMetrics { containers: 0, up: true, facts: None };
        host.send(ToServer::Metrics(Box::new(Metrics { mesh: status, engine, ..Metrics::default() }))).await;
        until_async("the report", async || mesh("").await[0]["links"][0]["rx_bytes"] == rx_bytes).await;
    };
    let mut stream = EventSubscriber::open(&server, None).await;
    // Events are ordered, so the second of these follows every event that was due before the first.
    let mut drain = async || {
        let mut text = String::new();
        for _ in 0..2 {
            api.call("PATCH", "/projects/shop/variables", Some(json!({ "variables": { "A": "1" } }))).await;
            text += &stream.until("event: projects\n").await;
        }
        text
    };
    report(LinkState::Up, 1_u64).await;
    drain().await;
    for rx_bytes in 2..5 {
        report(LinkState::Up, rx_bytes).await;
    }
    let text = drain().await;
    assert!(!text.contains(&id), "{text}");
    let summary = mesh("?links=false").await;
    let counts = json!([summary[0]["links"], summary[0]["links_up"], summary[0]["links_total"]]);
    assert_eq!((counts, &summary[1]["name"]), (json!([[], 1, 1]), &json!("h2")));

    report(LinkState::Down, 5).await;
    assert!(drain().await.contains(&id));
    let one = mesh("?host=h1").await;
    assert_eq!((&one, &one[0]["links_up"]), (&json!([mesh("").await[0]]), &json!(0)));
    server.stop().await;
}
