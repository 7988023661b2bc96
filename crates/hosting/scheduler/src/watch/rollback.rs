//! The limits of a rollback: when a done deployment is not reverted automatically, and what a rollback leaves behind.

use std::collections::BTreeSet;

use host_proto::id::ReleaseId;
use hosting_model::hosting::{
    DataStage, Deployment, DeploymentItem, ItemOutcome, ProjectSnapshot, Release, Task,
};

use super::{WatchInputs, stores_data};
use crate::jobs::dependencies;

/// What the store knows about a deployment's past.
#[derive(Debug, Clone, Copy)]
pub struct RollbackInputs<'a> {
    /// The project's pre-deploy runs.
    pub runs: &'a [Task],
    /// The releases that were deployed successfully.
    pub deployed: &'a BTreeSet<ReleaseId>,
    /// Whether the project has no later deployment.
    pub is_latest: bool,
    /// Whether the database has lost changes.
    pub is_frozen: bool,
}

impl WatchInputs<'_> {
    /// Explains why a done deployment in which `failed` has failed must not be rolled back without a person.
    pub fn rollback_blocker(&self, failed: &DeploymentItem, past: &RollbackInputs<'_>) -> Option<String> {
        let to = self.release(failed.to.as_ref());
        let from = self.release(failed.from.as_ref()).filter(|it| it.spec.scale.count() > 0);
        let blocker = match from.zip(to) {
            None => "no release ran before it",
            Some(_) if self.deployment.data.stage == DataStage::Switched => "it has switched to new volumes",
            Some((_, to)) if to.spec.update.keeps_failed => {
                "its update_config.failure_action is not rollback"
            }
            Some(_) if !past.is_latest => "the project has a later deployment",
            Some((from, to)) if to.number < from.number => "it is a rollback itself",
            Some((from, to)) if is_identical(from, to) => "the previous release is identical",
            Some((from, _)) if !past.deployed.contains(&from.id) => "the previous release failed too",
            Some(_) if past.is_frozen || self.hosts.iter().any(|it| it.host.adopting) => {
                "unattended changes are on hold; see muster holds"
            }
            Some(_) => {
                let irreversible =
                    || self.deployment.items.iter().find_map(|it| self.irreversible(it, failed));
                let jobs = lasting_changes(self.snapshot, self.deployment, past.runs);
                return jobs
                    .into_iter()
                    .next()
                    .map(|(job, effect)| format!("{job} {effect}"))
                    .or_else(irreversible);
            }
        };
        Some(blocker.to_owned())
    }

    fn irreversible(&self, item: &DeploymentItem, failed: &DeploymentItem) -> Option<String> {
        let name = &item.service_name;
        let Some((service, to)) = self.service(item).zip(self.release(item.to.as_ref())) else {
            return Some(format!("the deployment removed {name}"));
        };
        let snapshot = self.snapshot;
        if self.release(item.from.as_ref()).is_some_and(|from| has_same_image(from, to)) {
            return None;
        }
        if stores_data(snapshot, service, to) {
            return Some(format!(
                "a new image of {name} has written data that the previous release may not read"
            ));
        }
        if item.service_id == failed.service_id {
            return None;
        }
        // A service that works may have migrated its database at startup. Compose files often omit `depends_on`.
        let declared = dependencies(snapshot, name);
        let database = snapshot.services.iter().find(|other| {
            (item.from.is_some() || declared.contains(other.name.as_str()))
                && snapshot.desired(other).release.is_some_and(|it| stores_data(snapshot, other, it))
        })?;
        Some(format!("a new image of {name} may have migrated the data of {}", database.name))
    }
}

pub(crate) fn has_same_image(from: &Release, to: &Release) -> bool {
    let (old, new) = (&from.spec.image_pins, &to.spec.image_pins);
    from.spec.container.image == to.spec.container.image
        && (old.is_empty() || new.values().all(|pin| old.values().any(|it| it == pin)))
}

/// Whether two releases differ only in their container hash, as after a restart.
fn is_identical(from: &Release, to: &Release) -> bool {
    from.spec.container == to.spec.container && from.files == to.files && has_same_image(from, to)
}

/// Returns the jobs that have run for a deployment, each with what it leaves behind.
fn lasting_changes(
    snapshot: &ProjectSnapshot,
    deployment: &Deployment,
    runs: &[Task],
) -> Vec<(String, &'static str)> {
    const SUCCEEDED: &str = "has run, and its changes remain";
    let mut jobs = Vec::new();
    for item in deployment.items.iter().filter(|it| it.to.is_some()) {
        // A release that is deployed again has the runs of its first deployment.
        let is_own = |it: &&Task| it.details.release_id == item.to && it.created_at >= deployment.created_at;
        for run in runs.iter().filter(is_own).filter(|it| it.started_at.is_some()) {
            let effect = if run.has_succeeded() {
                SUCCEEDED
            } else {
                "was started, and any changes that it made remain"
            };
            jobs.push((format!("the pre-deploy job {}/{}", run.service, run.name), effect));
        }
        let [from, to] = [&item.from, &item.to].map(|id| snapshot.releases.get(id.as_ref()?));
        let is_new_job =
            |to: &Release| to.spec.one_shot && from.is_none_or(|it| it.container_hash != to.container_hash);
        if item.outcome == ItemOutcome::Done && to.is_some_and(is_new_job) {
            jobs.push((format!("the one-shot service {}", item.service_name), SUCCEEDED));
        }
    }
    jobs
}

/// Adds the jobs that have run for a deployment to the reason for its failure, because no rollback undoes them.
pub fn name_jobs(reason: &mut String, snapshot: &ProjectSnapshot, deployment: &Deployment, runs: &[Task]) {
    for (job, effect) in lasting_changes(snapshot, deployment, runs) {
        if !reason.contains(&format!("{job} ")) {
            annotate(reason, &format!("{job} {effect}"));
        }
    }
}

/// Appends a note to the first line of a reason. Events and logs omit the other lines, which are container output.
pub(crate) fn annotate(reason: &mut String, note: &str) {
    reason.insert_str(reason.find('\n').unwrap_or(reason.len()), &format!("; {note}"));
}
