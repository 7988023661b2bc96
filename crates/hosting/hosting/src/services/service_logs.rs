//! Service logs: the most recent lines, a stream of all past lines, or a live stream.
//! [`selection`] finds the containers to read.

mod selection;

use std::collections::BTreeMap;
use std::time::Duration;

use axum::Json;
use axum::body::{Body, Bytes};
use axum::extract::State;
use axum::http::{HeaderValue, header};
use axum::response::{IntoResponse, Response};
use futures_util::StreamExt;
use futures_util::stream::{self, BoxStream};
use host_proto::id::ReplicaId;
use host_proto::limits::MAX_LOG_TAIL_LINES;
use host_proto::message::LogLine;
use hosting_api::services::{Logs, LogsEnd};
use hosting_core::services::logs::{
    LineEncoder, LogReader, LogSubscription, ReplicaNames, SubscriptionEvent, line_json,
};
use serde_json::json;
use server_base::auth::Access;
use server_base::clock;
use server_base::http::caller::Caller;
use server_base::http::problem::ApiError;
use server_base::http::request::{Parameters, PathParams};

use self::selection::{Selection, select};
use crate::context::Context;

/// Interval between keep-alives on a log stream.
const KEEP_ALIVE: Duration = Duration::from_secs(15);

/// Shows a service's recent logs, including those of removed containers, or streams them as JSON lines with `follow=true`.
/// For a viewer, the project's secrets are masked, and a search matches the masked text.
#[utoipa::path(get, path = "/services/{project}/{service}/logs", operation_id = "show_logs", tag = "services",
    params(("project" = String, Path, description = "The project's name."),
        ("service" = String, Path, description = "The service's name."),
        ("replica" = Option<u32>, Query, description = "Filter by replica number."),
        ("release" = Option<u32>, Query, description = "Only the containers of the release with this number."),
        ("deployment" = Option<String>, Query, description = "Only the containers of this deployment."),
        ("limit" = Option<u32>, Query, description = "Number of most recent lines, 1 to 500. Default: 100."),
        ("since" = Option<String>, Query, description = "Only lines since this RFC 3339 timestamp."),
        ("until" = Option<String>, Query, description = "Only lines up to and including this RFC 3339 timestamp."),
        ("contains" = Option<String>, Query, description = "Only lines containing this text, in any case."),
        ("follow" = Option<bool>, Query, description = "Stream new lines.")),
    responses((status = OK, description = "The log lines; with follow, one object per line \
         (application/x-ndjson).",
        body = Logs)))]
pub(super) async fn show(
    State(context): State<Context>,
    caller: Caller,
    PathParams((project, name)): PathParams<(String, String)>,
    parameters: Parameters,
) -> Result<Response, ApiError> {
    let parameters = parameters.only(&[
        "replica",
        "release",
        "deployment",
        "limit",
        "since",
        "until",
        "contains",
        "follow",
    ])?;
    let follow: bool =
        parameters.parse("follow", "true or false", |text| text.parse().ok())?.unwrap_or(false);
    let selection = select(&context, &caller, &project, Some(name.as_str()), &parameters).await?;
    if follow {
        let backlog = backlog(&context, &selection).await;
        return follow_logs(context, caller, selection, backlog);
    }
    let output = context.services.query_logs(&selection.all).await;
    let items = output.lines.iter().map(|line| line_json(line, &selection.all.names)).collect();
    let LogsEnd { missing, incomplete } = selection.end(&output.gaps);
    Ok(Json(Logs { items, missing, incomplete }).into_response())
}

/// Streams all past lines of a project's services as JSON lines, in time order, including those of removed containers.
/// For a viewer, the project's secrets are masked, and a search matches the masked text.
#[utoipa::path(get, path = "/projects/{project}/logs", operation_id = "read_logs", tag = "services",
    params(("project" = String, Path, description = "The project's name."),
        ("service" = Option<String>, Query, description = "Only this service."),
        ("replica" = Option<u32>, Query, description = "Filter by replica number."),
        ("release" = Option<u32>, Query, description = "Only the containers of the release with this number."),
        ("deployment" = Option<String>, Query, description = "Only the containers of this deployment."),
        ("tail" = Option<u32>, Query, description = "Lets hosts skip old lines. The stream has at least this many \
            last lines of each service."),
        ("since" = Option<String>, Query, description = "Only lines since this RFC 3339 timestamp."),
        ("until" = Option<String>, Query, description = "Only lines up to and including this RFC 3339 timestamp."),
        ("contains" = Option<String>, Query, description = "Only lines containing this text, in any case.")),
    responses((status = OK, description = "One `LogLine` per line, and then this object. A stream without it was cut \
         off. Empty lines are keep-alives.",
        body = LogsEnd, content_type = "application/x-ndjson")))]
pub(super) async fn read(
    State(context): State<Context>,
    caller: Caller,
    PathParams(project): PathParams<String>,
    parameters: Parameters,
) -> Result<Response, ApiError> {
    let parameters = parameters.only(&[
        "service",
        "replica",
        "release",
        "deployment",
        "tail",
        "since",
        "until",
        "contains",
    ])?;
    let tail =
        parameters.parse("tail", "a positive number", |text| text.parse::<u32>().ok().filter(|n| *n > 0))?;
    let selection = select(&context, &caller, &project, parameters.get("service"), &parameters).await?;
    let services = context.services.clone();
    // Hosts are asked only once the response has begun, so that keep-alives cover the wait.
    let open = async move {
        let reader = services.read_logs(&selection.all, tail).await;
        past_lines(reader, selection)
    };
    stream_response(context, caller, stream::once(open).flatten().boxed())
}

fn past_lines(reader: LogReader, selection: Selection) -> BoxStream<'static, Bytes> {
    let encoder = LineEncoder::new(selection.all.names.clone());
    let chunks = stream::unfold(Some((reader, encoder, selection)), |state| async move {
        let (mut reader, mut encoder, selection) = state?;
        let Some(lines) = reader.next_batch().await else {
            let end = selection.end(&reader.into_gaps());
            return Some((Bytes::from(format!("{}\n", json!(end))), None));
        };
        let chunk = Bytes::from(encoder.encode(lines));
        Some((chunk, Some((reader, encoder, selection))))
    });
    chunks.boxed()
}

/// The start of a stream: what a subscription does not replay.
struct Backlog {
    chunks: Vec<Bytes>,
    searched: Searched,
}

/// The lines that a search has covered, which the subscription after it must not repeat.
#[derive(Clone, Default)]
struct Searched {
    /// Matches before this were beyond the limit.
    first_us: u64,
    last_us: BTreeMap<ReplicaId, u64>,
}

impl Searched {
    fn new(oldest_first: &[LogLine], limit: u32) -> Self {
        let is_full = oldest_first.len() >= limit as usize;
        let first_us = oldest_first.first().filter(|_| is_full).map_or(0, |line| line.ts_us);
        Self {
            first_us,
            last_us: oldest_first.iter().map(|line| (line.replica_id.clone(), line.ts_us)).collect(),
        }
    }

    fn covers(&self, line: &LogLine) -> bool {
        match self.last_us.get(&line.replica_id) {
            Some(last_us) => line.ts_us <= *last_us,
            None => line.ts_us < self.first_us,
        }
    }
}

/// A subscription filters only the last lines, and cannot read removed containers, so both take a query.
async fn backlog(context: &Context, selection: &Selection) -> Backlog {
    let mut notes = selection.end(&[]).missing;
    let mut lines = Vec::new();
    let mut searched = Searched::default();
    if selection.all.contains.is_some() {
        let output = context.services.query_logs(&selection.all).await;
        notes = selection.end(&output.gaps).missing;
        lines = output.lines;
        searched = Searched::new(&lines, selection.all.limit);
    } else if selection.all.replicas != selection.existing {
        lines = context.services.query_logs(&selection.all).await.lines;
        lines.retain(|line| selection.existing.values().flatten().all(|id| *id != line.replica_id));
    }
    let mut chunks: Vec<_> = notes.iter().map(|text| note(text)).collect();
    for line in &lines {
        chunks.push(Bytes::from(format!("{}\n", json!(line_json(line, &selection.all.names)))));
    }
    Backlog { chunks, searched }
}

fn follow_logs(
    context: Context,
    caller: Caller,
    selection: Selection,
    backlog: Backlog,
) -> Result<Response, ApiError> {
    let Selection { all: selection, existing, .. } = selection;
    let mut all: Vec<BoxStream<'static, Bytes>> = Vec::new();
    // After a search, the replay only has to bridge the time that the search took.
    let tail = if selection.contains.is_some() { MAX_LOG_TAIL_LINES } else { selection.limit };
    for (host, replicas) in &existing {
        let live = context.services.live.clone();
        let started = LogSubscription::start(live, host.clone(), replicas.clone(), tail, &selection)?;
        match started {
            Some(subscription) => {
                all.push(lines(subscription, selection.names.clone(), backlog.searched.clone()).boxed())
            }
            None => all.push(stream::once(std::future::ready(note("a host is not connected"))).boxed()),
        }
    }
    stream_response(context, caller, stream::iter(backlog.chunks).chain(stream::select_all(all)).boxed())
}

/// Streams JSON lines. The stream ends early when the caller's session ends or its scope changes.
fn stream_response(
    context: Context,
    caller: Caller,
    lines: BoxStream<'static, Bytes>,
) -> Result<Response, ApiError> {
    let permit = context.streams.open(caller.user_name())?;
    // Use a fixed interval, so that a busy stream cannot postpone the credential check.
    let ticks = tokio::time::interval_at(tokio::time::Instant::now() + KEEP_ALIVE, KEEP_ALIVE);
    let watch = (caller, context.access_changed.subscribe(), ticks);
    let stopping = context.stopping.clone();
    let state = (lines, context, watch, stopping, permit);
    let body = stream::unfold(state, |(mut lines, context, mut watch, mut stopping, permit)| async move {
        let (caller, access_reduced, ticks) = &mut watch;
        let chunk = tokio::select! {
            line = lines.next() => line?,
            () = server_base::tasks::stopped(&mut stopping) => return None,
            () = async { tokio::select! { _ = ticks.tick() => {}, _ = access_reduced.changed() => {} } } => {
                let access = Access::authenticate(&context.store, caller.presented(), clock::now()).await;
                if !access.is_ok_and(|access| access.is_some_and(|current| current.scope() == caller.scope())) {
                    return None;
                }
                Bytes::from_static(b"\n")
            }
        };
        Some((Ok::<_, std::convert::Infallible>(chunk), (lines, context, watch, stopping, permit)))
    });
    let mut response = Response::new(Body::from_stream(body));
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/x-ndjson"));
    headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
    headers.insert("x-accel-buffering", HeaderValue::from_static("no"));
    Ok(response)
}

fn lines(
    subscription: LogSubscription,
    names: BTreeMap<String, ReplicaNames>,
    searched: Searched,
) -> impl futures_util::Stream<Item = Bytes> {
    stream::unfold(
        (subscription, names, searched, false),
        |(mut subscription, names, searched, ended)| async move {
            if ended {
                return None;
            }
            match subscription.next().await {
                SubscriptionEvent::Lines(lines, dropped) => {
                    let mut text = String::new();
                    if dropped > 0 {
                        text.push_str(
                            &json!({ "note": format!("{dropped} lines dropped: log rate too high") })
                                .to_string(),
                        );
                        text.push('\n');
                    }
                    for line in lines.iter().filter(|line| !searched.covers(line)) {
                        text.push_str(&serde_json::to_string(&line_json(line, &names)).unwrap_or_default());
                        text.push('\n');
                    }
                    Some((Bytes::from(text), (subscription, names, searched, false)))
                }
                SubscriptionEvent::Ended => {
                    Some((note("a host's log stream ended"), (subscription, names, searched, true)))
                }
            }
        },
    )
}

fn note(text: &str) -> Bytes {
    Bytes::from(format!("{}\n", json!({ "note": text })))
}
