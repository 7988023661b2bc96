//! The conditions of the server itself.

pub(crate) mod setup_list;

use model::alert::{Owner, Rule};
use model::condition::{Condition, ObjectKind, Subject};
use store::StoreError;

use crate::acme::record::{Health, Stored};
use crate::http::Context;

/// What the leader knows about itself.
#[derive(Debug, Default)]
struct Facts {
    free_bytes: u64,
    /// Enough for a copy of the database, which an upgrade makes, and `--disk-reserve`.
    required_bytes: u64,
    /// A sentence on what the trash holds on the disk.
    trash: Option<String>,
    are_writes_failing: bool,
    failing_tasks: Vec<String>,
    unchecked_rules: Vec<Rule>,
    /// `None` without `--acme`.
    certificate: Option<Health>,
    /// A sentence on what is wrong with the chain that signs messages to agents.
    attestation: Option<String>,
}

/// Starts watching the server. Call it on the leader.
pub(crate) fn start(context: &Context) {
    let shared = context.clone();
    server_base::status::watch(&context.base, &[ObjectKind::Server], move || evaluate(shared.clone()));
}

async fn evaluate(context: Context) -> Result<Vec<Subject>, StoreError> {
    let database_bytes = std::fs::metadata(context.base.store.path()).map_or(0, |file| file.len());
    let trash = match &context.hosting {
        Some(hosting) => hosting_data::trash_on_server(&hosting.data_context(context.base.clone())).await?,
        None => None,
    };
    let certificate = match &context.acme {
        Some(_) => Stored::load(&context.base.store).await?.record.health(server_base::clock::wall()),
        None => None,
    };
    let facts = Facts {
        trash,
        certificate,
        attestation: fleet::attestation_problem(&context.fleet.server).await,
        free_bytes: context.base.store.free_space().await?,
        required_bytes: context.disk_reserve.saturating_add(database_bytes),
        are_writes_failing: context.fleet.metrics().writes_failing(),
        failing_tasks: context.base.supervisor.failing(),
        unchecked_rules: context.base.status.failing_rules(),
    };
    let mut subjects = setup_list::subjects(&context).await?;
    subjects.push(Subject::new("server", Owner::Server, "/settings/server", conditions(&facts)));
    Ok(subjects)
}

fn conditions(facts: &Facts) -> Vec<Condition> {
    let disk = if facts.free_bytes < facts.required_bytes {
        let (free, required) = (facts.free_bytes >> 20, facts.required_bytes >> 20);
        let message =
            format!("The server's data disk has {free} MiB free, and needs {required} MiB in reserve.");
        let (message, next_step) = match &facts.trash {
            Some(trash) => (format!("{message} {trash}"), "muster trash list"),
            None => (message, "muster doctor"),
        };
        Condition::unmet(Rule::ServerDiskFilling, "low_space", message).next_step(next_step)
    } else {
        Condition::met(Rule::ServerDiskFilling)
    };
    let degraded =
        |reason, message| Condition::unmet(Rule::ServerDegraded, reason, message).next_step("muster doctor");
    let running = if facts.are_writes_failing {
        degraded("writes_failing", "The server's database is not accepting writes.".to_owned())
    } else if !facts.failing_tasks.is_empty() {
        let tasks = facts.failing_tasks.join(", ");
        degraded("task_crashing", format!("Background tasks keep crashing: {tasks}. See the server's log."))
    } else if !facts.unchecked_rules.is_empty() {
        let rules = facts.unchecked_rules.iter().map(|rule| rule.as_str()).collect::<Vec<_>>().join(", ");
        degraded("check_failed", format!("The server cannot evaluate {rules}. See its log."))
    } else if let Some(Health::Failed(message) | Health::Expiring(message)) = &facts.certificate {
        degraded("certificate_failed", message.clone())
    } else if let Some(message) = &facts.attestation {
        Condition::unmet(Rule::ServerDegraded, "signing_chain", message.clone())
            .next_step("muster attestation status")
    } else {
        Condition::met(Rule::ServerDegraded)
    };
    vec![disk, running]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_fault_of_the_server_has_its_reason() {
        let cases = [
            (Facts::default(), ["", ""]),
            (Facts { free_bytes: 9, required_bytes: 10, ..Facts::default() }, ["low_space", ""]),
            (Facts { are_writes_failing: true, ..Facts::default() }, ["", "writes_failing"]),
            (Facts { failing_tasks: vec!["holds".to_owned()], ..Facts::default() }, ["", "task_crashing"]),
            (Facts { unchecked_rules: vec![Rule::HostOffline], ..Facts::default() }, ["", "check_failed"]),
            (
                Facts { attestation: Some("It expires.".to_owned()), ..Facts::default() },
                ["", "signing_chain"],
            ),
        ];
        for (facts, expected) in cases {
            assert_eq!(conditions(&facts).iter().map(|it| it.reason).collect::<Vec<_>>(), expected);
        }
    }
}
