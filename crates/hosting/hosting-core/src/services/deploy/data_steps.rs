//! Adds the backups and reloads that precede a deployment to its plan.

use std::collections::BTreeSet;

use hosting_model::hosting::ProjectSnapshot;
use hosting_model::hosting::RiskKind;
use scheduler::data_steps::{DataInputs, pending};
use store::StoreError;

use super::{Change, DeploymentPlan, Services};
use crate::services::rehearsal::RehearsalGate;

impl Services {
    /// Every plan that can start a container passes through here, after its effects are known.
    pub(super) async fn plan_data_steps(
        &self,
        plan: &mut DeploymentPlan,
        snapshot: &ProjectSnapshot,
    ) -> Result<(), StoreError> {
        if snapshot.project.is_copy() {
            return Ok(());
        }
        if let Some(running) =
            pending(snapshot).filter(|it| !it.data.reloads.is_empty() && plan.refusals.is_empty())
        {
            let number = running.id.0;
            plan.refusals.push(format!(
                "deployment {number} is replacing volumes; wait for it to finish, or abort it: muster deployments \
                 abort {number}"
            ));
        }
        let changed = plan.planned.iter().filter(|it| it.change != Change::Unchanged);
        let targets: Vec<_> = changed.filter_map(|it| Some((&it.service, it.release.as_ref()?))).collect();
        let mut deployed = BTreeSet::new();
        for planned in plan.planned.iter().filter(|it| it.change != Change::Unchanged && !it.is_new_release) {
            deployed.extend(self.store.successful_releases(planned.service.id.clone()).await?);
        }
        let scheduled = self.store.scheduled_volumes(&snapshot.project.name).await?;
        let inputs = DataInputs { snapshot, targets: &targets, deployed: &deployed, scheduled: &scheduled };
        let found = scheduler::data_steps::plan(&inputs, plan.data.clone());
        for (service, correction) in found.corrections {
            plan.destructive
                .retain(|it| it.kind != RiskKind::MajorVersion || it.subject.first() != Some(&service));
            plan.destructive.extend(correction.map(|text| RiskKind::MajorVersion.to(&[&service], text)));
        }
        plan.data = found.steps;
        plan.warnings.extend(found.warnings);
        plan.refusals.extend(found.refusals);
        Ok(())
    }

    /// Whether a project is held, so that nothing may change its volumes.
    pub async fn is_on_hold(&self, snapshot: &ProjectSnapshot) -> Result<bool, StoreError> {
        let is_held = self.guard.check(&snapshot.project.id, Some(snapshot)).await?.is_some();
        Ok(is_held || self.guard.is_outdated(snapshot).await?)
    }

    /// Whether the data steps of a project's running deployment may begin.
    pub async fn is_rehearsed(&self, snapshot: &ProjectSnapshot) -> Result<bool, StoreError> {
        Ok(matches!(self.rehearsal_gate(snapshot).await?, RehearsalGate::Open))
    }
}
