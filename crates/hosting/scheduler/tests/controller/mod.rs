//! Calls `scheduler::decide` as the controller does, for a project without a past and without an ingress.

use std::collections::{BTreeMap, BTreeSet};

use hosting_model::hosting::ProjectSnapshot;
use model::RunningTime;
use scheduler::ingress::gate::IngressFacts;
use scheduler::traffic::probes::ProjectDomains;
use scheduler::verdict::Probing;
use scheduler::watch::rollback::RollbackInputs;
use scheduler::{Change, Decision, HostView, Input, Observed};

pub(crate) fn no_ingress(project: &ProjectSnapshot) -> IngressFacts<'_> {
    let domains = ProjectDomains { project, manual: &[], rules: &[] };
    let probing = Probing { domains, hosts: BTreeSet::new() };
    IngressFacts {
        probing,
        hosts: Vec::new(),
        undrained: BTreeMap::new(),
        holds_requests: true,
        canaries: BTreeMap::new(),
    }
}

/// Supplies the inputs that `observed` lacks.
pub(crate) fn decide<'a>(
    snapshot: &'a ProjectSnapshot,
    mut observed: Observed<'a>,
    all_hosts: &[HostView],
    now: RunningTime,
) -> Decision<'a> {
    let mut asked = Vec::new();
    loop {
        let input = match scheduler::decide(snapshot, &observed, now) {
            Ok(decision) => return decision,
            Err(input) => input,
        };
        assert!(!asked.contains(&input), "it asks again for {input:?}");
        match input {
            Input::AllHosts => observed.all_hosts = Some(all_hosts.to_vec()),
            Input::Ingress => observed.ingress = Some(no_ingress(snapshot)),
            Input::Past(deployment) => {
                observed.past = Some(RollbackInputs {
                    runs: Vec::new(),
                    deployed: snapshot.releases.keys().cloned().collect(),
                    latest: Some(deployment.id),
                    is_frozen: false,
                });
            }
            Input::Objections(_) => observed.objections = Some(Vec::new()),
        }
        asked.push(input);
    }
}

pub(crate) fn changes_of(decision: Decision<'_>) -> Vec<Change> {
    match decision {
        Decision::Judge(_, changes) => changes,
        Decision::Examine(_) => Vec::new(),
        Decision::Update(step) => step.changes,
    }
}

/// The next changes of a project without jobs and visitors.
pub(crate) fn next_changes(snapshot: &ProjectSnapshot, hosts: &[HostView], now: RunningTime) -> Vec<Change> {
    changes_of(decide(snapshot, Observed { hosts, ..Observed::default() }, hosts, now))
}
