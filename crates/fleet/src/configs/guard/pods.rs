//! What the guard knows about the pods behind an OpAMP Bridge. The Bridge reports APPLIED when Kubernetes has accepted a
//! change, and the pods are replaced after that, so a rollout waits for them instead of failing on the lost health.

use std::collections::BTreeSet;
use std::sync::Arc;

use agent_config::bridge::{Files, standalone};
use opamp_proto::Part;
use opamp_proto::server::ConfigOffer;
use opamp_proto::wire::{self, Message as _};
use opamp_server::StatusReport;

use super::super::placed::fit_for_people;
use super::{AWAITING_REPORT, Verdict, Withheld};
use crate::opamp::LiveAgent;

const KEEPS: &str = "a standalone Bridge cannot empty a ConfigMap, so the workload keeps its configuration";

/// Kept with a live Bridge in either mode.
#[derive(Debug, Default)]
pub(in crate::configs) struct Pods {
    /// The resources whose pods are not all ready.
    unready: BTreeSet<String>,
    /// The same before its current offer was sent, or else in its first report.
    before: Option<BTreeSet<String>>,
    /// A standalone workload's files. The Bridge reports every change to them.
    files: Option<Files>,
    asked: bool,
}

impl Pods {
    /// Takes in a report. `is_sent`: the Bridge holds the offer that it is to run, or was sent it.
    pub(super) fn observe(&mut self, report: Option<&StatusReport<'_>>, is_sent: bool) {
        if let Some(health) = report.and_then(|report| report.part::<wire::ComponentHealth>(Part::Health)) {
            let unready = health.component_health_map.into_iter().filter(|(_, one)| !one.healthy);
            let own = (!health.healthy).then(|| "the workload".to_owned());
            self.unready = unready.map(|(name, _)| name).chain(own).collect();
            self.before.get_or_insert_with(|| self.unready.clone());
        }
        if let Some(before) = self.before.as_mut().filter(|_| !is_sent) {
            before.clone_from(&self.unready);
        }
    }

    /// Says so if pods that were ready before the offer are not ready now.
    pub(in crate::configs) fn waiting(&self) -> Option<String> {
        let name = self.unready.difference(self.before.as_ref()?).next()?;
        Some(fit_for_people(&format!("not all pods of {name} are ready")))
    }

    /// The offer for a standalone workload: `wanted` under the names of its files.
    pub(super) fn fit(
        &mut self,
        agent: &LiveAgent,
        wanted: Option<Arc<ConfigOffer>>,
        report: Option<&StatusReport<'_>>,
    ) -> Verdict {
        let effective = report.and_then(|report| report.part::<wire::EffectiveConfig>(Part::EffectiveConfig));
        let is_news = effective.is_some();
        if let Some(effective) = effective {
            self.files = Some(effective.config_map.unwrap_or_default().config_map);
        }
        let Some(wanted) = wanted else { return Ok(None) };
        let (is_held, reports, told) = agent.read(|session| {
            let told =
                session.offered().map(|(told, _)| told.clone()).filter(|told| told.hash() == wanted.hash());
            let reports = session.capabilities().has(wire::AgentCapabilities::ReportsEffectiveConfig);
            (session.config_hash() == Some(&wanted.hash()[..]), reports, told)
        });
        if is_held || !reports || (told.is_some() && !is_news) {
            return Ok(told.or(Some(wanted)));
        }
        let Some(files) = &self.files else {
            if !std::mem::replace(&mut self.asked, true) {
                agent.request_effective_config();
            }
            return Err(Withheld::Pending(AWAITING_REPORT.to_owned()));
        };
        let offer = wire::AgentRemoteConfig::decode(wanted.encode()).unwrap_or_default();
        let fitted = standalone::offer(offer.config.unwrap_or_default().config_map, files);
        let config_map = fitted
            .and_then(|files| files.ok_or_else(|| KEEPS.to_owned()))
            .map_err(|why| Withheld::Unsuitable(fit_for_people(&why)))?;
        Ok(Some(ConfigOffer::with_hash(wire::AgentConfigMap { config_map }, wanted.hash().clone())))
    }
}
