//! `muster alerts`.

use api_base::alerts::{
    Alert, AlertChannel, AlertChannelChange, AlertList, AlertRoute, AlertRule, AlertRuleChange,
    ChannelDestination, NewAlertChannel, NewSilence, SavedAlertChannel, Silence,
};
use api_base::scopes::Scope;

use crate::args::Global;
use crate::args::alerts::{
    AlertsArgs, AlertsVerb, ChannelsVerb, CommonFlags, Destination, Route, RuleArgs, SilenceArgs,
};
use crate::conditions;
use crate::confirmation::confirm;
use crate::context::client;
use crate::failure::{Failure, Kind};
use crate::output::{self, sanitize};
use crate::runtime::runtime;

const RULE_HEADER: [&str; 6] = ["rule", "severity", "state", "delay", "resolve after", "description"];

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
            let silence = client(&common.connection, global)?.create_silence(&new).await?;
            let line = || format!("Silence {} lasts until {}.", silence.id, sanitize(&silence.until));
            output::value(common.output.format, &silence, line, || vec![silence.id.to_string()])
        }
        AlertsVerb::Silences(CommonFlags { output, connection }) => {
            let list = client(&connection, global)?.silences().await?;
            let table = || {
                output::table(
                    &["id", "matches", "until", "by", "comment"],
                    list.items.iter().map(silence_row),
                )
            };
            output::value(output.format, &list, table, || {
                list.items.iter().map(|silence| silence.id.to_string()).collect()
            })
        }
        AlertsVerb::Unsilence { id, connection } => {
            client(&connection, global)?.delete_silence(id).await?;
            output::line(&format!("Silence {id} ended."))
        }
        AlertsVerb::Rules(CommonFlags { output, connection }) => {
            let list = client(&connection, global)?.alert_rules().await?;
            let table = || output::table(&RULE_HEADER, list.items.iter().map(rule_row));
            output::value(output.format, &list, table, || {
                list.items.iter().map(|silence| silence.name.clone()).collect()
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
                || output::table(&RULE_HEADER, [rule_row(&rule)]),
                || vec![name],
            )
        }
        AlertsVerb::Channels(verb) => channels(*verb, global).await,
    }
}

async fn channels(verb: ChannelsVerb, global: &Global) -> Result<(), Failure> {
    let mut change = AlertChannelChange::default();
    match verb {
        ChannelsVerb::List(CommonFlags { output, connection }) => {
            let list = client(&connection, global)?.alert_channels().await?;
            let header = [
                "name",
                "kind",
                "destination",
                "severity",
                "scope",
                "events",
                "waiting",
                "health",
                "last delivery",
            ];
            let problems = list.items.iter().map(|it| &it.conditions[..]);
            let table = || {
                super::webhooks::with_problems(
                    output::table(&header, list.items.iter().map(channel_row)),
                    problems,
                )
            };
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
            let delivery = client(&common.connection, global)?.test_alert_channel(&name).await?;
            let line = || format!("Test message {}: {}", sanitize(&delivery.id), sanitize(&delivery.state));
            output::value(common.output.format, &delivery, line, || vec![delivery.id.clone()])?;
            delivery.error.map_or(Ok(()), |error| Err(Failure::new(Kind::Failed, sanitize(&error))))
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
        crate::input::text(std::io::stdin(), description)
            .map(|it| it.trim_end_matches(['\r', '\n']).to_owned())
    };
    let mut destination = ChannelDestination {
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
    destination.ca_pem = smtp_ca_file.as_deref().map(crate::input::pem_file).transpose()?;
    destination.from = from;
    destination.to = to;
    destination.username = username;
    Ok(destination)
}

fn alert_route(
    Route { min_severity, projects, hosts, agents, configs, events, no_events }: Route,
) -> AlertRoute {
    let scope = Scope { projects, hosts, agents, configs, ..Scope::default() };
    AlertRoute {
        min_severity: Some(min_severity),
        scope: Some(scope).filter(|it| *it != Scope::default()),
        events: (no_events || !events.is_empty()).then_some(events),
    }
}

fn print_saved_channel(common: &CommonFlags, saved: &SavedAlertChannel) -> Result<(), Failure> {
    let name = sanitize(&saved.item.name);
    let secret = saved
        .secret
        .as_ref()
        .map(|saved| format!("{}\nThis signing secret is shown once. ", sanitize(saved)));
    let text = || {
        format!(
            "{}Channel {name} saved. Send a test with: muster alerts channels test {name}",
            secret.unwrap_or_default()
        )
    };
    output::value(common.output.format, saved, text, || {
        vec![saved.secret.clone().unwrap_or_else(|| name.clone())]
    })
}

fn show(common: &CommonFlags, list: &AlertList) -> Result<(), Failure> {
    let table = || match list.items.is_empty() {
        true => "No alerts.".to_owned(),
        false => output::table(
            &["state", "severity", "rule", "subject", "since", "summary", "next step"],
            list.items.iter().map(row),
        ),
    };
    output::value(common.output.format, list, table, || {
        list.items.iter().map(|it| it.id.to_string()).collect()
    })
}

fn row(alert: &Alert) -> Vec<String> {
    let state = match &alert.resolved_at {
        Some(at) => format!("resolved {at}"),
        None if alert.silenced_until.is_some() => format!("{} (silenced)", alert.state),
        None if alert.inhibited_by.is_some() => format!("{} (inhibited)", alert.state),
        None if alert.clear_since.is_some() => format!("{} (recovering)", alert.state),
        None => alert.state.clone(),
    };
    let next_step = alert.next_step.clone().filter(|_| alert.resolved_at.is_none()).unwrap_or_default();
    [&state, &alert.severity, &alert.rule, &alert.subject, &alert.started_at, &alert.summary, &next_step]
        .map(|alert| sanitize(alert))
        .to_vec()
}

fn silence_row(silence: &Silence) -> Vec<String> {
    let scope = silence.scope.as_ref().map(Scope::to_string);
    let filters = [
        ("rule", &silence.rule),
        ("project", &silence.project),
        ("subject", &silence.subject),
        ("in", &scope),
    ];
    let filters: Vec<_> =
        filters.iter().filter_map(|(key, value)| Some(format!("{key} {}", value.as_ref()?))).collect();
    let matches = if filters.is_empty() { "all".to_owned() } else { filters.join(", ") };
    [&silence.id.to_string(), &matches, &silence.until, &silence.created_by, &silence.comment]
        .map(|silence| sanitize(silence))
        .to_vec()
}

fn rule_row(rule: &AlertRule) -> Vec<String> {
    let format_duration = |seconds| model::duration::to_text(std::time::Duration::from_secs(seconds));
    let state = if rule.enabled { "enabled" } else { "disabled" }.to_owned();
    let (delay, resolve_after) =
        (format_duration(rule.delay_seconds), format_duration(rule.resolve_after_seconds));
    [&rule.name, &rule.severity, &state, &delay, &resolve_after, &rule.description]
        .map(|rule| sanitize(rule))
        .to_vec()
}

fn channel_row(channel: &AlertChannel) -> Vec<String> {
    let scope = channel.scope.as_ref().map_or_else(|| "all".to_owned(), Scope::to_string);
    let events = match &channel.events[..] {
        [] => "none".to_owned(),
        _ if channel.has_default_events => "default".to_owned(),
        chosen => chosen.join(","),
    };
    let last =
        channel.last_delivery.as_ref().map_or_else(|| "none".to_owned(), super::webhooks::delivery_state);
    [
        &channel.name,
        &channel.kind,
        &channel.destination,
        &channel.min_severity,
        &scope,
        &events,
        &channel.pending.to_string(),
        &conditions::cell(&channel.conditions),
        &last,
    ]
    .map(|channel| sanitize(channel))
    .to_vec()
}
