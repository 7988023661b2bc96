//! Holds a deployment until its rehearsal has passed, if the project requires one. Every deployment passes here, however
//! it was started. The rehearsal itself runs in `hosting-data`, which finds it in the database.

use hosting_model::hosting::copy::{CopyRecord, CopyState, Purpose};
use hosting_model::hosting::{Deployment, DeploymentState, ProjectSnapshot};
use scheduler::copy::{is_unproven, requires_rehearsal};
use server_base::clock;
use store::{AuditEntry, StoreError};

use super::Services;

/// Whether a project's deployment may proceed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RehearsalGate {
    Open,
    /// What it waits for.
    Wait(String),
    /// Why it must roll back.
    Fail(String),
}

impl Services {
    /// Decides about the running deployment, and queues its rehearsal if it needs one.
    pub async fn rehearsal_gate(&self, snapshot: &ProjectSnapshot) -> Result<RehearsalGate, StoreError> {
        let running = snapshot.deployment.as_ref().filter(|it| it.state == DeploymentState::Running);
        let Some(deployment) = running.filter(|it| it.data.undoes.is_none() && requires_rehearsal(snapshot))
        else {
            return Ok(RehearsalGate::Open);
        };
        let id = CopyRecord::id_for(deployment.id);
        let record = match self.store.record::<CopyRecord>(&id).await? {
            Some(record) => record,
            None if self.has_unproven_release(snapshot, deployment).await? => {
                let (project, now) = (&snapshot.project.name, clock::now());
                let purpose = Purpose::Rehearsal { deployment: Some(deployment.id) };
                let lost_at = self.store.history_state().await?.loss.map(|it| it.at);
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

    async fn has_unproven_release(
        &self,
        snapshot: &ProjectSnapshot,
        deployment: &Deployment,
    ) -> Result<bool, StoreError> {
        for item in &deployment.items {
            let Some(next) = item.to.as_ref().and_then(|id| snapshot.releases.get(id)) else { continue };
            let successful = self.store.successful_releases(item.service_id.clone()).await?;
            let replaced = self.store.replaced_releases(item.service_id.clone()).await?;
            let releases = self.store.releases(item.service_id.clone(), 1000).await?;
            // A release that another one was to replace has been current, even if its own deployment failed later.
            let was_current = |id| item.from.as_ref() == Some(id) || replaced.values().any(|it| it == id);
            if is_unproven(
                next,
                releases.iter().filter(|it| successful.contains(&it.id) || was_current(&it.id)),
            ) {
                return Ok(true);
            }
        }
        Ok(false)
    }
}
