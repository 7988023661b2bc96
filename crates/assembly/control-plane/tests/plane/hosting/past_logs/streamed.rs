//! The logs of a project in one streamed pass.

use host_proto::id::ReplicaId;
use host_proto::log_stream::{FEATURE, LogsOpen};
use host_proto::message::{LogLine, LogStream, LogsResult};
use host_proto::stream::{Channel, MAX_DATA, Payload, Reset, ResetCode};
use host_proto::{ToAgent, ToServer};
use serde_json::{Value, json};
use testkit::{HelloOptions, Machine, Operator, SimHost, until_async};

use crate::fixture::{PASSWORD, TestServer};
use crate::hosting::hosts::{Api, deploy_ok};

/// The lines of each replica: more than a query returns, and fewer than a stream's window holds.
const LINES: u64 = 6000;
const SECRET: &str = "sk_live_51Habc9Xyz";
const SERVICE: &str = "{image: 'app:1', healthcheck: {test: [CMD, 'true']}}";

/// A line each millisecond, `offset_us` after it.
fn log(replicas: &[ReplicaId], offset_us: u64) -> Vec<LogLine> {
    let mut lines = Vec::new();
    for number in 0..LINES {
        lines.extend(replicas.iter().map(|id| LogLine {
            ts_us: number * 1000 + offset_us,
            replica_id: id.clone(),
            stream: LogStream::Out,
            text: Some(if number == 0 { format!("key {SECRET}") } else { number.to_string() }),
            b64: None,
            partial: false,
        }));
    }
    lines
}

/// Sends every line. A request with `since_us` then fails.
async fn stream_log(host: &mut SimHost, open: &LogsOpen, offset_us: u64) {
    assert_eq!(open.contains, None, "a host would search the secrets too");
    let mut records = Vec::new();
    for line in log(&open.replica_ids, offset_us) {
        open.encode(&line, &mut records);
    }
    let mut payloads = vec![Payload::Opened];
    payloads.extend(records.chunks(MAX_DATA).map(|data| Payload::Data(Channel::Out, data.to_vec())));
    payloads.push(match open.since_us {
        Some(_) => Payload::Reset(Reset::new(ResetCode::Failed, "disk error")),
        None => Payload::Exit(0),
    });
    for payload in payloads {
        host.connection.send(2, &payload.encode(open.stream_id)).await;
    }
}

async fn serve_logs(mut host: SimHost, offset_us: u64) {
    while let Ok(frame) = host.next().await {
        match frame.body {
            ToAgent::LogsOpen(open) => stream_log(&mut host, &open, offset_us).await,
            ToAgent::LogsQuery(query) => {
                let mut lines = log(&query.replica_ids, offset_us);
                lines.drain(..lines.len() - query.limit as usize);
                for seq in 0.. {
                    let batch = lines.drain(..lines.len().min(500)).collect();
                    let (query_id, eof) = (query.query_id.clone(), lines.is_empty());
                    let result = LogsResult { query_id, seq, lines: batch, eof, truncated_reason: None };
                    host.send(ToServer::LogsResult(result)).await;
                    if eof {
                        break;
                    }
                }
            }
            _ => host.handle(frame).await,
        }
    }
}

async fn start_host(server: &TestServer, api: &Api<'_>, name: &str, features: &[&str], offset_us: u64) {
    let machine = Machine::named(name);
    let joined = api.join(&machine).await;
    let features = features.iter().map(|feature| (*feature).to_owned()).collect();
    let options = HelloOptions { features, ..HelloOptions::default() };
    let host = SimHost::connect(server.console, joined.host_token.expose(), &machine, options).await;
    tokio::spawn(serve_logs(host, offset_us));
    until_async("the host", async || api.host(name).await.in_sync).await;
}

/// The lines of a stream, and its last object.
async fn read(server: &TestServer, user: &Operator, query: &str) -> (Vec<Value>, Value) {
    let url = format!("{}/api/v1/projects/shop/logs{query}", server.url());
    let response = reqwest::Client::new().get(url).bearer_auth(user.token()).send().await.unwrap();
    let body = response.error_for_status().unwrap().text().await.unwrap();
    let mut objects: Vec<Value> = body
        .lines()
        .filter(|line| !line.is_empty())
        .map(|line| serde_json::from_str(line).unwrap())
        .collect();
    let end = objects.pop().unwrap();
    (objects, end)
}

#[tokio::test]
async fn a_projects_logs_are_streamed_whole_in_time_order_and_masked() {
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let (api, admin) = (Api::admin(&server).await, crate::fleet::first_admin(&server).await);
    start_host(&server, &api, "h1", &[FEATURE], 1).await;
    start_host(&server, &api, "h2", &[FEATURE], 2).await;
    api.call("PATCH", "/projects/shop/variables", Some(json!({ "variables": { "STRIPE_KEY": SECRET } })))
        .await;
    let web = "{image: 'app:1', healthcheck: {test: [CMD, 'true']}, deploy: {replicas: 2}, \
               x-muster: {placement: {spread: host}}}";
    deploy_ok(&api, &format!("services: {{web: {web}, worker: {SERVICE}}}")).await;
    let complete = json!({ "missing": [], "incomplete": false });

    let (lines, end) = read(&server, &admin, "").await;
    assert_eq!((lines.len() as u64, &end), (3 * LINES, &complete));
    assert!(lines.is_sorted_by_key(|line| line["at"].as_str().unwrap().to_owned()));
    assert!(["h1", "h2"].iter().all(|host| lines[..3].iter().any(|line| line["host"] == *host)));
    let last = lines.last().unwrap();
    assert_eq!((&last["at"], &last["text"]), (&json!("1970-01-01T00:00:05.999002Z"), &json!("5999")));

    let (lines, end) = read(&server, &admin, "?service=worker&since=1970-01-01T00:00:00Z").await;
    assert_eq!((lines.len() as u64, &end["incomplete"]), (LINES, &json!(true)));
    assert!(end["missing"][0].as_str().unwrap().ends_with("sent only part of its logs: disk error"), "{end}");

    api.call("POST", "/users", Some(json!({ "name": "vera", "role": "viewer", "password": PASSWORD }))).await;
    let viewer = Operator::log_in(server.console, "vera", PASSWORD).await;
    let (lines, _) = read(&server, &viewer, "?service=worker&contains=KEY").await;
    assert_eq!(Vec::from_iter(lines.iter().map(|line| line["text"].as_str().unwrap())), ["key <redacted>"]);
    assert_eq!(read(&server, &viewer, "?service=worker&contains=sk_live").await, (Vec::new(), complete));
    let found = viewer.call_ok("GET", "/services/shop/worker/logs?contains=key", Value::Null).await;
    assert_eq!(found["items"][0]["text"], "key <redacted>");
    server.stop().await;
}

#[tokio::test]
async fn a_host_without_log_streams_never_gives_less_silently() {
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let (api, admin) = (Api::admin(&server).await, crate::fleet::first_admin(&server).await);
    start_host(&server, &api, "h1", &[], 0).await;
    deploy_ok(&api, &format!("services: {{web: {SERVICE}}}")).await;

    let (lines, end) = read(&server, &admin, "?tail=700").await;
    assert_eq!((lines.len(), &end["incomplete"]), (700, &json!(false)));
    let (lines, end) = read(&server, &admin, "").await;
    assert_eq!((lines.len(), &end["incomplete"]), (5000, &json!(true)));
    assert!(end["missing"][0].as_str().unwrap().contains("until 1970-01-01T00:00:01.000000Z"), "{end}");
    server.stop().await;
}
