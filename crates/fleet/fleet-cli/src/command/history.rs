//! `muster agents timeline` and `muster agents messages`: an agent's event history and live messages.

use std::time::Duration;

use cli_base::args::{Format, Global};
use cli_base::failure::Failure;
use cli_base::output;
use cli_base::output::sanitize;
use fleet_api::history::{AgentMessage, TimelineItem};

use super::agents::resolve_uid;
use crate::args::agents::AgentsShow;
use crate::client;

/// Polling interval for new messages. The server keeps the last 20, and an agent rarely sends that many in a second.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

pub(super) async fn timeline(args: AgentsShow, global: &Global) -> Result<(), Failure> {
    let client = client(&args.connection, global)?;
    let uid = resolve_uid(&client, &args.instance_uid).await?;
    let timeline = client.timeline(&uid).await?;
    let table = || output::table(&["at", "by", "what", "object", "more"], timeline.items.iter().map(row));
    let names = || timeline.items.iter().map(|item| item.action.clone()).collect();
    output::value(args.output.format, &timeline, table, names)
}

fn row(item: &TimelineItem) -> Vec<String> {
    let json = |name: &str, value: &Option<serde_json::Value>| {
        value.as_ref().map(|value| format!("{name} {}", sanitize(&value.to_string())))
    };
    let parts =
        [item.text.as_deref().map(sanitize), json("before", &item.before), json("after", &item.after)];
    vec![
        item.at.clone(),
        item.actor.as_ref().map_or_else(|| "-".to_owned(), |actor| sanitize(&actor.name)),
        sanitize(&item.action),
        sanitize(&item.object),
        parts.into_iter().flatten().collect::<Vec<_>>().join(", "),
    ]
}

/// Streams an agent's messages until the command is interrupted.
pub(super) async fn messages(args: AgentsShow, global: &Global) -> Result<(), Failure> {
    let client = client(&args.connection, global)?;
    let uid = resolve_uid(&client, &args.instance_uid).await?;
    let mut seen: Vec<AgentMessage> = Vec::new();
    loop {
        let items = client.messages(&uid).await?.items;
        for message in items.iter().rev().filter(|message| !seen.contains(message)) {
            show(message, args.output.format)?;
        }
        seen = items;
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

fn show(message: &AgentMessage, format: Format) -> Result<(), Failure> {
    let table = || {
        let heading = format!("{} {}, {} bytes", message.at, message.direction, message.size);
        let body = message.body.as_ref().and_then(|body| serde_json::to_string_pretty(body).ok());
        let body = body.unwrap_or_else(|| "too large to store".to_owned());
        format!("{heading}\n{}", body.lines().map(sanitize).collect::<Vec<_>>().join("\n"))
    };
    output::value(format, message, table, || vec![message.at.clone()])
}
