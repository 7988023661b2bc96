//! Tracks the pods behind an OpAMP Bridge. The Bridge reports APPLIED once Kubernetes accepts a change, and pods are
//! replaced afterwards, so a rollout waits for them instead of failing on the temporary loss of health.

use std::collections::BTreeSet;
use std::sync::Arc;

use agent_config::bridge::{Files, standalone};
use opamp_proto::Part;
use opamp_proto::server::ConfigOffer;
use opamp_proto::wire::{self, Message as _};
use opamp_server::StatusReport;

use super::{GuardResult, Pending, Unsuitable, Withheld};
use crate::configs::config_tracker::sanitize_text;
use crate::opamp::LiveAgent;

/// Pod state for a connected Bridge in either mode.
#[derive(Debug, Default)]
pub(crate) struct Pods {
    /// The resources whose pods are not all ready.
    unready: BTreeSet<String>,
    /// The value of `unready` before the current offer was sent, or else in the first report.
    before: Option<BTreeSet<String>>,
    /// A standalone workload's files. The Bridge reports every change to them.
    files: Option<Files>,
    is_config_requested: bool,
}

impl Pods {
    /// Processes a report. `is_sent` means that the Bridge has the desired offer or was sent it.
    pub(super) fn observe(&mut self, report: Option<&StatusReport<'_>>, is_sent: bool) {
        if let Some(health) = report.and_then(|report| report.part::<wire::ComponentHealth>(Part::Health)) {
            let unready = health.component_health_map.into_iter().filter(|(_, component)| !component.healthy);
            let own = (!health.healthy).then(|| "the workload".to_owned());
            self.unready = unready.map(|(name, _)| name).chain(own).collect();
            self.before.get_or_insert_with(|| self.unready.clone());
        }
        if !is_sent && let Some(before) = &mut self.before {
            before.clone_from(&self.unready);
        }
    }

    /// Returns a reason to wait if pods that were ready before the offer are not ready now.
    pub(in crate::configs) fn waiting(&self) -> Option<String> {
        let name = self.unready.difference(self.before.as_ref()?).next()?;
        Some(sanitize_text(&format!("not all pods of {name} are ready")))
    }

    /// Returns the offer for a standalone workload: `desired`, mapped onto the workload's file names.
    pub(super) fn adapt_offer(
        &mut self,
        agent: &LiveAgent,
        desired: Option<Arc<ConfigOffer>>,
        report: Option<&StatusReport<'_>>,
    ) -> GuardResult {
        let effective = report.and_then(|report| report.part::<wire::EffectiveConfig>(Part::EffectiveConfig));
        let has_new_files = effective.is_some();
        if let Some(effective) = effective {
            self.files = Some(effective.config_map.unwrap_or_default().config_map);
        }
        let Some(desired) = desired else { return Ok(None) };
        let (is_applied, reports, offered) = agent.read(|session| {
            let offered = session
                .offered()
                .map(|(offered, _)| offered.clone())
                .filter(|offered| offered.hash() == desired.hash());
            let reports = session.capabilities().has(wire::AgentCapabilities::ReportsEffectiveConfig);
            (session.config_hash() == Some(&desired.hash()[..]), reports, offered)
        });
        if is_applied || !reports || (offered.is_some() && !has_new_files) {
            return Ok(offered.or(Some(desired)));
        }
        let Some(files) = &self.files else {
            if !self.is_config_requested {
                self.is_config_requested = true;
                agent.request_effective_config();
            }
            return Err(Withheld::Pending(Pending::AwaitingReport));
        };
        let offer = wire::AgentRemoteConfig::decode(desired.encode()).unwrap_or_default();
        let fitted = standalone::offer(offer.config.unwrap_or_default().config_map, files);
        let config_map = match fitted {
            Ok(Some(files)) => files,
            Ok(None) => return Err(Withheld::Unsuitable(Unsuitable::CannotClear)),
            Err(reason) => return Err(Withheld::Unsuitable(Unsuitable::Contents(sanitize_text(&reason)))),
        };
        Ok(Some(ConfigOffer::with_hash(wire::AgentConfigMap { config_map }, desired.hash().clone())))
    }
}
