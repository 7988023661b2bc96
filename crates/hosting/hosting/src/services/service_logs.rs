//! Service logs: the most recent lines, or a live stream.

use std::collections::BTreeMap;
use std::time::Duration;

use axum::Json;
use axum::body::{Body, Bytes};
use axum::extract::State;
use axum::http::{HeaderValue, header};
use axum::response::{IntoResponse, Response};
use futures_util::StreamExt;
use futures_util::stream::{self, BoxStream};
use hosting_api::services::Logs;
use hosting_core::services::logs::{LogSelection, LogSubscription, SubscriptionEvent, line_json};
use serde_json::json;
use server_base::auth::Access;
use server_base::clock;
use server_base::http::caller::Caller;
use server_base::http::problem::ApiError;
use server_base::http::request::{Parameters, PathParams};

use super::actions::find_service;
use super::service_json;
use crate::context::Context;

/// Interval between keep-alives on a log stream.
const KEEP_ALIVE: Duration = Duration::from_secs(15);

/// Shows a service's recent logs, or streams them as JSON lines with `follow=true`.
#[utoipa::path(get, path = "/services/{project}/{service}/logs", operation_id = "show_logs", tag = "services",
    params(("project" = String, Path, description = "The project's name."),
        ("service" = String, Path, description = "The service's name."),
        ("replica" = Option<u32>, Query, description = "Filter by replica number."),
        ("limit" = Option<u32>, Query, description = "Number of most recent lines, 1 to 500. Default: 100."),
        ("since" = Option<String>, Query, description = "Only lines since this RFC 3339 timestamp."),
        ("contains" = Option<String>, Query, description = "Only lines containing this text."),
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
    let parameters = parameters.only(&["replica", "limit", "since", "contains", "follow"])?;
    let follow: bool =
        parameters.parse("follow", "true or false", |text| text.parse().ok())?.unwrap_or(false);
    let selection = log_selection(&context, &project, &name, &parameters).await?;
    if follow {
        return stream_logs(context, caller, selection);
    }
    let output = context.services.query_logs(&selection).await?;
    let hosts = service_json::hosts(&context).await?;
    let missing = output.unresponsive.iter().map(|id| {
        let name = hosts.get(id).map_or_else(|| id.to_string(), |host| host.name.clone());
        format!("{name} is not connected; its logs are missing")
    });
    let items = output.lines.iter().map(|line| line_json(line, &selection.names)).collect();
    Ok(Json(Logs { items, missing: missing.collect() }).into_response())
}

async fn log_selection(
    context: &Context,
    project: &str,
    name: &str,
    parameters: &Parameters,
) -> Result<LogSelection, ApiError> {
    let (snapshot, service) = find_service(context, project, name).await?;
    let hosts = service_json::hosts(context).await?;
    let number: Option<u32> = parameters.parse("replica", "a number", |text| text.parse().ok())?;
    let since = parameters.parse("since", "an RFC 3339 timestamp", clock::parse)?;
    let mut selection = LogSelection {
        replicas: BTreeMap::new(),
        names: BTreeMap::new(),
        since_us: since.map(|at| u64::try_from(at.0).unwrap_or(0).saturating_mul(1000)),
        until_us: None,
        contains: parameters.get("contains").map(str::to_owned),
        limit: parameters.limit()?,
    };
    for replica in
        snapshot.replicas_of(&service.id).filter(|it| number.is_none_or(|number| it.number == number))
    {
        let host = service_json::host_name(&hosts, &replica.host_id);
        selection.names.insert(replica.id.to_string(), (format!("{name}-{}", replica.number), host));
        selection.replicas.entry(replica.host_id.clone()).or_default().push(replica.id.clone());
    }
    Ok(selection)
}

/// Streams log lines as JSON objects. The stream ends when the caller's session ends or its scope changes.
fn stream_logs(context: Context, caller: Caller, selection: LogSelection) -> Result<Response, ApiError> {
    let permit = context.streams.open(caller.user_name())?;
    let mut all: Vec<BoxStream<'static, Bytes>> = Vec::new();
    for (host, replicas) in &selection.replicas {
        let live = context.services.live.clone();
        let started =
            LogSubscription::start(live, host.clone(), replicas.clone(), selection.limit, &selection)?;
        match started {
            Some(subscription) => all.push(lines(subscription, selection.names.clone()).boxed()),
            None => all.push(stream::once(std::future::ready(note("a host is not connected"))).boxed()),
        }
    }
    let lines = stream::select_all(all);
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
                if !access.is_ok_and(|access| access.is_some_and(|it| it.scope() == caller.scope())) {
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
    names: BTreeMap<String, (String, String)>,
) -> impl futures_util::Stream<Item = Bytes> {
    stream::unfold((subscription, names, false), |(mut subscription, names, ended)| async move {
        if ended {
            return None;
        }
        match subscription.next().await {
            SubscriptionEvent::Lines(lines, dropped) => {
                let mut text = String::new();
                if dropped > 0 {
                    text.push_str(
                        &json!({ "note": format!("{dropped} lines dropped: log rate too high") }).to_string(),
                    );
                    text.push('\n');
                }
                for line in &lines {
                    text.push_str(&serde_json::to_string(&line_json(line, &names)).unwrap_or_default());
                    text.push('\n');
                }
                Some((Bytes::from(text), (subscription, names, false)))
            }
            SubscriptionEvent::Ended => {
                Some((note("a host's log stream ended"), (subscription, names, true)))
            }
        }
    })
}

fn note(text: &str) -> Bytes {
    Bytes::from(format!("{}\n", json!({ "note": text })))
}
