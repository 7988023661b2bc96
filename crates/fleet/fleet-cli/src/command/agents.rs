//! `muster agents`.

use api_base::ClientError;
use cli_base::args::Global;
use cli_base::failure::{Failure, Kind};
use cli_base::output::sanitize;
use cli_base::runtime::runtime;
use cli_base::{conditions, output};
use fleet_api::Client;
use fleet_api::agents::{
    AgentConfig, AgentDetail, AgentPage, AgentQuery, AgentSummary, Attribute, FailingExporter, Health,
};
use fleet_model::remote_config::OUTPUT_CAPABILITY;

use super::configs::ensure_config_exists;
use super::{agent_commands, history, labels, selection};
use crate::args::agents::{AgentsArgs, AgentsList, AgentsShow, AgentsVerb};
use crate::client;

/// Maximum page size of the API.
const MAX_PAGE_SIZE: u32 = 500;

pub fn agents(args: AgentsArgs, global: &Global) -> Result<(), Failure> {
    let runtime = runtime()?;
    match args.verb {
        AgentsVerb::List(args) => runtime.block_on(list(args, global)),
        AgentsVerb::Show(args) => runtime.block_on(show(args, global)),
        AgentsVerb::Logs(args) => runtime.block_on(logs(args, global)),
        AgentsVerb::Timeline(args) => runtime.block_on(history::timeline(args, global)),
        AgentsVerb::Messages(args) => runtime.block_on(history::messages(args, global)),
        AgentsVerb::Label(args) => runtime.block_on(labels::label(args, global)),
        AgentsVerb::Override(args) => runtime.block_on(labels::pin(args, global)),
        AgentsVerb::Unset(args) => runtime.block_on(labels::unpin(args, global)),
        AgentsVerb::Restart(args) => runtime.block_on(agent_commands::restart(args, global)),
        AgentsVerb::Forget(args) => runtime.block_on(agent_commands::forget(args, global)),
        AgentsVerb::Sample(args) => runtime.block_on(super::samples::sample(args, global)),
        AgentsVerb::Samples(verb) => runtime.block_on(super::samples::samples(verb, global)),
        AgentsVerb::Send(args) => runtime.block_on(agent_commands::send(args, global)),
        AgentsVerb::CustomMessages(args) => runtime.block_on(agent_commands::custom_messages(args, global)),
    }
}

async fn list(args: AgentsList, global: &Global) -> Result<(), Failure> {
    let client = client(&args.connection, global)?;
    selection::warn_about_patterns(args.selector.as_deref().unwrap_or_default());
    if !args.watch {
        let page = fetch(&client, &args).await?;
        return print(&args, &page);
    }
    loop {
        // Subscribe before fetching, so that no change is missed in between.
        let mut events = client.events().await?;
        print(&args, &fetch(&client, &args).await?)?;
        while events.changed().await {
            output::line("")?;
            print(&args, &fetch(&client, &args).await?)?;
        }
        tokio::time::sleep(std::time::Duration::from_secs(1)).await;
    }
}

async fn fetch(client: &Client, args: &AgentsList) -> Result<AgentPage, Failure> {
    let query = AgentQuery {
        selector: args.selector.clone(),
        q: args.query.clone(),
        state: args.state.clone(),
        health: args.health.clone(),
        condition: args.condition.clone(),
        config_state: args.config_state.clone(),
        config: args.config.clone(),
        replaced: args.replaced.then_some(true),
        sort: args.sort.clone(),
        ..Default::default()
    };
    let page = fetch_all_agents(client, query, args.limit.unwrap_or(u32::MAX)).await?;
    if let (true, Some(config)) = (page.items.is_empty(), &args.config) {
        ensure_config_exists(client, config).await?;
    }
    Ok(page)
}

/// Fetches all pages, up to `limit` agents.
pub(super) async fn fetch_all_agents(
    client: &Client,
    mut query: AgentQuery,
    limit: u32,
) -> Result<AgentPage, Failure> {
    query.limit = Some(limit.min(MAX_PAGE_SIZE));
    let mut all = client.agents(&query).await.map_err(parameter_error)?;
    while all.next_cursor.is_some() && all.items.len() < limit as usize {
        query.cursor = all.next_cursor.take();
        query.limit = Some(MAX_PAGE_SIZE.min(limit - all.items.len() as u32));
        let page = client.agents(&query).await?;
        all.items.extend(page.items);
        all.next_cursor = page.next_cursor;
    }
    Ok(all)
}

/// Reports an invalid query parameter as a usage error for the matching flag.
fn parameter_error(error: ClientError) -> Failure {
    let field = match &error {
        ClientError::Problem(problem) if problem.status == 400 => problem.field.clone(),
        _ => None,
    };
    match field.as_deref() {
        Some("q") => Failure::usage(format!("--query: {error}")),
        Some(field) => Failure::usage(format!("--{}: {error}", field.replace('_', "-"))),
        None => error.into(),
    }
}

fn print(args: &AgentsList, page: &AgentPage) -> Result<(), Failure> {
    let table = || {
        if page.items.is_empty() {
            return "No agents match.".to_owned();
        }
        let headers = ["name", "version", "host", "state", "health", "config", "last seen", "instance_uid"];
        output::table(&headers, page.items.iter().map(row))
    };
    let names = || page.items.iter().map(|agent| agent.instance_uid.clone()).collect();
    output::value(args.output.format, page, table, names)
}

fn row(agent: &AgentSummary) -> Vec<String> {
    let text = |value: &Option<String>| value.as_deref().map_or_else(|| "-".to_owned(), sanitize);
    vec![
        text(&agent.name),
        text(&agent.version),
        text(&agent.host),
        agent.state.clone(),
        health_cell(agent),
        config_text(&agent.config),
        text(&agent.last_seen),
        agent.instance_uid.clone(),
    ]
}

/// Formats an agent's assigned configuration and its state.
fn config_text(config: &AgentConfig) -> String {
    if let Some(layers) = &config.failed_layers {
        return format!("layer {} failed", sanitize(layers));
    }
    match (&config.config, config.revision) {
        (Some(name), Some(revision)) => format!("{} {revision} {}", sanitize(name), config.state),
        _ if config.state.is_empty() => "-".to_owned(),
        _ => config.state.clone(),
    }
}

fn has_condition(agent: &AgentSummary, condition_type: &str) -> bool {
    agent.conditions.iter().any(|it| it.condition_type == condition_type)
}

/// An agent that has no fault, but says nothing about its health, is not called healthy.
fn health_cell(agent: &AgentSummary) -> String {
    let is_unreported = agent.healthy.is_none() && agent.conditions.iter().all(|it| it.status == "true");
    if is_unreported { "not reported".to_owned() } else { conditions::cell(&agent.conditions) }
}

async fn show(args: AgentsShow, global: &Global) -> Result<(), Failure> {
    let client = client(&args.connection, global)?;
    let uid = resolve_uid(&client, &args.instance_uid).await?;
    let agent = client.agent(&uid).await?;
    output::value(args.output.format, &agent, || detail_text(&agent), || vec![uid.clone()])
}

async fn logs(args: AgentsShow, global: &Global) -> Result<(), Failure> {
    let client = client(&args.connection, global)?;
    let uid = resolve_uid(&client, &args.instance_uid).await?;
    let log: fleet_api::history::AgentOutput = client.get(&format!("/agents/{uid}/output")).await?;
    output::value(args.output.format, &log, || log.text.trim_end().to_owned(), || vec![uid])
}

/// Resolves an agent's name, its host name, or a prefix of its instance_uid.
pub(super) async fn resolve_uid(client: &Client, text: &str) -> Result<String, Failure> {
    let prefix = text.to_lowercase();
    if text.len() == 36 && text.bytes().all(|byte| byte.is_ascii_hexdigit() || byte == b'-') {
        return Ok(prefix);
    }
    let query = AgentQuery { q: Some(text.to_owned()), replaced: Some(true), ..Default::default() };
    let agents = fetch_all_agents(client, query, u32::MAX).await?.items;
    // An exact name wins over a prefix: the host `db1` is also valid hexadecimal.
    let rank = |agent: &AgentSummary| {
        let is_host = agent.host.as_ref().is_some_and(|host| host.eq_ignore_ascii_case(text));
        let is_name = agent.name.as_deref() == Some(text);
        match is_name || is_host {
            true => Some((u8::from(!is_name), agent.replaced_by.is_some())),
            false => agent.instance_uid.starts_with(&prefix).then_some((2, false)),
        }
    };
    let Some(best) = agents.iter().filter_map(rank).min() else {
        return Err(Failure::new(
            Kind::NotFound,
            format!(
                "agent {text:?} not found by name or host, and no instance_uid begins with it; see `muster agents list`"
            ),
        ));
    };
    match agents.iter().filter(|agent| rank(agent) == Some(best)).collect::<Vec<_>>()[..] {
        [agent] => Ok(agent.instance_uid.clone()),
        ref several => Err(Failure::usage(format!("{} agents match {text:?}", several.len()))
            .hint(format!("Give the instance_uid; see `muster agents list -q {}`.", sanitize(text)))),
    }
}

fn detail_text(agent: &AgentDetail) -> String {
    let summary = &agent.summary;
    let mut lines = Vec::new();
    let mut add = |name: &str, value: Option<String>| {
        let value = cli_base::terminal::humanize(&sanitize(value.as_deref().unwrap_or("-")));
        lines.push(cli_base::terminal::wrap(&format!("{name:<20} {value}")));
    };
    add("instance_uid", Some(summary.instance_uid.clone()));
    add("name", summary.name.clone());
    add("version", summary.version.clone());
    add("host", summary.host.clone());
    add("state", Some(summary.state.clone()));
    add("health", Some(health_cell(summary)));
    if summary.state == "connected" && !has_condition(summary, "Delivering") {
        add("delivery", Some("not measured: no own metrics show exported data".to_owned()));
    }
    add("transport", summary.transport.clone());
    add("messages", Some(if agent.signed_messages { "signed" } else { "not signed" }.to_owned()));
    add("address", summary.peer_address.clone());
    add("connected since", summary.connected_since.clone());
    add("last seen", summary.last_seen.clone());
    add("first seen", agent.first_seen.clone());
    add("token", agent.credential.as_ref().map(|token| format!("{} (id {})", token.label, token.id)));
    add("capabilities", Some(summary.capabilities.join(", ")));
    add("labels", Some(cli_base::labels::labels_text(&summary.labels)).filter(|text| !text.is_empty()));
    let pinned = if summary.config.pinned { " (pinned)" } else { "" };
    add("config", Some(config_text(&summary.config) + pinned));
    add("config reason", summary.config.reason.clone());
    let config = agent.remote_config_status.as_ref();
    add("remote config", config.map(|config| with_error(&config.status, config.error.as_deref())));
    add("replaces", summary.replaces.clone());
    add("replaced by", summary.replaced_by.clone());
    let has_logs = agent.custom_capabilities.iter().any(|it| it == OUTPUT_CAPABILITY);
    let verbs = ["show", if has_logs { "logs" } else { "timeline" }];
    let [own, instead] = verbs.map(|verb| format!("muster agents {verb} {}", summary.instance_uid));
    let problems = conditions::lines(&conditions::shown_by(&summary.conditions, &own, &instead));
    if !problems.is_empty() {
        lines.push("\nconditions".to_owned());
        lines.extend(problems.iter().map(|line| format!("  {line}")));
    }
    let is_outdated = agent.health.is_some() && agent.summary.healthy.is_none();
    lines.push(if is_outdated { "\nhealth, as last reported" } else { "\nhealth, as reported" }.to_owned());
    match &agent.health {
        Some(tree) => health_lines(&[], tree, &summary.failing_exporters, &mut lines),
        None => lines.push("  not reported".to_owned()),
    }
    lines.push("\nattributes".to_owned());
    let description = &agent.description;
    lines.extend(description.identifying.iter().chain(&description.non_identifying).map(attribute_line));
    for drift in agent.drift.iter().flatten() {
        let effective = drift.effective.as_deref().unwrap_or("nothing");
        lines.push(format!(
            "\ndrift at {}: assigned {}, effective {}",
            sanitize(&drift.path),
            if drift.offered.is_empty() { "an empty value".to_owned() } else { sanitize(&drift.offered) },
            sanitize(effective)
        ));
    }
    for file in agent.effective_config.iter().flat_map(|config| &config.files) {
        lines.push(format!("\neffective config {:?} ({})", file.name, sanitize(&file.content_type)));
        lines.extend(file.body.lines().map(|line| format!("  {}", sanitize(line))));
    }
    lines.join("\n")
}

fn with_error(status: &str, error: Option<&str>) -> String {
    error.map_or_else(|| status.to_owned(), |error| format!("{status}: {error}"))
}

/// Prints the component at `path`. A Collector reports an exporter as healthy while its backend is down.
fn health_lines(path: &[&str], tree: &Health, failing: &[FailingExporter], lines: &mut Vec<String>) {
    let failure = match path {
        [pipeline, exporter] => (pipeline.strip_prefix("pipeline:").zip(exporter.strip_prefix("exporter:")))
            .and_then(|(pipeline, id)| failing.iter().find(|it| it.is(pipeline, id))),
        _ => None,
    };
    let state = if tree.healthy { "healthy" } else { "unhealthy" };
    let state = match failure {
        Some(failure) => format!("not delivering ({})", failure.message),
        None if tree.status.is_empty() => state.to_owned(),
        None => format!("{state} ({})", tree.status),
    };
    let text = with_error(&state, Some(tree.last_error.as_str()).filter(|error| !error.is_empty()));
    let name = path.last().unwrap_or(&"agent");
    lines.push(format!("{}{}: {}", "  ".repeat(path.len() + 1), sanitize(name), sanitize(&text)));
    for (name, component) in &tree.components {
        health_lines(&[path, &[name.as_str()]].concat(), component, failing, lines);
    }
}

fn attribute_line(attribute: &Attribute) -> String {
    let value = match &attribute.value {
        serde_json::Value::String(text) => sanitize(text),
        other => other.to_string(),
    };
    format!("  {} = {value} ({})", sanitize(&attribute.key), attribute.kind)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failure_is_shown_against_the_layer_that_caused_it() {
        let failed = |layers: Option<&str>| {
            config_text(&AgentConfig {
                state: "failed".to_owned(),
                config: Some("base".to_owned()),
                revision: Some(3),
                reason: Some("layer 7: unknown type: x".to_owned()),
                failed_layers: layers.map(str::to_owned),
                ..AgentConfig::default()
            })
        };
        assert_eq!(failed(Some("shop")), "layer shop failed");
        assert_eq!(failed(None), "base 3 failed");
    }
}
