//! Decides which packages and connection settings an agent keeps: it has not reported them yet, or they differ from a
//! database that lost changes.

use fleet_model::Slot;
use fleet_model::assignment::recovery::{Evidence, OfferVerdict};
use fleet_model::trust::Presented;
use opamp_proto::Part;

use super::{AssignedSlot, Offers, Outcome, outcome};
use crate::configs::recovery::mismatch;
use crate::configs::{Configs, Plan, late_statuses};
use crate::opamp::LiveAgent;

/// What must not be offered.
#[derive(Debug, Default)]
pub(super) struct Kept {
    /// The slots in which the agent keeps what it runs.
    pub(super) slots: Vec<Slot>,
    /// All connection settings, because they are one offer.
    pub(super) settings: bool,
    /// All packages, because the agent has not reported which it has.
    pub(super) packages: bool,
    /// A new credential in place of a shared one.
    pub(super) credential: bool,
}

impl Configs {
    pub(super) fn kept_offers(&self, agent: &LiveAgent, plan: &Plan, offers: &Offers) -> Kept {
        let (recovery, data) = (self.recovery(), agent.data());
        // An agent's own credential expires during a hold too, so its renewal cannot wait.
        let is_shared = matches!(agent.principal().presented, Presented::Shared(_));
        let credential =
            recovery.frozen_since.is_some() && is_shared && data.is_approved() && !data.was_enrolled();
        let mut kept = Kept { credential, ..Kept::default() };
        // It would delete the packages that an offer omits.
        let has_packages = offers.slots.iter().any(|assigned| matches!(assigned.slot, Slot::Package(_)));
        if has_packages && late_statuses::may_follow(agent, Part::PackageStatuses) {
            kept.packages = true;
            self.wait_for_state(agent);
        }
        if recovery.lost_at.is_none() {
            return kept;
        }
        let mut settings = Vec::new();
        for &AssignedSlot { slot, winner, .. } in &offers.slots {
            let is_package = matches!(slot, Slot::Package(_));
            let desired = plan.desired(slot, agent.instance_uid(), Some(winner));
            let evidence = match outcome(agent, plan, (&offers.settings, &offers.packages), slot, desired) {
                Outcome::Unsupported(_) | Outcome::Unreleased => continue,
                Outcome::Unreported => Evidence::Unreported,
                Outcome::Applying(_) | Outcome::Applied | Outcome::Failed(_) => Evidence::Same,
                Outcome::Offered if is_package => {
                    mismatch(agent, Part::PackageStatuses, offers.packages.has_offer)
                }
                Outcome::Offered => {
                    mismatch(agent, Part::ConnectionSettingsStatus, offers.settings.has_offer())
                }
            };
            if !is_package {
                settings.push((slot, winner, evidence));
                continue;
            }
            match self.compare(agent, plan, (slot, evidence), [winner].into_iter()) {
                OfferVerdict::Offer => {}
                OfferVerdict::Keep => kept.slots.push(slot),
                OfferVerdict::Wait => kept.packages = true,
            }
        }
        if let Some(evidence) = settings.iter().map(|(.., evidence)| *evidence).max() {
            let winners = settings.iter().map(|(_, winner, _)| *winner);
            let verdict = self.compare(agent, plan, (Slot::Opamp, evidence), winners);
            kept.settings = verdict != OfferVerdict::Offer;
            settings.retain(|(.., evidence)| verdict == OfferVerdict::Keep && *evidence != Evidence::Same);
            kept.slots.extend(settings.into_iter().map(|(slot, ..)| slot));
        }
        kept
    }
}
