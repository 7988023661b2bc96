//! The usage reports that this server's agents have sent, until the leader takes them. One that is dropped here is
//! never acknowledged, so its supervisor repeats it.

use std::collections::BTreeMap;
use std::sync::Mutex;

use agent_config::notes;
use fleet_model::Slot;
use fleet_model::usage::Sender;
use fleet_model::usage::catalog::Tags;
use fleet_model::usage::report::{MAX_NAME_CHARS, REPORT_TYPE, Report};
use model::WallTime;
use opamp_proto::{InstanceUid, wire};
use serde::{Deserialize, Serialize};
use server_base::{clock, lock};

use super::Configs;
use super::config_tracker::sanitize_text;
use super::offers::attributes;
use crate::opamp::LiveAgent;

const MAX_REPORT_BYTES: usize = 1 << 20;
/// Bounds the memory while no leader takes reports. Each report counts as one more.
const MAX_COUNTS: usize = 1_000_000;
/// A Collector may export its own metrics every second.
const MAX_PER_AGENT: usize = 16;

/// One agent's reports, oldest first, each with the time of its arrival.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Delivery {
    pub(crate) sender: Sender,
    pub(crate) reports: Vec<(Report, WallTime)>,
}

#[derive(Debug, Default)]
pub(crate) struct Inbox {
    /// With the number of counts in them.
    deliveries: Mutex<(BTreeMap<InstanceUid, Delivery>, usize)>,
}

impl Inbox {
    pub(crate) fn take(&self) -> Vec<Delivery> {
        std::mem::take(&mut *lock(&self.deliveries)).0.into_values().collect()
    }
}

impl Configs {
    /// Takes a supervisor's report. A malformed one is dropped, and the session goes on.
    pub(crate) fn reported_usage(&self, agent: &LiveAgent, message: &wire::CustomMessage) {
        if message.r#type != REPORT_TYPE {
            return;
        }
        let body = Some(&message.data).filter(|body| body.len() <= MAX_REPORT_BYTES);
        match body.and_then(|body| notes::decode_json(body)) {
            Some(report) => self.add_usage(agent, report),
            None => tracing::debug!(agent = %agent.instance_uid(), "refused a usage report: it is malformed"),
        }
    }

    pub(super) fn add_usage(&self, agent: &LiveAgent, report: Report) {
        let (uid, plan) = (agent.instance_uid(), self.plan());
        if !agent.data().is_approved() {
            return;
        }
        let clean = |text: &str| sanitize_text(&plan.secrets.scrubber.scrub_text(text));
        let report = match report.checked(clean) {
            Ok(report) => report,
            Err(reason) => return tracing::debug!(agent = %uid, "refused a usage report: {reason}"),
        };
        let attributes = attributes(agent);
        let host = attributes.text("host.name").map_or_else(|| uid.to_string(), |name| clean(&name));
        let mut tags = Tags::new(plan.labels(uid).cloned().unwrap_or_default(), &attributes);
        tags.attributes.retain(|key, value| {
            !redact::names::is_secret(key) && clean(key) == *key && clean(value) == *value
        });
        let packages = plan.offer_slots().iter().copied().filter(|slot| matches!(slot, Slot::Package(_)));
        let layers = plan.layers(uid, &attributes).into_iter().map(|(slot, _)| slot);
        let slots = [Slot::Config].into_iter().chain(packages).chain(layers);
        let assignments = slots.filter_map(|slot| plan.winner(slot, uid, &attributes)).collect();
        let sender = Sender {
            uid: *uid.as_bytes(),
            host: host.chars().take(MAX_NAME_CHARS).collect(),
            tags,
            assignments,
        };
        let (deliveries, counts) = &mut *lock(&self.usage.deliveries);
        if *counts < MAX_COUNTS {
            let delivery = deliveries.entry(uid).or_insert(Delivery { sender, reports: Vec::new() });
            if delivery.reports.len() < MAX_PER_AGENT {
                *counts += 1 + report.counts.len() + report.targets_down.len() + report.flows.streams.len();
                delivery.reports.push((report, clock::wall()));
            }
        }
    }
}
