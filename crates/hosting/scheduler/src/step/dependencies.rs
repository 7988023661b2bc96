//! `depends_on`: whether the services that a release needs are far enough along for it to start.

use host_proto::report::ReplicaState;
use hosting_model::hosting::{
    DeploymentItem, DeploymentState, Phase, ProjectSnapshot, Release, Replica, Service,
};
use hosting_model::service::Condition;

use super::{Scope, ServiceContext, runs_container_of};
use crate::jobs::dependencies;

impl ServiceContext<'_> {
    /// Describes the first dependency whose condition is not met, if any.
    pub(super) fn unmet_dependency(&self, release: &Release) -> Option<String> {
        if let Some(witness) = self.awaited_witness(release) {
            return Some(format!("{witness} to show that the old code runs on the migrated data"));
        }
        let unmet = release.spec.depends_on.iter().find(|dependency| {
            must_wait_for(self.updater.scope, &dependency.service, dependency.condition)
        })?;
        let goal = match unmet.condition {
            Condition::Started => "to run",
            Condition::Completed => "to complete",
            Condition::Healthy => "to be healthy",
        };
        Some(format!("{} {goal}", unmet.service))
    }

    /// In a rollback over a migration, the service that a worker waits for. Its visitors show whether old code works,
    /// while a worker would fail its jobs unseen.
    fn awaited_witness(&self, release: &Release) -> Option<&str> {
        let snapshot = self.snapshot;
        let deployment = snapshot.deployment.as_ref()?;
        let is_over_migration = deployment.data.undoes.is_some() && deployment.data.migration.is_some();
        let has_visitors =
            |release: &Release| !release.spec.domains.is_empty() || !release.spec.ports.is_empty();
        let is_needed =
            |other: &Service| dependencies(snapshot, &other.name).contains(self.service.name.as_str());
        if !is_over_migration
            || !self.is_deploying()
            || has_visitors(release)
            || release.spec.one_shot
            || snapshot.services.iter().any(is_needed)
        {
            return None;
        }
        let is_witness = |item: &&DeploymentItem| {
            item.to.as_ref().and_then(|id| snapshot.releases.get(id)).is_some_and(has_visitors)
        };
        let unproven = self.updater.scope.items().filter(is_witness).find(|item| !self.is_proven(item))?;
        Some(&unproven.service_name)
    }
}

fn must_wait_for(scope: Scope<'_>, name: &str, condition: Condition) -> bool {
    let snapshot = scope.snapshot;
    let Some(service) = snapshot.service(name) else { return false };
    let Some(release) = scope.desired(service) else { return false };
    // A stopped service would never meet the condition.
    if snapshot.replica_count(release) == 0 {
        return false;
    }
    if condition == Condition::Completed && is_waived(scope, service) {
        return false;
    }
    let mut current = snapshot
        .replicas_of(&service.id)
        .filter(|replica| replica.is_active() && runs_container_of(snapshot, replica, release));
    !current.any(|replica| meets(snapshot, replica, condition))
}

/// Whether a deployment goes on although this one-shot service has not completed.
fn is_waived(scope: Scope<'_>, one_shot: &Service) -> bool {
    let Some(deployment) = &scope.snapshot.deployment else { return false };
    // Its earlier release may fail on newer data. That must not keep the old release from coming back.
    if deployment.state == DeploymentState::RollingBack {
        return true;
    }
    if scope.items().any(|item| item.service_id == one_shot.id) {
        return false;
    }
    // Nothing runs it again, so a restart or a rollback of its dependents would wait in vain.
    let has_exited =
        scope.snapshot.replicas_of(&one_shot.id).any(|replica| replica.state() == ReplicaState::Exited);
    has_exited || deployment.data.undoes.is_some()
}

fn meets(snapshot: &ProjectSnapshot, replica: &Replica, condition: Condition) -> bool {
    match condition {
        Condition::Completed => snapshot.is_completed(replica),
        Condition::Started => {
            snapshot.is_completed(replica)
                || matches!(replica.state(), ReplicaState::Running | ReplicaState::Starting)
        }
        Condition::Healthy => replica.phase == Phase::Serving && replica.is_ready(),
    }
}
