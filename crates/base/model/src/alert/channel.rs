//! Channels: the destinations of alerts and events. A webhook is a channel that gets only events.

use serde::{Deserialize, Serialize};

use super::event::{Event, EventKind};
use super::{ChannelKind, Owner, Route, Rule, Severity};
use crate::RunningTime;
use crate::condition::{Condition, Subject};

states! {
    /// The commands and routes that manage a channel. Names are unique within each.
    pub enum Namespace {
        Channel = "channel",
        Webhook = "webhook",
    }
}

impl Namespace {
    pub const fn command(self) -> &'static str {
        match self {
            Self::Channel => "muster alerts channels",
            Self::Webhook => "muster webhooks",
        }
    }
}

/// A channel, without its credentials.
#[derive(Debug, Clone, PartialEq)]
pub struct Channel {
    pub namespace: Namespace,
    pub name: String,
    /// The non-secret part of its destination.
    pub destination: String,
    pub settings: ChannelSettings,
    pub created_by: String,
    pub created_at: RunningTime,
    /// Set by a failed attempt. Cleared by a success or a new destination, once no failed message waits.
    pub failure: Option<Failure>,
}

/// A channel's kind and route.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct ChannelSettings {
    pub kind: ChannelKind,
    pub route: Route,
}

impl ChannelSettings {
    /// The settings of a webhook that gets `events`, or all if there are none.
    pub fn webhook(events: impl IntoIterator<Item = EventKind>) -> Self {
        let events = Some(events.into_iter().collect::<std::collections::BTreeSet<_>>());
        let events = events.filter(|events| !events.is_empty());
        Self {
            kind: ChannelKind::Webhook,
            route: Route { min_severity: Severity::Warning, scope: None, events },
        }
    }
}

/// Why a channel does not accept messages.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Failure {
    pub since: RunningTime,
    /// The latest error, masked.
    pub error: String,
}

impl Channel {
    /// Its name in alerts, silences and the status.
    pub fn subject_name(&self) -> String {
        format!("{}/{}", self.namespace.as_str(), self.name)
    }

    /// Its name in the database.
    pub fn key(&self) -> String {
        match self.namespace {
            Namespace::Channel => self.subject_name(),
            Namespace::Webhook => self.name.clone(),
        }
    }

    /// Whether it gets events of this type. Events count as warnings, unless its route names them.
    pub fn subscribes_to(&self, kind: EventKind) -> bool {
        let ChannelSettings { kind: channel_kind, route } = &self.settings;
        match (&route.events, self.namespace) {
            _ if channel_kind.tracks_incidents() => false,
            (Some(events), _) => events.contains(&kind),
            (None, Namespace::Webhook) => true,
            (None, Namespace::Channel) => kind.is_default() && route.min_severity == Severity::Warning,
        }
    }

    pub fn receives(&self, event: &Event) -> bool {
        self.subscribes_to(event.kind) && event.owner.is_in(self.settings.route.scope.as_ref())
    }

    pub fn conditions(&self) -> Vec<Condition> {
        let Some(Failure { since, error }) = &self.failure else {
            return vec![Condition::met(Rule::ChannelFailing)];
        };
        let (noun, name) = (self.namespace.as_str(), &self.name);
        let message = format!("Messages to the {noun} {name} are refused or cannot be sent.");
        let condition = Condition::unmet(Rule::ChannelFailing, "delivery_failed", message)
            .detail(error)
            .since(*since)
            .next_step(format!("{} test {name}", self.namespace.command()));
        vec![condition]
    }

    pub fn subject(&self) -> Subject {
        let path = match self.namespace {
            Namespace::Channel => "/alerts/channels",
            Namespace::Webhook => "/settings/webhooks",
        };
        Subject::new(self.subject_name(), Owner::Server, path, self.conditions())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Labels;

    fn channel(settings: &str) -> Channel {
        Channel {
            namespace: Namespace::Channel,
            name: "ops".to_owned(),
            destination: String::new(),
            settings: serde_json::from_str(settings).unwrap(),
            created_by: String::new(),
            created_at: RunningTime(0),
            failure: None,
        }
    }

    #[test]
    fn events_follow_the_kind_severity_scope_and_choice_of_a_channel() {
        let events = [
            Event::deployment_failed("1", "shop", "", "", true),
            Event::host_offline("id", "h1", Labels::new()),
        ];
        for (kind, route, expected) in [
            // As stored by a release whose channels had no events.
            ("slack", r#""warning", "scope": null"#, [true, false]),
            ("pagerduty", r#""warning", "scope": null"#, [false, false]),
            ("slack", r#""critical""#, [false, false]),
            ("slack", r#""critical", "events": ["host.offline"]"#, [false, true]),
            ("slack", r#""warning", "events": []"#, [false, false]),
            ("slack", r#""warning", "scope": {"projects": ["shop"]}"#, [true, false]),
            ("slack", r#""warning", "scope": {"projects": ["blog"]}"#, [false, false]),
        ] {
            let channel = channel(&format!(r#"{{"kind": "{kind}", "route": {{"min_severity": {route}}}}}"#));
            assert_eq!(events.each_ref().map(|event| channel.receives(event)), expected, "{kind} {route}");
        }
    }

    #[test]
    fn chat_gets_the_cause_of_a_rollback_without_the_output_of_a_program() {
        let event = Event::deployment_failed(
            "1",
            "shop",
            "web: it is unhealthy: output",
            "web: it is unhealthy",
            true,
        );
        assert_eq!(event.notice.line, "Cause: web: it is unhealthy");
        assert_eq!(event.data["reason"], "web: it is unhealthy: output");
    }
}
