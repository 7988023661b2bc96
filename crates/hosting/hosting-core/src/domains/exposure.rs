//! The published ports that are closed to other machines, and those that an upgrade has left open.

use std::collections::BTreeSet;

use hosting_model::hosting::{Exposure, ProjectSnapshot};
use hosting_store::Store;
use hosting_store::ingress::{IngressRows, IngressWrite};
use scheduler::access::inherited::guarded_ports;
use scheduler::exposure::{ClosedPorts, closed_ports};
use scheduler::traffic::probes::ProjectDomains;
use store::StoreError;

use super::snapshot::Snapshot;

impl Snapshot {
    pub fn closed_ports<'a>(&'a self, project: &'a ProjectSnapshot) -> ClosedPorts<'a> {
        let mut closed = closed_ports(&self.domains_of(project));
        closed.retain(|route, _| !self.rows.exposure.is_open(route));
        if project.project.classification.exemption.is_none() {
            closed.extend(guarded_ports(project, &self.rows.domains, &self.rows.rules));
        }
        closed
    }

    /// The ports that would be closed, and wait for a person's answer.
    pub fn held_ports<'a>(&'a self, project: &'a ProjectSnapshot) -> ClosedPorts<'a> {
        let Exposure::Held(open) = &self.rows.exposure else { return ClosedPorts::new() };
        let mut held = closed_ports(&self.domains_of(project));
        held.retain(|route, _| open.contains(route));
        held
    }
}

/// Records which ports are in use after an upgrade, before any host is sent a state that would close them.
pub(super) async fn list_open_ports(store: &Store, rows: &mut IngressRows) -> Result<(), StoreError> {
    if rows.exposure != Exposure::Unlisted {
        return Ok(());
    }
    let mut open = BTreeSet::new();
    for project in store.snapshots_without_secrets().await? {
        let domains = ProjectDomains { project: &project, manual: &rows.domains.manual, rules: &rows.rules };
        open.extend(closed_ports(&domains).into_keys());
    }
    rows.exposure = if open.is_empty() { Exposure::Closed } else { Exposure::Held(open) };
    store.write_ingress(vec![IngressWrite::Exposure(rows.exposure.clone())], None).await
}
