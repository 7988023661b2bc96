//! `muster labels`, and the per-agent commands for labels and overrides.

use std::collections::BTreeMap;

use cli_base::args::Global;
use cli_base::confirmation::{confirm_changes, confirm_changes_as};
use cli_base::failure::{Failure, Kind};
use cli_base::labels::{LabelEdits, labels_text};
use cli_base::output;
use cli_base::output::sanitize;
use cli_base::runtime::runtime;
use fleet_api::agents::{AgentConfig, AgentQuery, AgentSummary};
use fleet_api::assignments::NewOverride;
use fleet_api::labels::LabelChange;

use super::agents::{fetch_all_agents, resolve_uid};
use super::selection::selector_text;
use super::{impact, selection};
use crate::args::labels::{
    AgentsLabel, AgentsOverride, AgentsUnset, LabelsApply, LabelsArgs, LabelsList, LabelsVerb,
};
use crate::client;

/// Lists and changes labels.
pub fn labels(args: LabelsArgs, global: &Global) -> Result<(), Failure> {
    let runtime = runtime()?;
    match args.verb {
        LabelsVerb::List(args) => runtime.block_on(list(args, global)),
        LabelsVerb::Apply(args) => runtime.block_on(apply(args, global)),
    }
}

async fn list(args: LabelsList, global: &Global) -> Result<(), Failure> {
    let client = client(&args.connection, global)?;
    let query = AgentQuery { selector: args.selector.clone(), ..Default::default() };
    let agents = fetch_all_agents(&client, query, u32::MAX).await?.items;
    let labelled: Vec<_> = agents.into_iter().filter(|agent| !agent.labels.is_empty()).collect();
    let table = || {
        if labelled.is_empty() {
            return "No agent has labels.".to_owned();
        }
        let rows = labelled.iter().map(|agent| {
            let text = |value: &Option<String>| value.as_deref().map_or_else(|| "-".to_owned(), sanitize);
            vec![text(&agent.name), text(&agent.host), labels_text(&agent.labels), agent.instance_uid.clone()]
        });
        output::table(&["name", "host", "labels", "instance_uid"], rows)
    };
    let all: BTreeMap<_, _> = labelled.iter().map(|agent| (&agent.instance_uid, &agent.labels)).collect();
    output::value(args.output.format, &all, table, || all.keys().map(|uid| (*uid).clone()).collect())
}

fn parse_change(arguments: &[String]) -> Result<LabelChange, Failure> {
    let LabelEdits { set, remove } = cli_base::labels::parse_label_edits(arguments)?;
    Ok(LabelChange { set, remove, ..LabelChange::default() })
}

fn describe_change(change: &LabelChange) -> String {
    let set = (!change.set.is_empty()).then(|| format!("set {}", labels_text(&change.set)));
    let remove = change.remove.iter().map(|key| sanitize(key)).collect::<Vec<_>>().join(", ");
    let remove = (!remove.is_empty()).then(|| format!("remove {remove}"));
    set.into_iter().chain(remove).collect::<Vec<_>>().join(" and ")
}

async fn apply(args: LabelsApply, global: &Global) -> Result<(), Failure> {
    let selector = selection::selector(&args.selector_args)?;
    let client = client(&args.connection, global)?;
    let change = LabelChange { selector: Some(selector.clone()), ..parse_change(&args.labels)? };
    let query = AgentQuery {
        selector: Some(selector.clone()),
        replaced: Some(true),
        limit: Some(1),
        ..Default::default()
    };
    let total = client.agents(&query).await?.total;
    if total == 0 {
        let text = format!("no agent matches {}: nothing was changed", selector_text(&selector));
        return Err(
            Failure::new(Kind::NotFound, text).hint("Test the selector with muster agents list -l SELECTOR.")
        );
    }
    let heading = format!("On {total} agents ({}): {}.", selector_text(&selector), describe_change(&change));
    let preview = client.preview_labels(&change).await?;
    let plan = impact::plan(&preview, args.confirmation, &heading);
    if !confirm_changes_as(
        args.confirmation,
        args.output.format,
        &serde_json::json!({ "matched": total, "impact": preview }),
        &plan,
    )? {
        return Ok(());
    }
    let outcome = client.change_labels(&change).await?;
    let table = || format!("labels updated on {} of {} agents", outcome.changed, outcome.matched);
    output::value(args.output.format, &outcome, table, Vec::new)?;
    match outcome.full {
        0 => Ok(()),
        full => {
            Err(Failure::new(Kind::Partial, format!("{full} agents would exceed the limit of 64 labels")))
        }
    }
}

/// `muster agents label`.
pub(super) async fn label(args: AgentsLabel, global: &Global) -> Result<(), Failure> {
    let client = client(&args.connection, global)?;
    let uid = resolve_uid(&client, &args.instance_uid).await?;
    let change = LabelChange { agents: Some(vec![uid.clone()]), ..parse_change(&args.labels)? };
    let before = client.agent(&uid).await?.summary.labels;
    let current = if before.is_empty() { "no labels".to_owned() } else { labels_text(&before) };
    let heading = format!("On agent {uid} ({current}): {}.", describe_change(&change));
    let preview = client.preview_labels(&change).await?;
    let confirmation = cli_base::confirmation::unless_harmless(args.confirmation, preview.is_harmless());
    if !confirm_changes(confirmation, &impact::plan(&preview, confirmation, &heading))? {
        return Ok(());
    }
    let outcome = client.change_labels(&change).await?;
    if outcome.full > 0 {
        return Err(Failure::new(Kind::Conflict, "an agent can have at most 64 labels: nothing was changed"));
    }
    let status = if outcome.changed > 0 { "labelled" } else { "unchanged" };
    output::line(&format!("agent/{uid} {status}"))
}

/// `muster agents override`.
pub(super) async fn pin(args: AgentsOverride, global: &Global) -> Result<(), Failure> {
    let client = client(&args.connection, global)?;
    let uid = resolve_uid(&client, &args.instance_uid).await?;
    let revision = match args.revision {
        Some(revision) => revision,
        None => client.config(&args.config).await?.value.summary.revision,
    };
    let agent = client.agent(&uid).await?.summary;
    let warning = delivery_warning(&agent);
    if let Some(text) = warning {
        output::warning(text);
    }
    let plan = format!(
        "Pin agent {uid} to {} revision {revision}; it currently has {}.",
        sanitize(&args.config),
        describe_config(&agent.config)
    );
    let new_override = NewOverride { config: args.config, revision: Some(revision) };
    let plan = impact::plan(&client.preview_pin(&uid, &new_override).await?, args.confirmation, &plan);
    if !confirm_changes(args.confirmation, &plan)? {
        return Ok(());
    }
    let pinned = client.pin_agent(&uid, &new_override).await?;
    output::line(&format!(
        "agent/{uid} is pinned to {} revision {}",
        sanitize(&pinned.config),
        pinned.revision
    ))
}

/// `muster agents unset`.
pub(super) async fn unpin(args: AgentsUnset, global: &Global) -> Result<(), Failure> {
    let client = client(&args.connection, global)?;
    let uid = resolve_uid(&client, &args.instance_uid).await?;
    let agent = client.agent(&uid).await?.summary;
    if !agent.config.pinned {
        return Err(Failure::new(Kind::NotFound, format!("agent {uid} is not pinned")));
    }
    let heading = format!("Unpin agent {uid}; it currently has {}.", describe_config(&agent.config));
    let plan = impact::plan(&client.preview_unpin(&uid).await?, args.confirmation, &heading);
    if !confirm_changes(args.confirmation, &plan)? {
        return Ok(());
    }
    client.unpin_agent(&uid).await?;
    output::line(&format!("agent/{uid} follows its rollouts"))
}

/// Describes an agent's assigned configuration.
fn describe_config(config: &AgentConfig) -> String {
    match (&config.config, config.revision) {
        (Some(name), Some(revision)) => format!("{} revision {revision} ({})", sanitize(name), config.state),
        _ => "no configuration from this server".to_owned(),
    }
}

/// Returns a warning if a revision cannot currently reach the agent.
fn delivery_warning(agent: &AgentSummary) -> Option<&'static str> {
    if !agent.capabilities.iter().any(|name| name == "AcceptsRemoteConfig") {
        return Some("this agent does not accept remote configuration and will not receive it");
    }
    (agent.state == "disconnected")
        .then_some("this agent is not connected; it gets the revision on reconnect")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn labels_use_kubectl_syntax() {
        let arguments = ["team=a=b", "ring-", "empty="].map(str::to_owned);
        let read = parse_change(&arguments).unwrap();
        assert_eq!(describe_change(&read), "set empty=,team=a=b and remove ring");
        assert!(parse_change(&["team".to_owned()]).is_err());
    }
}
