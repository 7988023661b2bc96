//! Ends the staging of a secret's next value. Once its rollouts have passed, the value becomes the secret's own. The
//! rollouts stay for a while to be looked at, and are then removed with their layer and the second secret.

use std::time::Duration;

use fleet_model::{Assignment, AssignmentState};
use fleet_plan::staged_secret::{SUFFIX, staged_name};
use model::Selector;
use opamp_server::Server;
use server_base::clock;
use store::{AuditEntry, Expected};

use super::error::ChangeError;
use super::secrets::used_secrets;
use super::{Configs, Plan};
use crate::opamp::Endpoint;

const KEEP_FINISHED: Duration = Duration::from_hours(1);

/// The distinct selectors of the assignments that use a secret.
fn selectors<'a>(
    plan: &Plan,
    secret: &str,
    assignments: impl Iterator<Item = &'a Assignment>,
) -> Vec<Selector> {
    let mut found = Vec::new();
    for assignment in assignments.filter(|assignment| assignment.slot.is_config()) {
        let target = assignment.target.filter(|_| assignment.state != AssignmentState::RolledBack);
        let revisions = assignment.settled.iter().chain(&target).filter_map(|id| plan.revision(*id));
        let mut files = revisions.filter_map(|revision| revision.files.as_ref());
        if files.any(|files| used_secrets(plan, files).contains(secret))
            && !found.contains(&assignment.selector)
        {
            found.push(assignment.selector.clone());
        }
    }
    found
}

impl Configs {
    /// The selectors that the rollouts of a secret's next value need.
    pub fn secret_selectors(&self, secret: &str) -> Vec<Selector> {
        let plan = self.plan();
        selectors(&plan, secret, plan.assignments().iter())
    }

    /// Adopts each staged value that has passed, and removes what is left of it.
    pub(crate) async fn finish_staged_secrets(&self, server: &Server<Endpoint>) -> Result<(), ChangeError> {
        let plan = self.plan();
        for staged in plan.secrets.current() {
            let Some(name) = staged.name.strip_suffix(SUFFIX) else { continue };
            let rollouts = plan.staging(name);
            let Some(ended) = rollouts.iter().map(|rollout| rollout.updated_at).max() else { continue };
            if rollouts.iter().any(|rollout| rollout.state != AssignmentState::Done) {
                continue;
            }
            // Agents that are away would all get an untested value when they return.
            if rollouts.iter().all(|rollout| rollout.settled.is_none()) {
                continue;
            }
            // A rollout that has not started yet, or was removed after it failed, has not passed.
            let users = plan.assignments().iter().filter(|user| user.created_at <= staged.created_at);
            let has_rollout =
                |selector: &Selector| rollouts.iter().any(|rollout| rollout.selector == *selector);
            if !selectors(&plan, name, users).iter().all(has_rollout) {
                continue;
            }
            let Some((_, value)) = plan.secrets.get(&staged.name) else { continue };
            let entry = |action| AuditEntry::system(clock::now(), action, format!("config-secret/{name}"));
            self.set_secret(server, name.to_owned(), value.clone(), entry("secret.set")).await?;
            if clock::now().since(ended) >= KEEP_FINISHED {
                self.unstage_secret(server, name, entry("secret.unstage")).await?;
            }
        }
        Ok(())
    }

    /// Removes the rollouts of a secret's next value, their layer and that value. Agents return to the secret's own.
    pub async fn unstage_secret(
        &self,
        server: &Server<Endpoint>,
        name: &str,
        audit: AuditEntry,
    ) -> Result<(), ChangeError> {
        let guard = self.change_lock.lock().await;
        let plan = self.plan();
        let rollouts = plan.staging(name);
        if rollouts.is_empty() {
            return Ok(());
        }
        let mut next = Plan::clone(&plan);
        for rollout in &rollouts {
            self.store.delete_assignment(rollout.id, audit.clone()).await?;
            next.remove(rollout.id);
        }
        next.load_revisions(&self.store).await?;
        self.set_plan(next);
        self.hub.assignments_changed(rollouts.iter().map(|rollout| rollout.id));
        Self::decide_all(server).await;
        drop(guard);
        let staged = staged_name(name);
        self.store.delete_config(staged.as_str(), Expected::default(), audit.clone()).await?;
        self.hub.configs_changed([staged.clone()]);
        match self.remove_secret(&staged, audit).await {
            // Someone has referred to it by hand.
            Ok(_) | Err(ChangeError::SecretInUse { .. }) => Ok(()),
            Err(error) => Err(error),
        }
    }
}
