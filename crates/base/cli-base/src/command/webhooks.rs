//! `muster webhooks`.

use api_base::status::Condition;
use api_base::webhooks::{NewWebhook, Webhook, WebhookDelivery};

use crate::args::Global;
use crate::args::webhooks::{NamedWebhook, WebhooksArgs, WebhooksVerb};
use crate::conditions;
use crate::confirmation::confirm;
use crate::context::client;
use crate::failure::{Failure, Kind};
use crate::output::{self, sanitize};
use crate::runtime::runtime;

/// Lists, creates, tests and removes webhooks.
pub fn webhooks(args: WebhooksArgs, global: &Global) -> Result<(), Failure> {
    runtime()?.block_on(run(args.verb, global))
}

async fn run(verb: WebhooksVerb, global: &Global) -> Result<(), Failure> {
    match verb {
        WebhooksVerb::List { output, connection } => {
            let list = client(&connection, global)?.webhooks().await?;
            let header = ["name", "origin", "events", "health", "last delivery"];
            let problems = list.items.iter().map(|it| &it.conditions[..]);
            let table = || with_problems(output::table(&header, list.items.iter().map(row)), problems);
            output::value(output.format, &list, table, || {
                list.items.iter().map(|it| it.name.clone()).collect()
            })
        }
        WebhooksVerb::Create { name, target, events, output, connection } => {
            let url = match target.as_str() {
                "-" => crate::input::text(std::io::stdin(), "the URL")?,
                _ => target,
            };
            let new = NewWebhook { name, url: url.trim().to_owned(), events };
            let created = client(&connection, global)?.create_webhook(&new).await?;
            let table = || {
                let (secret, name) = (sanitize(&created.secret), &new.name);
                format!(
                    "{secret}\nThis signing secret is shown once. Send a test with: muster webhooks test {name}"
                )
            };
            output::value(output.format, &created, table, || vec![created.secret.clone()])
        }
        WebhooksVerb::Test(NamedWebhook { name, output, connection }) => {
            let delivery = client(&connection, global)?.test_webhook(&name).await?;
            let line = || format!("Test event {}: {}", sanitize(&delivery.id), sanitize(&delivery.state));
            output::value(output.format, &delivery, line, || vec![delivery.id.clone()])?;
            delivery.error.map_or(Ok(()), |error| Err(Failure::new(Kind::Failed, sanitize(&error))))
        }
        WebhooksVerb::Deliveries(NamedWebhook { name, output, connection }) => {
            let list = client(&connection, global)?.webhook_deliveries(&name).await?;
            let header = ["time", "event", "state", "attempts", "next attempt", "text"];
            let table = || output::table(&header, list.items.iter().map(delivery_row));
            output::value(output.format, &list, table, || list.items.iter().map(|it| it.id.clone()).collect())
        }
        WebhooksVerb::Rm { name, yes, connection } => {
            let client = client(&connection, global)?;
            if !yes {
                confirm(&format!("Remove webhook {} and its pending deliveries.", sanitize(&name)))?;
            }
            client.delete_webhook(&name).await?;
            output::line(&format!("Webhook {} removed.", sanitize(&name)))
        }
    }
}

fn row(webhook: &Webhook) -> Vec<String> {
    let events = if webhook.events.is_empty() { "all".to_owned() } else { webhook.events.join(",") };
    let last = webhook.last_delivery.as_ref().map_or_else(|| "none".to_owned(), delivery_state);
    vec![
        sanitize(&webhook.name),
        sanitize(&webhook.origin),
        sanitize(&events),
        conditions::cell(&webhook.conditions),
        last,
    ]
}

/// Appends the conditions that are not true, because channels have no `show` command.
pub(super) fn with_problems<'a>(table: String, channels: impl Iterator<Item = &'a [Condition]>) -> String {
    let lines: Vec<_> = channels.flat_map(conditions::lines).collect();
    if lines.is_empty() { table } else { format!("{table}\n\n{}", lines.join("\n")) }
}

fn delivery_row(delivery: &WebhookDelivery) -> Vec<String> {
    let next = delivery.next_attempt_at.clone().unwrap_or_default();
    vec![
        delivery.created_at.clone(),
        sanitize(&delivery.event),
        delivery_state(delivery),
        delivery.attempts.to_string(),
        next,
        sanitize(&delivery.text),
    ]
}

pub(super) fn delivery_state(delivery: &WebhookDelivery) -> String {
    sanitize(
        &delivery
            .error
            .as_ref()
            .map_or_else(|| delivery.state.clone(), |error| format!("{} ({error})", delivery.state)),
    )
}
