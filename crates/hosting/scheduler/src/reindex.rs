//! Keeps PostgreSQL's text indexes in step with its image. They are sorted by the image's C library, which can change
//! behind any tag, and with every rollback, move or restore of files. So each new replica compares the collation's
//! version with the one in its data, in a task that rebuilds what differs.

use std::time::Duration;

use hosting_model::database::{Database, Engine, REINDEX_FAILED, is_client};
use hosting_model::hosting::{Phase, ProjectSnapshot, Replica, Task};
use model::RunningTime;
use model::alert::Rule;
use model::condition::Condition;

use crate::data_steps::is_isolated;

/// The name of those tasks.
pub const TASK_NAME: &str = "reindex";
/// The least time between runs that do not reach the server.
const RETRY_DELAY: Duration = Duration::from_mins(10);

/// The replicas that need such a task, with their servers.
pub fn servers(snapshot: &ProjectSnapshot) -> Vec<(&Replica, Database)> {
    let mut servers = Vec::new();
    for replica in snapshot.replicas.iter().filter(|replica| replica.phase == Phase::Serving) {
        let Some(release) = snapshot.release_of(replica) else { continue };
        let Some(database) = Database::of(&release.spec.container) else { continue };
        let has_collation = database.engine == Engine::Postgres && database.is_stated_by(replica);
        if has_collation && !is_client(&release.spec) {
            servers.push((replica, database));
        }
    }
    servers
}

/// `runs` are those of the replica's project.
fn latest_run<'a>(replica: &Replica, runs: &'a [Task]) -> Option<&'a Task> {
    let is_own = |run: &&Task| run.details.replica_id.as_ref() == Some(&replica.id);
    runs.iter().filter(is_own).max_by_key(|run| run.created_at)
}

fn is_refused(run: &Task) -> bool {
    run.outcome.as_ref().is_some_and(|outcome| outcome.exit_code == Some(REINDEX_FAILED))
}

pub fn is_due(snapshot: &ProjectSnapshot, replica: &Replica, runs: &[Task], now: RunningTime) -> bool {
    // A dump that is being loaded builds its indexes anew, and a copy is thrown away.
    if !replica.is_ready() || is_isolated(snapshot, replica) || snapshot.project.is_copy() {
        return false;
    }
    let Some(run) = latest_run(replica, runs) else { return true };
    // Duplicates that the old index has admitted stay until a person removes them.
    if run.has_succeeded() || is_refused(run) {
        return false;
    }
    run.finished_at.is_some_and(|at| now.since(at) >= RETRY_DELAY)
}

/// The condition of a service, named `project/service`, in which a rebuild has failed.
pub fn failure<'a>(
    subject: &str,
    replicas: impl Iterator<Item = &'a Replica>,
    runs: &[Task],
) -> Option<Condition> {
    let run = replicas.filter_map(|replica| latest_run(replica, runs)).find(|run| is_refused(run))?;
    let message = format!(
        "The image of {subject} sorts text differently, and an index could not be rebuilt, so queries can miss rows. \
         Remove the cause, such as duplicates, and restart the service."
    );
    let condition = Condition::unmet(Rule::ReindexFailed, "rebuild_refused", message);
    Some(condition.since(run.finished_at).next_step(format!("muster jobs logs {}", run.id)))
}
