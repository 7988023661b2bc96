//! `muster agents restart`, `forget`, `send` and `custom-messages`.

use std::fs::File;
use std::io::{self, IsTerminal, Read, Write};
use std::path::Path;
use std::time::{Duration, Instant};

use base64::prelude::{BASE64_STANDARD, Engine};
use cli_base::args::{Format, Global};
use cli_base::confirmation::confirm_changes_as;
use cli_base::failure::{Failure, Kind};
use cli_base::input::duration;
use cli_base::output;
use cli_base::output::{pluralize, sanitize};
use fleet_api::Client;
use fleet_api::agents::{AgentQuery, ForgetAgents};
use fleet_api::commands::{
    AgentRestart, CustomMessage, MAX_CUSTOM_DATA_BYTES, NewAgentRestart, NewCustomMessage,
};
use fleet_model::restart::{DEFAULT_BATCH_PERCENT, is_pending};

use super::agents::resolve_uid;
use super::selection;
use crate::args::agent_commands::{AgentTargets, AgentsForget, AgentsRestart, AgentsSend};
use crate::args::agents::AgentsShow;
use crate::client;

const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// The instance_uids or the selector that the command line names.
pub(super) async fn resolve(
    client: &Client,
    targets: &AgentTargets,
) -> Result<(Option<Vec<String>>, Option<String>), Failure> {
    let selector = selection::optional_selector(targets.selector.as_deref(), targets.all)?;
    let mut uids = Vec::new();
    for agent in &targets.agents {
        uids.push(resolve_uid(client, agent).await?);
    }
    Ok((selector.is_none().then_some(uids), selector))
}

/// Reads a file, or standard input for `-`, of at most `limit` bytes.
pub(super) fn read_limited(path: &Path, limit: usize) -> Result<Vec<u8>, Failure> {
    let read_error = |error| Failure::usage(format!("cannot read {}: {error}", path.display()));
    let source: Box<dyn Read> = if path == Path::new("-") {
        Box::new(io::stdin())
    } else {
        Box::new(File::open(path).map_err(read_error)?)
    };
    let mut bytes = Vec::new();
    source.take(limit as u64 + 1).read_to_end(&mut bytes).map_err(read_error)?;
    if bytes.len() > limit {
        return Err(Failure::usage(format!("{} is larger than {} KiB", path.display(), limit / 1024)));
    }
    Ok(bytes)
}

/// A table cell for text that an agent may not have reported.
pub(super) fn cell(text: &Option<String>) -> String {
    text.as_deref().map_or_else(|| "-".to_owned(), sanitize)
}

pub(super) async fn forget(args: AgentsForget, global: &Global) -> Result<(), Failure> {
    let mut request = ForgetAgents::default();
    if let Some(text) = &args.disconnected_for {
        request.disconnected_seconds = duration("disconnected-for", text)?.as_secs();
    }
    let client = client(&args.connection, global)?;
    (request.agents, request.selector) = resolve(&client, &args.targets).await?;
    let reason = if request.disconnected_seconds > 0 { "connected or left recently" } else { "connected" };
    let agents = |count: u64| pluralize(count, "agent", "agents");
    request.dry_run = true;
    let plan = client.forget_agents(&request).await?;
    if request.agents.is_some() && plan.kept > 0 {
        let text = format!(
            "{} of the named agents {} {reason}",
            plan.kept,
            if plan.kept == 1 { "is" } else { "are" }
        );
        return Err(Failure::new(Kind::Conflict, text).hint("Stop the agent first, or revoke its token."));
    }
    let kept_note =
        |count| if count > 0 { format!("; keeping {} ({reason})", agents(count)) } else { String::new() };
    let question = format!(
        "Forget {}, with labels and pins{}.",
        agents(plan.forgotten.len() as u64),
        kept_note(plan.kept)
    );
    let needs_confirmation =
        args.confirmation.dry_run || (request.selector.is_some() && !plan.forgotten.is_empty());
    if needs_confirmation && !confirm_changes_as(args.confirmation, args.output.format, &plan, &question)? {
        return Ok(());
    }
    // Forget only the agents in the plan: others may have disconnected since.
    let mut outcome = plan.clone();
    outcome.forgotten.clear();
    request.selector = None;
    request.dry_run = false;
    for chunk in plan.forgotten.chunks(500) {
        request.agents = Some(chunk.to_vec());
        let response = client.forget_agents(&request).await?;
        outcome.forgotten.extend(response.forgotten);
        outcome.kept += response.kept;
    }
    let table = || format!("Forgot {}{}.", agents(outcome.forgotten.len() as u64), kept_note(outcome.kept));
    output::value(args.output.format, &outcome, table, || outcome.forgotten.clone())
}

pub(super) async fn restart(args: AgentsRestart, global: &Global) -> Result<(), Failure> {
    let timeout_seconds = Some(duration("timeout", &args.timeout)?.as_secs());
    let client = client(&args.connection, global)?;
    let (agents, selector) = resolve(&client, &args.targets).await?;
    let query = AgentQuery { selector: selector.clone(), limit: Some(1), ..AgentQuery::default() };
    let count = match &agents {
        Some(agents) => agents.len() as u64,
        None => client.agents(&query).await?.total,
    };
    let batch_percent = args.batch_percent;
    let percent =
        batch_percent.unwrap_or(if selector.is_some() { DEFAULT_BATCH_PERCENT.into() } else { 100 });
    let new =
        NewAgentRestart { agents, selector, batch_percent, timeout_seconds, lose_queues: args.lose_queues };
    let plan = if count > 1 && percent < 100 {
        format!("Restart {count} agents in stages of {percent}%, and stop if one does not come back.")
    } else {
        format!("Restart {}.", pluralize(count, "agent", "agents at once"))
    };
    let needs_confirmation = args.confirmation.dry_run || (new.selector.is_some() && count > 0);
    if needs_confirmation && !confirm_changes_as(args.confirmation, args.output.format, &new, &plan)? {
        return Ok(());
    }
    let mut restart = client.restart_agents(&new).await?;
    let mut last_waiting = 0;
    while !restart.done && !args.no_wait {
        let waiting = restart.agents.iter().filter(|agent| is_pending(&agent.state)).count();
        if std::mem::replace(&mut last_waiting, waiting) != waiting {
            output::note(&format!("Waiting for {}...", pluralize(waiting, "agent", "agents")));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
        restart = client.agent_restart(&restart.id).await?;
    }
    let rows = restart.agents.iter().map(|agent| {
        vec![
            cell(&agent.name),
            cell(&agent.host),
            agent.state.clone(),
            agent.instance_uid.clone(),
            cell(&agent.detail),
        ]
    });
    let table = || output::table(&["name", "host", "outcome", "instance_uid", "detail"], rows);
    output::value(args.output.format, &restart, table, || vec![restart.id.clone()])?;
    check_outcome(&restart)
}

fn check_outcome(restart: &AgentRestart) -> Result<(), Failure> {
    let states = restart.agents.iter().map(|agent| agent.state.as_str());
    let mut failed: Vec<_> =
        states.filter(|state| !is_pending(state) && !["restarted", "reconnected"].contains(state)).collect();
    // The hint is for the cause.
    failed.sort_by_key(|state| *state == "skipped");
    let (kind, hint) = match failed.first().copied() {
        None => return Ok(()),
        Some("offline") => (Kind::Conflict, "Only connected agents can be restarted."),
        Some("unsupported") => (Kind::Conflict, "The agent needs the AcceptsRestartCommand capability."),
        Some("unapproved") => (Kind::Conflict, "See `muster certificates pending`."),
        Some("timed out") => (Kind::TimedOut, "The agent may still restart; see `muster agents timeline`."),
        Some(_) => (Kind::Failed, "See the agent's health in `muster agents show`."),
    };
    let (failed, all) = (failed.len(), restart.agents.len());
    let text = format!("restart failed for {failed} of {}", pluralize(all, "agent", "agents"));
    Err(Failure::new(if failed < all { Kind::Partial } else { kind }, text).hint(hint))
}

pub(super) async fn send(args: AgentsSend, global: &Global) -> Result<(), Failure> {
    let timeout = duration("timeout", &args.timeout)?;
    let data = match &args.file {
        Some(path) => read_limited(path, MAX_CUSTOM_DATA_BYTES)?,
        None => args.data.unwrap_or_default().into_bytes(),
    };
    let client = client(&args.agent.connection, global)?;
    let uid = resolve_uid(&client, &args.agent.instance_uid).await?;
    let new = NewCustomMessage {
        capability: args.capability,
        kind: args.kind,
        content: BASE64_STANDARD.encode(data),
    };
    let mut message = client.send_custom_message(&uid, &new).await?;
    let format = args.agent.output.format;
    if args.wait {
        message = wait_for_reply(&client, &uid, &message, timeout).await?;
        if format == Format::Table {
            return print_payload(&message);
        }
    }
    let text = || format!("Queued {} for agent {uid}.", pluralize(message.size, "byte", "bytes"));
    output::value(format, &message, text, || vec![message.sequence.to_string()])
}

async fn wait_for_reply(
    client: &Client,
    uid: &str,
    sent: &CustomMessage,
    timeout: Duration,
) -> Result<CustomMessage, Failure> {
    let started = Instant::now();
    loop {
        let mut later = client.custom_messages(uid, sent.sequence).await?.items.into_iter();
        if let Some(reply) =
            later.find(|message| message.direction == "from_agent" && message.capability == sent.capability)
        {
            return Ok(reply);
        }
        if started.elapsed() >= timeout {
            return Err(Failure::new(
                Kind::TimedOut,
                "the message was queued, but the agent has not replied",
            )
            .hint(format!("Check later with `muster agents custom-messages {uid}`.")));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

fn payload(message: &CustomMessage) -> Option<Vec<u8>> {
    BASE64_STANDARD.decode(message.content.as_ref()?).ok()
}

/// A pipe gets the exact bytes; a terminal gets no control characters.
fn print_payload(message: &CustomMessage) -> Result<(), Failure> {
    let too_large =
        || Failure::new(Kind::Failed, format!("the reply has {} bytes; the limit is 256 KiB", message.size));
    let data = payload(message).ok_or_else(too_large)?;
    let mut out = io::stdout();
    if out.is_terminal() {
        return String::from_utf8_lossy(&data).lines().try_for_each(|line| output::line(&sanitize(line)));
    }
    out.write_all(&data).and_then(|()| out.flush()).map_err(|error| Failure::of(&error))
}

pub(super) async fn custom_messages(args: AgentsShow, global: &Global) -> Result<(), Failure> {
    let client = client(&args.connection, global)?;
    let list = client.custom_messages(&resolve_uid(&client, &args.instance_uid).await?, 0).await?;
    let rows = list.items.iter().map(|message| {
        let text = payload(message).and_then(|data| String::from_utf8(data).ok());
        let preview = cell(&text.map(|text| text.chars().take(60).collect()));
        vec![
            message.at.clone(),
            message.direction.replace('_', " "),
            sanitize(&message.capability),
            sanitize(&message.kind),
            message.size.to_string(),
            preview,
        ]
    });
    let table = || match list.items.is_empty() {
        true => "No custom messages.".to_owned(),
        false => output::table(&["time", "direction", "capability", "type", "bytes", "data"], rows),
    };
    output::value(args.output.format, &list, table, || {
        list.items.iter().map(|message| message.sequence.to_string()).collect()
    })
}
