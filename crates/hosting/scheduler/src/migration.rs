//! Whether a deployment has migrated data. Hosts read the schemas before it begins, and again after a failure. If nothing
//! has changed, it rolls back. Otherwise a person decides, because old code must not start on migrated data. After a
//! success they are read too, so that the plan of a rollback can say what the old code will find.

use std::collections::BTreeMap;
use std::time::Duration;

use host_proto::task::schema::{UNREADABLE, changed_tables, databases};
use hosting_model::hosting::{
    DataStage, DataSteps, Deployment, DeploymentItem, DeploymentState, Migration, Phase, ProjectSnapshot,
    Reading, Release, Replica, SchemaCheck, SchemaSource,
};
use hosting_model::service::Order;
use model::RunningTime;

use crate::data_steps::is_revertible;
use crate::step::{running_deployment, runs_container_of};
use crate::verdict::{Evidence, Fault, FaultKind, Verdict};
use crate::watch::rollback::has_same_image;
use crate::watch::stores_data;

/// A finished reading wakes the controller, so this only bounds the wait.
pub const POLL_INTERVAL: Duration = Duration::from_secs(1);

fn releases<'a>(
    snapshot: &'a ProjectSnapshot,
    deployment: &Deployment,
    item: &DeploymentItem,
) -> [Option<&'a Release>; 2] {
    let from = &deployment.replaced_item(item).unwrap_or(item).from;
    [from, &item.to].map(|id| snapshot.releases.get(id.as_ref()?))
}

/// Whether a replica is a new image with a volume to itself. Stopping it could leave that volume half upgraded.
pub fn may_be_upgrading(snapshot: &ProjectSnapshot, replica: &Replica) -> bool {
    let Some(deployment) = running_deployment(snapshot) else { return false };
    let Some(item) = deployment.item(&replica.service_id) else { return false };
    let [Some(from), Some(to)] = releases(snapshot, deployment, item) else { return false };
    // The data of a copy or a reload can be made again, and an earlier release has nothing to upgrade.
    let is_scratch = snapshot.project.is_copy() || deployment.data.reloads(&item.service_name);
    let is_return = deployment.data.undoes.is_some() || (item.replaces.is_none() && to.number < from.number);
    if is_scratch || is_return || to.spec.one_shot || has_same_image(from, to) {
        return false;
    }
    let Some(service) = snapshot.service_of(replica) else { return false };
    let runs_alone = crate::anonymous::in_use(snapshot, service)
        || crate::storage::desired_order(snapshot, to) == Order::StopFirst;
    runs_alone && runs_container_of(snapshot, replica, to) && stores_data(snapshot, service, to)
}

/// Whether a failure of the deployment is only recorded at first, because its schemas must be read again.
pub fn looks_first(deployment: &Deployment) -> bool {
    deployment.data.stage == DataStage::Done && deployment.data.schemas.iter().any(is_unread)
}

fn is_unread(check: &SchemaCheck) -> bool {
    check.source != SchemaSource::Login && check.after.is_pending()
}

/// A service that is still upgrading its data. The failure of another one must not interrupt that.
pub(crate) fn awaited_upgrade<'a>(
    snapshot: &'a ProjectSnapshot,
    deployment: &Deployment,
    now: RunningTime,
) -> Option<&'a str> {
    let (failed, _) = deployment.undecided_failure()?;
    let is_upgrading = |replica: &&Replica| {
        replica.phase == Phase::Starting
            && replica.service_id != failed.service_id
            && may_be_upgrading(snapshot, replica)
            && matches!(Evidence::of(snapshot, now).replica(replica), Verdict::Unknown(_))
    };
    Some(&snapshot.service_of(snapshot.replicas.iter().find(is_upgrading)?)?.name)
}

/// The reading of a check that is due, if any.
pub fn due_reading<'a>(
    snapshot: &ProjectSnapshot,
    deployment: &Deployment,
    check: &'a mut SchemaCheck,
    now: RunningTime,
) -> Option<&'a mut Reading> {
    let is_running = deployment.state == DeploymentState::Running;
    if deployment.data.stage == DataStage::Inspecting {
        return (is_running && check.before.is_pending()).then_some(&mut check.before);
    }
    let is_due = match check.source {
        SchemaSource::Login if !matches!(check.before, Reading::Read(_)) => false,
        SchemaSource::Login => {
            let mut own = deployment.items.iter().filter(|item| item.service_name == check.service);
            is_running && own.any(|item| has_served(snapshot, deployment, item))
        }
        _ if lacks_finding(snapshot, deployment) => true,
        _ => deployment.undecided_failure().is_some() && awaited_upgrade(snapshot, deployment, now).is_none(),
    };
    (is_due && check.after.is_pending()).then_some(&mut check.after)
}

/// Whether a deployment has taken effect, and its schemas can be compared but have not been.
fn lacks_finding(snapshot: &ProjectSnapshot, deployment: &Deployment) -> bool {
    deployment.took_effect()
        && deployment.data.stage == DataStage::Done
        && deployment.data.migration.is_none()
        && deployment.undecided_failure().is_none()
        && snapshot.deployment.is_none()
}

/// The data steps of a deployment that has taken effect, with their finding, once all schemas have been read.
pub fn with_finding(snapshot: &ProjectSnapshot, deployment: &Deployment) -> Option<DataSteps> {
    if !lacks_finding(snapshot, deployment) || looks_first(deployment) {
        return None;
    }
    let mut data = DataSteps { migration: Some(finding(snapshot, deployment)?), ..deployment.data.clone() };
    let unmigrated = file_checks(deployment).filter(|(_, check)| is_same(check));
    data.unmigrated_files = unmigrated.map(|(volume, _)| volume.clone()).collect();
    // A later failure needs a fresh look.
    for check in data.schemas.iter_mut().filter(|check| check.source != SchemaSource::Login) {
        check.after = Reading::NotBegun;
    }
    Some(data)
}

/// The checks of the volumes that the deployment's new code mounts, with their names.
pub fn file_checks(deployment: &Deployment) -> impl Iterator<Item = (&String, &SchemaCheck)> {
    deployment.data.schemas.iter().filter_map(|check| match &check.source {
        SchemaSource::Files(volume) => Some((volume, check)),
        SchemaSource::Server | SchemaSource::Login => None,
    })
}

/// Whether both readings of a check exist, and show the same readable things.
fn is_same(check: &SchemaCheck) -> bool {
    let Reading::Read(before) = &check.before else { return false };
    check.after == check.before && databases(before).all(|(_, fingerprint)| fingerprint != UNREADABLE)
}

/// Whether the latest look at a volume has shown that the deployment migrated none of its files.
pub fn left_files_alone(deployment: &Deployment, volume: &str, check: &SchemaCheck) -> bool {
    if check.after.is_pending() {
        return deployment.data.unmigrated_files.iter().any(|unmigrated| unmigrated == volume);
    }
    is_same(check)
}

/// Whether the app of an upgraded database can still log in.
pub(crate) fn login_verdict(deployment: &Deployment, item: &DeploymentItem, now: RunningTime) -> Verdict {
    let is_own =
        |check: &&SchemaCheck| check.source == SchemaSource::Login && check.service == item.service_name;
    let check =
        deployment.data.schemas.iter().find(is_own).filter(|check| matches!(check.before, Reading::Read(_)));
    match check.map(|check| &check.after) {
        Some(Reading::Refused(error)) => {
            let evidence = format!("its user can no longer log in: {error}");
            Verdict::Broken(Fault { kind: FaultKind::Answer, evidence, since: now })
        }
        Some(after) if after.is_pending() => Verdict::unknown("its user to log in", now.after(POLL_INTERVAL)),
        _ => Verdict::Works,
    }
}

/// Whether a new container of an item has become ready, or has completed.
fn has_served(snapshot: &ProjectSnapshot, deployment: &Deployment, item: &DeploymentItem) -> bool {
    let [from, Some(to)] = releases(snapshot, deployment, item) else { return false };
    let is_new = from.is_none_or(|from| from.container_hash != to.container_hash);
    let mut replicas = snapshot.replicas_of(&item.service_id);
    is_new
        && replicas.any(|replica| replica.phase == Phase::Serving && runs_container_of(snapshot, replica, to))
}

/// What the readings show; `None` if the deployment has none.
pub fn finding(snapshot: &ProjectSnapshot, deployment: &Deployment) -> Option<Migration> {
    let checks = deployment.data.schemas.iter().filter(|check| check.source != SchemaSource::Login);
    let findings = checks.map(|check| compare(check, is_restarting(snapshot, deployment, check)));
    findings.min_by_key(|finding| match finding {
        Migration::Changed { .. } => 0,
        Migration::Unknown { .. } => 1,
        Migration::Unchanged => 2,
    })
}

/// Whether a check is of a database whose new container has never been up, so that no client has reached it.
fn is_restarting(snapshot: &ProjectSnapshot, deployment: &Deployment, check: &SchemaCheck) -> bool {
    let mut own = deployment.items.iter().filter(|item| item.service_name == check.service);
    check.source == SchemaSource::Server
        && deployment.state == DeploymentState::Running
        && own.any(|item| !has_served(snapshot, deployment, item) && !is_untouched(snapshot, item))
}

fn compare(check: &SchemaCheck, is_restarting: bool) -> Migration {
    let service = check.service.clone();
    let (before, after) = match (&check.before, &check.after) {
        (Reading::Read(before), Reading::Read(after)) => (before, after),
        _ if is_restarting => return Migration::Unchanged,
        (Reading::Refused(cause) | Reading::Unavailable(cause), _)
        | (_, Reading::Refused(cause) | Reading::Unavailable(cause)) => {
            return Migration::Unknown { service, cause: cause.clone() };
        }
        _ => return Migration::Unknown { service, cause: "it was not read".to_owned() },
    };
    let mut finding = Migration::Unchanged;
    // The old code does not stumble over what is new, but it would miss a file that has been converted.
    for (name, old) in databases(before) {
        let Some(new) = after.get(name) else {
            if check.source == SchemaSource::Server {
                continue;
            }
            return Migration::Changed { service, name: name.clone(), tables: Vec::new() };
        };
        if old != UNREADABLE && new != UNREADABLE {
            if old != new {
                let tables = changed_tables(name, before, after);
                return Migration::Changed { service, name: name.clone(), tables };
            }
        // Beside a database that can be read, the others are queues, indexes, or none of its user's business.
        } else if !has_readable(before) || old != UNREADABLE {
            finding =
                Migration::Unknown { service: service.clone(), cause: format!("Muster cannot read {name}") };
        }
    }
    finding
}

fn has_readable(schemas: &BTreeMap<String, String>) -> bool {
    databases(schemas).any(|(_, fingerprint)| fingerprint != UNREADABLE)
}

/// Whether a job's effect can be seen: some schema was read, and no database was reloaded.
pub fn has_seen_schema(deployment: &Deployment) -> bool {
    let is_read = |check: &SchemaCheck| matches!(&check.before, Reading::Read(found) if has_readable(found));
    reloaded(&deployment.data).is_none() && deployment.data.schemas.iter().any(is_read)
}

/// A reloaded database has no schema from before to compare with.
fn reloaded(data: &DataSteps) -> Option<Migration> {
    let service = data.reloads.first()?.service.clone();
    let finding = Migration::Unknown { service, cause: "it was reloaded".to_owned() };
    (data.stage == DataStage::Switched).then_some(finding)
}

/// The finding that keeps a failed deployment from rolling back by itself.
pub(crate) fn blocker(snapshot: &ProjectSnapshot, deployment: &Deployment) -> Option<Migration> {
    let compared = finding(snapshot, deployment).filter(|finding| *finding != Migration::Unchanged);
    let finding = reloaded(&deployment.data).or(compared)?;
    if deployment.state != DeploymentState::Running {
        return Some(finding);
    }
    let mut restarted = restarted_by_rollback(snapshot, deployment).into_iter();
    let is_blocked = match finding {
        Migration::Changed { .. } => restarted.next().is_some(),
        // Where only the look has failed, a release that never came up is far more likely broken than migrating.
        _ => restarted.any(|item| {
            has_served(snapshot, deployment, item) || has_run_on_unreadable(snapshot, deployment, item)
        }),
    };
    is_blocked.then_some(finding)
}

/// The items whose old code the rollback of a running deployment would start again.
pub(crate) fn restarted_by_rollback<'a>(
    snapshot: &ProjectSnapshot,
    deployment: &'a Deployment,
) -> Vec<&'a DeploymentItem> {
    let needs_old_code = |item: &&DeploymentItem| match releases(snapshot, deployment, item) {
        [Some(from), to] if item.from.is_some() && !from.spec.one_shot => {
            // The settings of one image can also belong to a schema, if a job migrates for them.
            let has_job = |to: &Release| to.spec.jobs.values().any(|job| job.pre_deploy);
            to.is_none_or(|to| !has_same_image(from, to) || has_job(to)) && !is_untouched(snapshot, item)
        }
        _ => false,
    };
    deployment.items.iter().filter(needs_old_code).filter(|item| is_revertible(deployment, item)).collect()
}

/// Whether a new container has run on files with a database that cannot be read.
fn has_run_on_unreadable(snapshot: &ProjectSnapshot, deployment: &Deployment, item: &DeploymentItem) -> bool {
    let is_unreadable = |check: &SchemaCheck| {
        matches!(check.source, SchemaSource::Files(_))
            && check.service == item.service_name
            && matches!(&check.before, Reading::Read(found) if !found.is_empty() && !has_readable(found))
    };
    let has_run = |replica: &Replica| {
        replica.phase == Phase::Starting
            && replica.report.as_ref().is_some_and(|report| report.started_at.is_some())
    };
    deployment.data.schemas.iter().any(is_unreadable) && snapshot.replicas_of(&item.service_id).any(has_run)
}

/// Whether all replicas of an item's previous release still run, so that going back starts nothing.
fn is_untouched(snapshot: &ProjectSnapshot, item: &DeploymentItem) -> bool {
    let Some(from) = item.from.as_ref().and_then(|id| snapshot.releases.get(id)) else {
        return snapshot.replicas_of(&item.service_id).all(|replica| replica.phase == Phase::Preparing);
    };
    let is_old = |replica: &&Replica| {
        matches!(replica.phase, Phase::Serving | Phase::Draining)
            && runs_container_of(snapshot, replica, from)
    };
    snapshot.replicas_of(&item.service_id).filter(is_old).count() >= snapshot.replica_count(from) as usize
}

/// Whether an item's new release has taken the place of any old replica.
pub(crate) fn has_switched(
    snapshot: &ProjectSnapshot,
    deployment: &Deployment,
    item: &DeploymentItem,
) -> bool {
    !is_untouched(snapshot, deployment.replaced_item(item).unwrap_or(item))
        || has_served(snapshot, deployment, item)
}

/// Whether an item's previous release goes on serving when the deployment fails without a rollback.
pub(crate) fn can_stay(snapshot: &ProjectSnapshot, deployment: &Deployment, item: &DeploymentItem) -> bool {
    let is_update = item.to.is_some() && deployment.counterpart(&item.service_id).is_none();
    is_update && is_untouched(snapshot, item) && !has_served(snapshot, deployment, item)
}

/// Which rollback fits a deployment that has failed, as a sentence.
pub fn advice(project: &str, deployment: &Deployment) -> Option<String> {
    let data = &deployment.data;
    let code = format!("`muster rollback {project}`");
    let both = format!("`muster rollback {project} --data`");
    let advice = match (deployment.state, &data.migration) {
        (DeploymentState::RolledBack, Some(changed)) if data.undoes.is_some() => {
            format!("The old code has failed, and {changed}. Deploy a fix, or run {both}.")
        }
        (DeploymentState::Failed, Some(Migration::Unchanged)) if reloaded(data).is_none() => {
            format!("No schema has changed, so {code} fits.")
        }
        (DeploymentState::Failed, Some(_)) if data.has_backup() => format!(
            "Deploy a fix, or run {both}, which loses what was written since its backup. {code} keeps the data, and fits only if the old code can use it."
        ),
        (DeploymentState::Failed, Some(_)) => {
            format!(
                "Deploy a fix. No backup was taken, and {code} fits only if the old code can use the data."
            )
        }
        (DeploymentState::RolledBack, Some(changed @ Migration::Changed { .. })) => {
            let remedy = if data.has_backup() { format!("run {both}") } else { "deploy a fix".to_owned() };
            format!("The code is back, but {changed}. If that breaks the app, {remedy}.")
        }
        // The new code stays on data that nobody has looked at. After a rollback, only a finding justifies losing writes.
        (DeploymentState::Failed, None) if data.has_backup() => {
            format!("If it broke the data, run {both}.")
        }
        _ => return None,
    };
    Some(advice)
}
