//! Sends container logs and ingress requests to each project's Collector, as OTLP/JSON. The agent does the reading, so a
//! Collector needs no access to the engine or to other projects' logs. It works without the server.

mod containers;
mod requests;

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use host_proto::desired::telemetry::OTLP_HTTP_PORT;
use http::{Request, StatusCode, header};
use http_body_util::Full;
use hyper_util::rt::TokioIo;
use serde_json::{Value, json};
use tokio::net::TcpStream;

use crate::logs::LogsDeps;
use crate::options::Options;

const TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum number of Collectors tried per attempt.
const MAX_COLLECTORS: usize = 2;

type Resource = BTreeMap<String, String>;

pub(crate) async fn run(options: Arc<Options>, deps: LogsDeps) {
    tokio::join!(
        requests::run(options.access_log(), deps.snapshot.clone()),
        containers::run(options.run_dir.join("log-cursors"), deps)
    );
}

/// Strings and integers as OTLP attributes. Other values are left out.
fn attributes(object: &Value) -> Value {
    let attribute = |(key, value): (&String, &Value)| match value {
        Value::String(_) => Some(json!({ "key": key, "value": { "stringValue": value } })),
        Value::Number(number) => Some(json!({ "key": key, "value": { "intValue": number.to_string() } })),
        _ => None,
    };
    object.as_object().into_iter().flatten().filter_map(attribute).collect()
}

fn nanos(us: u64) -> String {
    (u128::from(us) * 1000).to_string()
}

/// Builds an OTLP `ResourceLogs` message.
fn resource_logs(resource: &Resource, scope: &str, records: &[Value]) -> Value {
    let logs = json!({ "scope": { "name": scope }, "logRecords": records });
    json!({ "resource": { "attributes": attributes(&json!(resource)) }, "scopeLogs": [logs] })
}

/// Exports to the first Collector that responds. Returns false after a retryable failure.
async fn export(collectors: &[Ipv4Addr], signal: &str, body: &Value) -> bool {
    let body = Bytes::from(body.to_string());
    for collector in collectors.iter().take(MAX_COLLECTORS) {
        let Ok(Some(status)) = tokio::time::timeout(TIMEOUT, post(*collector, signal, body.clone())).await
        else {
            continue;
        };
        if !matches!(status.as_u16(), 429 | 502..=504) {
            if !status.is_success() {
                tracing::warn!("the Collector at {collector} rejected {signal} with status {status}");
            }
            return true;
        }
    }
    false
}

async fn post(collector: Ipv4Addr, signal: &str, body: Bytes) -> Option<StatusCode> {
    let stream = TcpStream::connect((collector, OTLP_HTTP_PORT)).await.ok()?;
    let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await.ok()?;
    let request = Request::post(format!("/v1/{signal}")).header(header::HOST, collector.to_string());
    let request = request.header(header::CONTENT_TYPE, "application/json").body(Full::new(body)).ok()?;
    // The connection ends when the sender is dropped.
    tokio::join!(async move { sender.send_request(request).await.ok().map(|it| it.status()) }, connection).0
}
