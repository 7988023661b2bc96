//! Queues the messages that are due for each channel.

use std::time::Duration;

use model::alert::channel::Namespace;
use model::alert::notify::{self, AlertSnapshot, Receiver};
use store::{Store, StoreError};

use crate::tasks::{Writes, tick};
use crate::{clock, error_chain};

const POLL_INTERVAL: Duration = Duration::from_secs(1);

pub(crate) async fn run(store: Store) {
    let mut writes = Writes::of(&store);
    loop {
        match queue_due(&store).await {
            Ok(true) => {}
            Ok(false) => writes.next().await,
            Err(error) => {
                tracing::error!(error = %error_chain(&error), "cannot queue alert notifications; retrying")
            }
        }
        tick(POLL_INTERVAL).await;
    }
}

/// Returns whether time alone can make another message due.
async fn queue_due(store: &Store) -> Result<bool, StoreError> {
    let mut channels = store.channels().await?;
    channels.retain(|channel| channel.namespace == Namespace::Channel);
    let alerts = if channels.is_empty() { Vec::new() } else { store.current_alerts().await? };
    if alerts.is_empty() {
        return Ok(false);
    }
    let now = clock::now();
    let (silences, rules) = (store.silences(now).await?, store.alert_rules().await?);
    let snapshot = AlertSnapshot { alerts: &alerts, silences: &silences, rules: &rules, now };
    for channel in &channels {
        let (subject, sent) = (channel.subject_name(), store.sent_alerts(channel.key()).await?);
        let receiver = Receiver {
            subject: &subject,
            route: &channel.settings.route,
            sent: &sent,
            tracks_incidents: channel.settings.kind.tracks_incidents(),
        };
        for message in notify::due_messages(snapshot, receiver) {
            if !store.queue_message(channel.key(), message, now).await? {
                break;
            }
        }
    }
    Ok(true)
}
