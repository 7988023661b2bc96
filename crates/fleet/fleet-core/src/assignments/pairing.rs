//! Pairs revisions with the build that a package's rollout is about to release.

use fleet_plan::Plan;
use fleet_store::AssignmentChange;
use model::{AssignmentId, RevisionId};
use opamp_server::Server;
use store::AuditEntry;

use crate::configs::Configs;
use crate::configs::error::ChangeError;
use crate::opamp::Endpoint;
use crate::preview::Proposal;
use crate::preview::change::paired;

impl Configs {
    /// Makes the rollout of `build` carry a revision of an assignment. No agent gets it before it gets the build, so
    /// nothing changes if that rollout never starts.
    pub async fn pair(
        &self,
        server: &Server<Endpoint>,
        (package, build): (Proposal<'_>, RevisionId),
        (id, revision): (AssignmentId, RevisionId),
        audit: AuditEntry,
    ) -> Result<(), ChangeError> {
        let _guard = self.change_lock.lock().await;
        let plan: &Plan = &self.plan();
        self.require_secrets(plan, revision).await?;
        let updated = paired(plan, (package, build), (id, revision))?;
        if plan.assignment(id).is_some_and(|current| current.pairing == updated.pairing) {
            return Ok(());
        }
        let change = AssignmentChange { settle: true, ..AssignmentChange::of(updated) };
        self.change(server, plan, change, audit).await.map(drop)
    }
}
