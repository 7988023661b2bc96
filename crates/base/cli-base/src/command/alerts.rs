//! `muster alerts`.

use api_base::alerts::{
    Alert, AlertChannel, AlertChannelChange, AlertList, AlertRoute, AlertRule, AlertRuleChange,
    ChannelDestination, NewAlertChannel, NewSilence, SavedAlertChannel, Silence,
};
use api_base::scopes::Scope;

use crate::args::Global;
use crate::args::alerts::{
    AlertsArgs, AlertsVerb, ChannelsVerb, Common, Destination, Route, RuleArgs, SilenceArgs,
};
use crate::consent::confirm;
use crate::context::client;
use crate::failure::{Failure, Kind};
use crate::output::{self, sanitize};
use crate::runtime::runtime;

const RULE_HEAD: [&str; 6] = ["rule", "severity", "state", "delay", "resolve after", "description"];

/// Lists and silences alerts, and manages their rules and channels.
pub fn alerts(args: AlertsArgs, global: &Global) -> Result<(), Failure> {
    runtime()?.block_on(run(args.verb.unwrap_or(AlertsVerb::List(args.common)), global))
}

async fn run(verb: AlertsVerb, global: &Global) -> Result<(), Failure> {
    match verb {
        AlertsVerb::List(common) => show(&common, &client(&common.connection, global)?.alerts().await?),
        AlertsVerb::History { limit, common } => {
            show(&common, &client(&common.connection, global)?.alert_history(limit).await?)
        }
        AlertsVerb::Silence(SilenceArgs { subject, rule, project, all, seconds, comment, common }) => {
            let mut new = NewSilence::default();
            if !all {
                new.subject = subject;
                new.rule = rule;
                new.project = project;
            }
            new.duration_seconds = seconds;
            new.comment = comment.unwrap_or_default();
            let it = client(&common.connection, global)?.create_silence(&new).await?;
            let line = || format!("Silence {} lasts until {}.", it.id, sanitize(&it.until));
            output::value(common.output.format, &it, line, || vec![it.id.to_string()])
        }
        AlertsVerb::Silences(Common { output, connection }) => {
            let list = client(&connection, global)?.silences().await?;
            let table = || {
                output::table(
                    &["id", "matches", "until", "by", "comment"],
                    list.items.iter().map(silence_row),
                )
            };
            output::value(output.format, &list, table, || {
                list.items.iter().map(|it| it.id.to_string()).collect()
            })
        }
        AlertsVerb::Unsilence { id, connection } => {
            client(&connection, global)?.delete_silence(id).await?;
            output::line(&format!("Silence {id} ended."))
        }
        AlertsVerb::Rules(Common { output, connection }) => {
            let list = client(&connection, global)?.alert_rules().await?;
            let table = || output::table(&RULE_HEAD, list.items.iter().map(rule_row));
            output::value(output.format, &list, table, || {
                list.items.iter().map(|it| it.name.clone()).collect()
            })
        }
        AlertsVerb::SetRule(RuleArgs { name, enable, disable, delay, resolve_after, common }) => {
            let change = AlertRuleChange {
                enabled: (enable || disable).then_some(enable),
                delay_seconds: delay,
                resolve_after_seconds: resolve_after,
            };
            let rule = client(&common.connection, global)?.change_alert_rule(&name, &change).await?;
            output::value(
                common.output.format,
                &rule,
                || output::table(&RULE_HEAD, [rule_row(&rule)]),
                || vec![name],
            )
        }
        AlertsVerb::Channels(verb) => channels(verb, global).await,
    }
}

async fn channels(verb: ChannelsVerb, global: &Global) -> Result<(), Failure> {
    let mut change = AlertChannelChange::default();
    match verb {
        ChannelsVerb::List(Common { output, connection }) => {
            let list = client(&connection, global)?.alert_channels().await?;
            let head = ["name", "kind", "destination", "severity", "scope", "waiting", "last delivery"];
            let table = || output::table(&head, list.items.iter().map(channel_row));
            output::value(output.format, &list, table, || {
                list.items.iter().map(|it| it.name.clone()).collect()
            })
        }
        ChannelsVerb::Create { name, kind, destination, route, common } => {
            let new = NewAlertChannel {
                name,
                kind,
                destination: read_destination(destination)?,
                route: alert_route(route),
            };

            print_saved_channel(
                &common,
                &client(&common.connection, global)?.create_alert_channel(&new).await?,
            )
        }
        ChannelsVerb::SetDestination { name, destination, common } => {
            change.destination = Some(read_destination(destination)?);
            print_saved_channel(
                &common,
                &client(&common.connection, global)?.change_alert_channel(&name, &change).await?,
            )
        }
        ChannelsVerb::SetRoute { name, route, common } => {
            change.route = Some(alert_route(route));
            print_saved_channel(
                &common,
                &client(&common.connection, global)?.change_alert_channel(&name, &change).await?,
            )
        }
        ChannelsVerb::Test { name, common } => {
            let sent = client(&common.connection, global)?.test_alert_channel(&name).await?;
            let line = || format!("Test message {}: {}", sanitize(&sent.id), sanitize(&sent.state));
            output::value(common.output.format, &sent, line, || vec![sent.id.clone()])?;
            sent.error.map_or(Ok(()), |error| Err(Failure::new(Kind::Failed, sanitize(&error))))
        }
        ChannelsVerb::Rm { name, yes, connection } => {
            let client = client(&connection, global)?;
            if !yes {
                confirm(&format!("Remove channel {} and its waiting messages.", sanitize(&name)))?;
            }
            client.delete_alert_channel(&name).await?;
            output::line(&format!("Channel {} removed.", sanitize(&name)))
        }
    }
}

fn read_destination(
    Destination { target, from, to, username, secret_stdin, smtp_ca_file }: Destination,
) -> Result<ChannelDestination, Failure> {
    let input = |description| {
        crate::input::secret_text(std::io::stdin(), description)
            .map(|it| it.trim_end_matches(['\r', '\n']).to_owned())
    };
    let mut it = ChannelDestination {
        url: match target.as_deref() {
            Some("-") if secret_stdin => {
                return Err(Failure::usage("standard input can hold the URL or the secret, not both"));
            }
            Some("-") => input("the URL")?,
            _ => target.unwrap_or_default(),
        },
        secret: secret_stdin.then(|| input("the secret")).transpose()?,
        ..ChannelDestination::default()
    };
    if let Some(path) = smtp_ca_file {
        let pem = std::fs::read_to_string(&path);
        it.ca_pem = Some(pem.map_err(|error| crate::input::unreadable(&path.display().to_string(), &error))?);
    }
    it.from = from;
    it.to = to;
    it.username = username;
    Ok(it)
}

fn alert_route(Route { min_severity, projects, hosts, agents }: Route) -> AlertRoute {
    let (mut route, mut scope) = (AlertRoute::default(), Scope::default());
    scope.projects = projects;
    scope.hosts = hosts;
    scope.agents = agents;
    route.min_severity = Some(min_severity);
    route.scope = Some(scope).filter(|it| *it != Scope::default());

    route
}

fn print_saved_channel(common: &Common, it: &SavedAlertChannel) -> Result<(), Failure> {
    let name = sanitize(&it.item.name);
    let secret =
        it.secret.as_ref().map(|it| format!("{}\nThis signing secret is shown once. ", sanitize(it)));
    let text = || {
        format!(
            "{}Channel {name} saved. Send a test with: muster alerts channels test {name}",
            secret.unwrap_or_default()
        )
    };
    output::value(common.output.format, it, text, || vec![it.secret.clone().unwrap_or_else(|| name.clone())])
}

fn show(common: &Common, list: &AlertList) -> Result<(), Failure> {
    let table = || match list.items.is_empty() {
        true => "No alerts.".to_owned(),
        false => output::table(
            &["state", "severity", "rule", "subject", "since", "summary"],
            list.items.iter().map(row),
        ),
    };
    output::value(common.output.format, list, table, || {
        list.items.iter().map(|it| it.id.to_string()).collect()
    })
}

fn row(it: &Alert) -> Vec<String> {
    let state = match &it.resolved_at {
        Some(at) => format!("resolved {at}"),
        None if it.silenced_until.is_some() => format!("{} (silenced)", it.state),
        None if it.inhibited_by.is_some() => format!("{} (by its host)", it.state),
        None if it.clear_since.is_some() => format!("{} (recovering)", it.state),
        None => it.state.clone(),
    };
    [&state, &it.severity, &it.rule, &it.subject, &it.started_at, &it.summary].map(|it| sanitize(it)).to_vec()
}

fn silence_row(it: &Silence) -> Vec<String> {
    let scope = it.scope.as_ref().map(Scope::to_string);
    let filters = [("rule", &it.rule), ("project", &it.project), ("subject", &it.subject), ("in", &scope)];
    let filters: Vec<_> =
        filters.iter().filter_map(|(key, value)| Some(format!("{key} {}", value.as_ref()?))).collect();
    let matches = if filters.is_empty() { "all".to_owned() } else { filters.join(", ") };
    [&it.id.to_string(), &matches, &it.until, &it.created_by, &it.comment].map(|it| sanitize(it)).to_vec()
}

fn rule_row(it: &AlertRule) -> Vec<String> {
    let time = |seconds: u64| {
        if seconds.is_multiple_of(60) { format!("{}m", seconds / 60) } else { format!("{seconds}s") }
    };
    let state = if it.enabled { "enabled" } else { "disabled" }.to_owned();
    let (delay, resolve_after) = (time(it.delay_seconds), time(it.resolve_after_seconds));
    [&it.name, &it.severity, &state, &delay, &resolve_after, &it.description].map(|it| sanitize(it)).to_vec()
}

fn channel_row(it: &AlertChannel) -> Vec<String> {
    let scope = it.scope.as_ref().map_or_else(|| "all".to_owned(), Scope::to_string);
    let last = it.last_delivery.as_ref().map_or_else(|| "none".to_owned(), super::webhooks::state);
    [&it.name, &it.kind, &it.destination, &it.min_severity, &scope, &it.pending.to_string(), &last]
        .map(|it| sanitize(it))
        .to_vec()
}
