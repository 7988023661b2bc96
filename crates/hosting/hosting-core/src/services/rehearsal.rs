//! Holds a deployment until its rehearsal has passed, if the project requires one. Every deployment passes here, however
//! it was started. The rehearsal itself runs in `hosting-data`, which finds it in the database.

use hosting_model::hosting::copy::{CopyRecord, CopyState, Purpose};
use hosting_model::hosting::{Deployment, DeploymentState, ProjectSnapshot};
use scheduler::RehearsalGate;
use scheduler::copy::{is_unproven, requires_rehearsal};
use server_base::clock;
use store::{AuditEntry, StoreError};

use super::Services;

/// The running deployment, if it may need a rehearsal.
fn gated_deployment(snapshot: &ProjectSnapshot) -> Option<&Deployment> {
    let deployment = snapshot.deployment.as_ref()?;
    if deployment.state != DeploymentState::Running || deployment.data.undoes.is_some() {
        return None;
    }
    requires_rehearsal(snapshot).then_some(deployment)
}

impl Services {
    /// Decides about the running deployment, and queues its rehearsal if it needs one.
    pub async fn rehearsal_gate(&self, snapshot: &ProjectSnapshot) -> Result<RehearsalGate, StoreError> {
        let Some(deployment) = gated_deployment(snapshot) else { return Ok(RehearsalGate::Open) };
        let id = CopyRecord::id_for(deployment.id);
        let record = match self.store.record::<CopyRecord>(&id).await? {
            Some(record) => record,
            None if self.has_unproven_release(snapshot, deployment).await? => {
                let project = &snapshot.project.name;
                let now = clock::now();
                let purpose = Purpose::Rehearsal { deployment: Some(deployment.id) };
                let lost_at = self.store.history_state().await?.loss.map(|loss| loss.at);
                let record =
                    CopyRecord::new(id.clone(), project, purpose, &deployment.created_by, now, lost_at);
                let entry = AuditEntry::system(now, "rehearsal.start", format!("project/{project}"));
                let entry = entry.with(None, Some(serde_json::json!({ "rehearsal": id })));
                self.store.add_copy(record.clone(), entry).await?;
                self.tasks.changed.send_replace(());
                record
            }
            None => return Ok(RehearsalGate::Open),
        };
        let error = record.error.as_deref().unwrap_or_default();
        Ok(match record.state {
            CopyState::Passed => RehearsalGate::Open,
            CopyState::Running => {
                RehearsalGate::Wait(format!("rehearsal {id} ({})", record.step().0.as_str()))
            }
            CopyState::Failed => RehearsalGate::Fail(format!("rehearsal {id} failed; {error}")),
            CopyState::Cancelled => RehearsalGate::Fail(format!("rehearsal {id} was cancelled; {error}")),
        })
    }

    /// Whether the data steps of a project's running deployment may begin.
    pub async fn is_rehearsed(&self, snapshot: &ProjectSnapshot) -> Result<bool, StoreError> {
        Ok(self.rehearsal_gate(snapshot).await? == RehearsalGate::Open)
    }

    async fn has_unproven_release(
        &self,
        snapshot: &ProjectSnapshot,
        deployment: &Deployment,
    ) -> Result<bool, StoreError> {
        for item in &deployment.items {
            let Some(next) = item.to.as_ref().and_then(|id| snapshot.releases.get(id)) else { continue };
            let history = self.release_history(&item.service_id).await?;
            // A release that another one was to replace has been current, even if its own deployment failed later.
            let was_current =
                |id| item.from.as_ref() == Some(id) || history.replaced.values().any(|old| old == id);
            let proven = history
                .releases
                .iter()
                .filter(|release| history.successful.contains(&release.id) || was_current(&release.id));
            if is_unproven(next, proven) {
                return Ok(true);
            }
        }
        Ok(false)
    }
}
