//! Signed webhooks and alert channels. Features queue events and messages in the store's outbox; the task here delivers
//! them at least once.

pub(crate) mod endpoint;
mod mail;
mod payloads;
pub(crate) mod routes;
mod send;

use std::collections::HashMap;
use std::time::Duration;

use store::webhooks::Delivery;
use tokio::task::JoinSet;

use crate::http::context::Context;
use crate::{clock, error_chain, random};

/// Polling interval for the outbox.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Seconds to wait after each failed attempt: about a day in all.
const BACKOFF: [u64; 8] = [2, 10, 60, 300, 1_800, 7_200, 21_600, 57_600];
/// Alerts are retried indefinitely, with the delay capped at this step of `BACKOFF`.
const ALERT_BACKOFF_STEPS: u32 = 4;

/// Sends due deliveries, one request at a time per webhook, so that a slow receiver delays only itself.
pub(crate) async fn run(context: Context) {
    let (mut requests, mut in_flight) = (JoinSet::new(), HashMap::new());
    loop {
        match context.store.due_deliveries(clock::now()).await {
            Ok(due) => {
                for delivery in due {
                    if !in_flight.values().any(|it| *it == delivery.webhook) {
                        let name = delivery.webhook.clone();
                        in_flight.insert(requests.spawn(deliver(context.clone(), delivery)).id(), name);
                    }
                }
            }
            Err(error) => tracing::error!(error = %error_chain(&error), "cannot read the webhook outbox"),
        }
        tokio::select! {
            Some(ended) = requests.join_next_with_id() => {
                in_flight.remove(&ended.map_or_else(|error| error.id(), |(id, ())| id));
            }
            () = tokio::time::sleep(POLL_INTERVAL) => {}
        }
    }
}

async fn deliver(context: Context, delivery: Delivery) {
    let mut delivery = send::attempt(&context, delivery).await;
    if let Some(error) = &delivery.error {
        delivery.due_at = next_attempt(&delivery, random::number(100)).map(|it| clock::now().after(it));
        let next = if delivery.due_at.is_some() { "will retry" } else { "giving up" };
        tracing::warn!(webhook = delivery.webhook, "cannot deliver {}: {error}; {next}", delivery.event);
    }
    let is_alert = delivery.is_alert();
    if let Err(error) = context.store.record_attempt(delivery).await {
        tracing::error!(error = %error_chain(&error), "cannot record a webhook delivery");
        // The delivery is still due: do not flood the receiver.
        tokio::time::sleep(Duration::from_mins(1)).await;
    }
    if is_alert {
        context.hub.alerts_changed();
    }
}

/// Returns the delay before the next attempt, or `None` to give up. An alert is dropped only if the receiver keeps
/// rejecting its content, because it blocks the alerts queued behind it.
fn next_attempt(failed: &Delivery, jitter: u64) -> Option<Duration> {
    if !failed.is_alert() {
        return retry_delay(failed.attempts, jitter);
    }
    let is_rejected = matches!(failed.status, Some(400 | 413 | 422)) && failed.attempts > ALERT_BACKOFF_STEPS;
    retry_delay(failed.attempts.min(ALERT_BACKOFF_STEPS), jitter).filter(|_| !is_rejected)
}

/// The delay after this many failed attempts, plus `jitter` thousandths; `None` after the last.
fn retry_delay(attempts: u32, jitter: u64) -> Option<Duration> {
    let seconds = BACKOFF.get(attempts.saturating_sub(1) as usize)?;
    Some(Duration::from_millis(seconds * (1000 + jitter)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retries_slow_down_and_end_after_about_a_day() {
        let delays: Vec<_> = (1..20).map_while(|attempts| retry_delay(attempts, 0)).collect();
        assert!(delays.is_sorted() && delays.len() == 8, "{delays:?}");
        assert_eq!(delays.iter().sum::<Duration>().as_secs() / 3600, 24);
        assert_eq!(retry_delay(2, 99), Some(Duration::from_millis(10_990)));
    }

    #[test]
    fn an_alert_is_retried_until_its_content_is_rejected() {
        let next = |event: &str, status| {
            next_attempt(
                &Delivery { event: event.to_owned(), attempts: 1_000, status, ..Delivery::default() },
                0,
            )
        };
        for status in [None, Some(401), Some(429), Some(503)] {
            assert_eq!(next("alert.firing", status), Some(Duration::from_mins(5)));
        }
        assert_eq!((next("alert.firing", Some(400)), next("host.offline", None)), (None, None));
    }
}
