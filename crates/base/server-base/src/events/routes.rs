//! /api/v1/events: change notifications as server-sent events. A stream ends with the session or API token that opened
//! it.

use std::convert::Infallible;
use std::time::Duration;

use axum::extract::State;
use axum::http::{HeaderMap, HeaderValue, header};
use axum::response::sse::{Event, Sse};
use axum::response::{IntoResponse, Response};
use serde_json::json;
use tokio::sync::watch;
use tokio::time::Instant;

use super::filter::Filter;
use crate::auth::{Access, PresentedSecret};
use crate::clock;
use crate::events::{EventId, HubEvent};
use crate::http::caller::Caller;
use crate::http::context::Context;
use crate::http::problem::ApiError;
use crate::http::streams::StreamPermit;
use crate::tasks::stopped;

/// Interval of keep-alive comments, which let both ends detect a dead connection. The credential is rechecked at the
/// same interval.
const KEEP_ALIVE: Duration = Duration::from_secs(15);

/// Streams change notifications as server-sent events; clients refetch what changed.
#[utoipa::path(get, path = "/events", operation_id = "follow_events", tag = "server",
    params(("last-event-id" = Option<String>, Header, description = "ID of the last event received.")),
    responses((status = OK, description = "An event stream, closed when the session ends.",
        content_type = "text/event-stream", body = String)))]
pub(crate) async fn follow(
    State(context): State<Context>,
    caller: Caller,
    headers: HeaderMap,
) -> Result<Response, ApiError> {
    let permit = context.streams.open(caller.user_name())?;
    let (newest, position) = context.hub.subscribe();
    let last_event_id = headers.get("last-event-id").and_then(|id| id.to_str().ok());
    let after = match last_event_id {
        None => position,
        // An unparsable id is an unknown position, which causes a reset.
        Some(text) => text.parse().unwrap_or(EventId { epoch: 0, seq: 0 }),
    };
    let (stopping, access_changed) = (context.stopping.clone(), context.access_changed.subscribe());
    let presented = caller.presented().clone();
    let filter = match caller.scope() {
        Some(scope) => Some(Filter::new(&context.store, scope).await?),
        None => None,
    };
    let check_at = Instant::now() + KEEP_ALIVE;
    let subscriber = Subscriber {
        context,
        newest,
        stopping,
        access_changed,
        after,
        presented,
        filter,
        check_at,
        is_new: true,
        _permit: permit,
    };
    let mut response = Sse::new(events(subscriber)).into_response();
    // Proxy buffering would delay events.
    response.headers_mut().insert("x-accel-buffering", HeaderValue::from_static("no"));
    response.headers_mut().insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
    Ok(response)
}

struct Subscriber {
    context: Context,
    newest: watch::Receiver<u64>,
    stopping: watch::Receiver<bool>,
    access_changed: watch::Receiver<u64>,
    after: EventId,
    presented: PresentedSecret,
    filter: Option<Filter>,
    /// When to recheck the credential, however busy the stream is.
    check_at: Instant,
    is_new: bool,
    _permit: StreamPermit,
}

fn events(subscriber: Subscriber) -> impl futures_util::Stream<Item = Result<Event, Infallible>> {
    futures_util::stream::unfold(subscriber, |mut subscriber| async move {
        let event = subscriber.next().await?;
        Some((Ok(event), subscriber))
    })
}

impl Subscriber {
    /// The next event; `None` ends the stream.
    async fn next(&mut self) -> Option<Event> {
        if std::mem::take(&mut self.is_new) {
            // Sent immediately, so that the client knows that it is connected.
            return Some(Event::default().comment("hello").retry(Duration::from_secs(2)));
        }
        loop {
            self.newest.borrow_and_update();
            if let Some(next) = self.context.hub.next(self.after) {
                let (HubEvent::Agents(id, _)
                | HubEvent::Assignments(id, _)
                | HubEvent::Named(id, ..)
                | HubEvent::Reset(id)) = &next;
                self.after = *id;
                let Some(filter) = &mut self.filter else { return Some(to_sse(next)) };
                match filter.apply(&self.context.store, next).await.ok()? {
                    Some(next) => return Some(to_sse(next)),
                    None => continue,
                }
            }
            tokio::select! {
                changed = self.newest.changed() => changed.ok()?,
                () = stopped(&mut self.stopping) => return None,
                _ = self.access_changed.changed() => self.is_still_authorized().await.then_some(())?,
                () = tokio::time::sleep_until(self.check_at) => {
                    self.check_at = Instant::now() + KEEP_ALIVE;
                    return self.is_still_authorized().await.then(|| Event::default().comment("keep-alive"));
                }
            }
        }
    }

    /// Whether the client's credential is still valid for the same scope. A login reset by another local process is
    /// noticed at the next keep-alive.
    async fn is_still_authorized(&self) -> bool {
        let access = Access::authenticate(&self.context.store, &self.presented, clock::now()).await;
        let scope = self.filter.as_ref().map(|filter| &filter.scope);
        access.is_ok_and(|access| access.is_some_and(|access| access.scope() == scope))
    }
}

fn to_sse(next: HubEvent) -> Event {
    match next {
        HubEvent::Agents(id, uids) => {
            let uids: Vec<String> = uids.iter().map(ToString::to_string).collect();
            Event::default().event("agents").id(id.to_string()).data(json!({ "uids": uids }).to_string())
        }
        HubEvent::Assignments(id, ids) => {
            let ids: Vec<String> = ids.iter().map(ToString::to_string).collect();
            Event::default().event("assignments").id(id.to_string()).data(json!({ "ids": ids }).to_string())
        }
        HubEvent::Named(id, kind, names) => Event::default()
            .event(kind.as_str())
            .id(id.to_string())
            .data(json!({ "names": *names }).to_string()),
        HubEvent::Reset(id) => Event::default().event("reset").id(id.to_string()).data("{}"),
    }
}
