//! Turns engine events into hints to reconcile. The stream ends or stalls when the engine restarts, and some events are
//! never sent. Hints therefore decide nothing: the caller lists all containers on each hint, and periodically without
//! one (R37).

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bollard::models::{EventMessage, EventMessageTypeEnum};
use bollard::query_parameters::EventsOptions;
use futures_util::StreamExt;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, timeout};

use super::{Engine, labels};

/// Events within this interval are merged into one hint.
const DEBOUNCE: Duration = Duration::from_millis(150);
/// A rollout waits for this event, and no related ones follow it, so it is not debounced.
const HEALTHY: &str = "health_status: healthy";
/// Maximum delay of a hint during a burst of events.
const MAX_DEBOUNCE: Duration = Duration::from_secs(1);
/// Default idle time after which the stream is reopened. Events lost on a dead stream are covered by each pass's
/// container list.
pub const IDLE_TIMEOUT: Duration = Duration::from_secs(1800);
/// How far back the reopened stream starts, because the engine counts in whole seconds.
const OVERLAP: Duration = Duration::from_secs(2);
/// Delay before reopening a stream that ended.
const RECONNECT_DELAY: Duration = Duration::from_secs(1);

/// A signal that the host should be observed again.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Hint {
    /// Engine ids of the containers that exited or changed.
    pub changed: BTreeSet<String>,
    /// Whether a network or volume was created or removed.
    pub refresh_lists: bool,
    /// Whether the stream was reopened, so events may be lost and the engine may have changed.
    pub reopened: bool,
}

impl Hint {
    fn add_event(&mut self, event: &EventMessage, engine: &Engine) {
        let actor = event.actor.as_ref();
        match event.typ {
            Some(EventMessageTypeEnum::CONTAINER) => {
                let host = actor.and_then(|actor| actor.attributes.as_ref()?.get(labels::HOST));
                let is_health = event.action.as_deref().is_some_and(|it| it.starts_with("health_status"));
                if host.map(String::as_str) == Some(engine.host().as_str()) || !is_health {
                    self.changed.extend(actor.and_then(|actor| actor.id.clone()));
                }
            }
            _ => self.refresh_lists = true,
        }
    }

    fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

/// Reads events until the hint receiver is dropped. Reopens the stream when it ends or is idle for `idle_timeout`.
pub async fn watch(engine: Arc<Engine>, hints: mpsc::Sender<Hint>, idle_timeout: Duration) {
    let mut since = None;
    // The receiver lists everything on this hint. It is sent after the stream is requested, so no change falls in
    // between.
    let reopened_hint = || Hint { reopened: true, refresh_lists: true, ..Hint::default() };
    let mut initial_hint = reopened_hint();
    loop {
        let end = tokio::select! {
            end = read(&engine, &hints, idle_timeout, &mut since, initial_hint) => end,
            () = hints.closed() => return,
        };
        match end {
            // The connection stayed open, so it is the same engine, and the overlap replays any events in between.
            StreamEnd::Idle => {
                initial_hint = Hint::default();
                let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
                since = i64::try_from(now.saturating_sub(OVERLAP).as_secs()).ok();
            }
            StreamEnd::Closed => {
                initial_hint = reopened_hint();
                sleep(RECONNECT_DELAY).await;
            }
        }
    }
}

/// How reading a stream ended.
enum StreamEnd {
    /// The stream is open but was idle for too long.
    Idle,
    /// The stream ended, or the hint receiver was dropped.
    Closed,
}

async fn read(
    engine: &Engine,
    hints: &mpsc::Sender<Hint>,
    idle_timeout: Duration,
    since: &mut Option<i64>,
    initial_hint: Hint,
) -> StreamEnd {
    let options = EventsOptions {
        since: since.map(|second| second.to_string()),
        until: None,
        filters: Some(filters()),
    };
    let mut events = Box::pin(engine.docker.events(Some(options)));
    let mut first_event_at = (!initial_hint.is_empty()).then(Instant::now);
    let mut hint = initial_hint;
    loop {
        let overdue = first_event_at.is_some_and(|first_event_at| first_event_at.elapsed() >= MAX_DEBOUNCE);
        if overdue && !flush(hints, &mut hint, &mut first_event_at).await {
            return StreamEnd::Closed;
        }
        let wait = if first_event_at.is_some() { DEBOUNCE } else { idle_timeout };
        match timeout(wait, events.next()).await {
            Ok(Some(Ok(event))) => {
                *since = event.time.or(*since);
                hint.add_event(&event, engine);
                if hint.is_empty() {
                    continue;
                }
                first_event_at.get_or_insert_with(Instant::now);
                let is_urgent = event.action.as_deref() == Some(HEALTHY);
                if is_urgent && !flush(hints, &mut hint, &mut first_event_at).await {
                    return StreamEnd::Closed;
                }
            }
            // The engine disconnected or sent an unreadable event, so trigger an observation.
            Ok(Some(Err(_)) | None) => {
                let _ = hints.send(hint).await;
                return StreamEnd::Closed;
            }
            Err(_) if first_event_at.is_some() => {
                if !flush(hints, &mut hint, &mut first_event_at).await {
                    return StreamEnd::Closed;
                }
            }
            Err(_) => return StreamEnd::Idle,
        }
    }
}

async fn flush(hints: &mpsc::Sender<Hint>, hint: &mut Hint, first_event_at: &mut Option<Instant>) -> bool {
    *first_event_at = None;
    hints.send(std::mem::take(hint)).await.is_ok()
}

/// Each health check produces three events, so request only those that change the container list.
fn filters() -> HashMap<String, Vec<String>> {
    let texts = |texts: &[&str]| texts.iter().map(|text| (*text).to_owned()).collect();
    HashMap::from([
        ("type".to_owned(), texts(&["container", "network", "volume"])),
        (
            "event".to_owned(),
            texts(&[
                "create",
                "start",
                "die",
                "oom",
                "stop",
                "destroy",
                "remove",
                // Docker 20.10 sends no `destroy` for a pruned volume.
                "prune",
                "pause",
                "unpause",
                "rename",
                "update",
                "health_status",
            ]),
        ),
    ])
}
