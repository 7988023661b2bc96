//! How a container's runs ended, from the engine's event log. Its state cannot tell: a stopped server exits with 0 like
//! a finished job, and `OOMKilled` is cleared by a restart but stays set after only a child process was killed. The log
//! is short, and is lost when the engine restarts.

use std::collections::HashMap;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bollard::models::EventMessage;
use bollard::query_parameters::EventsOptions;
use futures_util::TryStreamExt as _;
use reconcile::StepError;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use super::Engine;
use super::errors::with_timeout;

const TIMEOUT: Duration = Duration::from_secs(10);
/// An event within this many seconds of an exit is its cause. The engine logs an OOM kill and its exit in either order.
const CAUSE_WINDOW_S: u64 = 2;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Event {
    Started,
    Signalled,
    OutOfMemory,
    Exited(Option<i64>),
}

/// A container's events with their Unix times in seconds, oldest first.
#[derive(Debug, Default)]
pub(super) struct Lifecycle(Vec<(i64, Event)>);

/// The end of a run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Exit {
    pub(super) code: Option<i64>,
    pub(super) is_out_of_memory: bool,
}

impl Engine {
    pub(super) async fn lifecycle(&self, id: &str) -> Result<Lifecycle, StepError> {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let actions = ["start", "kill", "stop", "die", "oom"].map(str::to_owned).to_vec();
        let options = EventsOptions {
            since: Some("1".to_owned()),
            until: Some(format!("{}.{:09}", now.as_secs(), now.subsec_nanos())),
            filters: Some(HashMap::from([
                ("container".to_owned(), vec![id.to_owned()]),
                ("event".to_owned(), actions),
            ])),
        };
        let events: Vec<_> =
            with_timeout(TIMEOUT, "list events", self.docker.events(Some(options)).try_collect()).await?;
        Ok(Lifecycle(events.iter().filter_map(parse).collect()))
    }
}

fn parse(message: &EventMessage) -> Option<(i64, Event)> {
    let code = || message.actor.as_ref()?.attributes.as_ref()?.get("exitCode")?.parse().ok();
    let event = match message.action.as_deref()? {
        "start" => Event::Started,
        "kill" | "stop" => Event::Signalled,
        "oom" => Event::OutOfMemory,
        "die" => Event::Exited(code()),
        _ => return None,
    };
    Some((message.time.unwrap_or_default(), event))
}

impl Lifecycle {
    /// Whether the latest run ended without a signal from the engine; `None` if the log does not say.
    pub(super) fn exited_by_itself(&self) -> Option<bool> {
        let mut run = self.0.iter().rev().map(|it| it.1).take_while(|it| *it != Event::Started);
        if run.clone().any(|it| it == Event::Signalled) {
            return Some(false);
        }
        run.any(|it| matches!(it, Event::Exited(_))).then_some(true)
    }

    pub(super) fn last_exit(&self) -> Option<Exit> {
        let (exited_at, code) = self.0.iter().rev().find_map(|(at, event)| match event {
            Event::Exited(code) => Some((*at, *code)),
            _ => None,
        })?;
        let follows = |cause| {
            self.0.iter().any(|(at, event)| *event == cause && at.abs_diff(exited_at) <= CAUSE_WINDOW_S)
        };
        let is_out_of_memory = code != Some(0) && follows(Event::OutOfMemory) && !follows(Event::Signalled);
        Some(Exit { code, is_out_of_memory })
    }

    /// When the kernel killed any of its processes, in RFC 3339.
    pub(super) fn oom_kills(&self) -> impl Iterator<Item = String> {
        let kills = self.0.iter().filter(|(_, event)| *event == Event::OutOfMemory);
        kills.filter_map(|(at, _)| OffsetDateTime::from_unix_timestamp(*at).ok()?.format(&Rfc3339).ok())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Events follow each other by a second, and a dot is a second without one.
    fn log(actions: &str) -> Lifecycle {
        let event = |(action, at)| {
            let actor = serde_json::json!({ "Attributes": { "exitCode": "137" } });
            let message = serde_json::json!({ "Action": action, "time": at, "Actor": actor });
            parse(&serde_json::from_value(message).unwrap())
        };
        Lifecycle(actions.split_whitespace().zip(0..).filter_map(event).collect())
    }

    #[test]
    fn only_an_exit_that_no_signal_caused_is_a_completion() {
        for (actions, expected) in [
            ("start die", Some(true)),
            ("die", Some(true)),
            ("start kill die stop start die", Some(true)),
            ("start kill die", Some(false)),
            ("die stop", Some(false)),
            ("start die start", None),
            ("", None),
        ] {
            assert_eq!(log(actions).exited_by_itself(), expected, "{actions}");
        }
    }

    #[test]
    fn memory_is_blamed_only_for_an_exit_that_it_caused() {
        for (actions, expected) in [
            ("start oom die start", Some(true)),
            ("start die oom", Some(true)),
            ("start oom", None),
            ("start oom . . . die", Some(false)),
            ("start oom kill die stop", Some(false)),
        ] {
            assert_eq!(log(actions).last_exit().map(|it| it.is_out_of_memory), expected, "{actions}");
        }
        assert!(log("start oom . oom").oom_kills().eq(["1970-01-01T00:00:01Z", "1970-01-01T00:00:03Z"]));
    }
}
