//! The verdict on the ports of a service that others connect to. They name those ports in their own configuration, so the
//! release before shows which ones are in use.

use std::collections::BTreeSet;

use hosting_model::hosting::{ProjectSnapshot, Release, Replica, Service};
use hosting_model::service::Protocol;
use model::RunningTime;

use super::limits::{self, Delay, Sign, WRONG_ANSWER};
use super::{Evidence, Fault, FaultKind, Verdict};
use crate::storage::current_release;
use crate::traffic::fronts::users;

/// The kernel picks ports from here on, so they differ at each start.
const FIRST_EPHEMERAL_PORT: u16 = 32_768;

/// The ports that a replica has open, if anyone is known to connect to its service.
pub(crate) fn used_ports(snapshot: &ProjectSnapshot, service: &Service, replica: &Replica) -> BTreeSet<u16> {
    let is_published = snapshot.release_of(replica).is_some_and(|release| !published(release).is_empty());
    if !is_published && users(snapshot, service).is_empty() {
        return BTreeSet::new();
    }
    replica.open_ports().into_iter().filter(|port| *port < FIRST_EPHEMERAL_PORT).collect()
}

pub(crate) fn published(release: &Release) -> BTreeSet<u16> {
    let tcp = release.spec.ports.iter().filter(|port| port.protocol == Protocol::Tcp);
    tcp.map(|port| port.container).collect()
}

fn declared(release: &Release) -> BTreeSet<u16> {
    release.spec.domains.iter().map(|domain| domain.port).chain(published(release)).collect()
}

fn list(ports: &BTreeSet<u16>) -> String {
    ports.iter().map(u16::to_string).collect::<Vec<_>>().join(", ")
}

/// What a replica listens on instead of the `closed` ports.
fn describe_sockets(replica: &Replica, closed: &BTreeSet<u16>) -> String {
    let mut sockets = replica.report.iter().flat_map(|report| &report.listeners);
    if let Some(socket) = sockets.find(|socket| closed.contains(&socket.port())) {
        return format!("it listens on {socket}, but must listen on 0.0.0.0:{}", socket.port());
    }
    let open = replica.open_ports();
    if open.is_empty() {
        "it listens on no TCP port".to_owned()
    } else {
        format!("it listens only on {}", list(&open))
    }
}

impl Evidence<'_> {
    pub(super) fn ports(&self, replica: &Replica, release: &Release, since: RunningTime) -> Verdict {
        let is_reported = self.probing.is_some_and(|probing| probing.hosts.contains(&replica.host_id));
        // Hosts do not see the ports of a container without an address.
        let Some(service) =
            self.snapshot.service_of(replica).filter(|_| is_reported && !replica.addresses.is_empty())
        else {
            return Verdict::Works;
        };
        let expected = match self.before {
            Some(before) => before.get(service.id.as_str()).map(|old| old.ports.clone()).unwrap_or_default(),
            None => published(release),
        };
        let open = replica.open_ports();
        let closed: BTreeSet<u16> = expected.difference(&open).copied().collect();
        if closed.is_empty() {
            return Verdict::Works;
        }
        let awaited = format!("replica {} to open port {}", replica.number, list(&closed));
        let limit = limits::to_start(replica, release);
        let is_published = !published(release).is_disjoint(&closed);
        let has_users = !users(self.snapshot, service).is_empty();
        let has_none_left = closed == expected;
        let is_needed = is_published
            || (has_users && open.is_empty())
            || (has_none_left && self.has_unchanged_user(service, release));
        if !is_needed || self.before.is_none() {
            // It may open them one after the other, or have given one up.
            let until = since.after(limit.min(WRONG_ANSWER));
            let is_awaited = self.now < until && (is_needed || (has_users && !has_none_left));
            return if is_awaited { Verdict::unknown(awaited, until) } else { Verdict::Works };
        }
        let instead = describe_sockets(replica, &closed);
        let evidence =
            format!("it does not open port {}, which the release before had open: {instead}", list(&closed));
        let awaited = format!("{awaited} ({instead})");
        let delay = Delay { replica, awaited, limit, until: since.after(limit), sign: Sign::Start };
        self.allow(delay, || Fault { kind: FaultKind::Answer, evidence, since })
    }

    /// Whether a service that connects to this one cannot have learnt of another port.
    fn has_unchanged_user(&self, service: &Service, release: &Release) -> bool {
        let snapshot = self.snapshot;
        // A release that declares a new port has moved on purpose.
        if current_release(snapshot, service).is_some_and(|old| !declared(release).is_subset(&declared(old)))
        {
            return false;
        }
        users(snapshot, service).into_iter().any(|user| {
            let hash = |release: Option<&Release>| release.map(|release| release.container_hash.clone());
            hash(current_release(snapshot, user)) == hash(snapshot.desired(user).release)
        })
    }
}
