//! A point-in-time view of what the ingress hosts serve, and each host's share of it. Keys stay sealed until they are
//! sent.

mod share;

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use host_proto::desired::{Acme, AcmeOrder, HttpRoute};
use host_proto::id::{CertificateId, HostId, ProjectId};
use host_proto::message::Facts;
use hosting_model::hosting::ingress::{Domains, Order};
use hosting_model::hosting::{Host, ProjectKind, ProjectSnapshot, Replica};
use hosting_store::Store;
use hosting_store::ingress::IngressRows;
use model::{RunningTime, WallTime};
use scheduler::certificates::{CertificateInputs, best, preview_names, primary};
use server_base::clock;
use server_base::secrets::Sealer;
use store::StoreError;

use super::certificates::{self, Account};
use crate::guard::Guard;
use crate::live::LiveHosts;

#[derive(Debug)]
pub struct Snapshot {
    pub rows: IngressRows,
    /// The ingress hosts, sorted by ID; none while there is no domain.
    pub hosts: Arc<Vec<Host>>,
    pub primary: Option<HostId>,
    /// The addresses of the ingress hosts.
    addresses: Arc<Vec<IpAddr>>,
    /// All hosts; `None` while there is no domain.
    all_hosts: Option<Arc<Vec<Host>>>,
    /// The names that each certificate is served for.
    served: Arc<BTreeMap<CertificateId, Vec<String>>>,
    reachable: Arc<BTreeMap<HostId, bool>>,
    account: Option<Arc<Account>>,
    deadline: Option<RunningTime>,
    encoded: Arc<share::Encoded>,
    /// The same allocation until a rebuild, and so at most until manual domains or access rules change.
    pub(crate) revision: Arc<()>,
}

/// A replica's address on its own host.
pub fn own_address(replica: &Replica) -> Option<Ipv4Addr> {
    replica.addresses.first().map(|it| it.ip)
}

/// The label that sets a host's public address.
const PUBLIC_ADDRESS_LABEL: &str = "public-address";

/// The addresses that DNS should point to. Behind one-to-one NAT, a host does not know its own; `observed` is where its
/// connection to the server came from.
pub fn addresses(host: &Host, observed: Option<IpAddr>) -> Vec<IpAddr> {
    let set = host.labels.get(PUBLIC_ADDRESS_LABEL).and_then(|text| text.parse().ok());
    set.map_or_else(|| found_addresses(&host.facts, observed), |address| vec![address])
}

fn found_addresses(facts: &Facts, observed: Option<IpAddr>) -> Vec<IpAddr> {
    let mut public = facts.public_ips.clone();
    // A host behind NAT can have a public IPv6 address.
    if !public.iter().any(IpAddr::is_ipv4) {
        public.extend(observed.filter(|address| address.is_ipv4() && host_proto::net::is_public(address)));
    }
    if public.is_empty() { facts.private_ips.clone() } else { public }
}

async fn addresses_of_all(store: &Store, hosts: &[Host]) -> Result<Vec<IpAddr>, StoreError> {
    if hosts.is_empty() {
        return Ok(Vec::new());
    }
    let members = store.mesh_hosts().await?;
    let observed: BTreeMap<_, _> =
        members.iter().filter_map(|member| Some((&member.host.id, member.observed_ip?))).collect();
    Ok(hosts.iter().flat_map(|host| addresses(host, observed.get(&host.id).copied())).collect())
}

fn has_same_exports(one: &[Arc<ProjectSnapshot>], other: &[Arc<ProjectSnapshot>]) -> bool {
    use scheduler::telemetry::exports;
    exports(one, None, own_address) == exports(other, None, own_address)
}

impl Snapshot {
    /// Builds a snapshot from the store, after persisting any certificate decisions that are due.
    pub(super) async fn build(
        store: &Store,
        sealer: &Sealer,
        live: &LiveHosts,
        guard: &Guard,
        suggested: &BTreeMap<CertificateId, WallTime>,
    ) -> Result<Self, StoreError> {
        loop {
            let (mut rows, now) = (store.ingress().await?, clock::now());
            guard.keep_domains(&mut rows.domains).await?;
            super::exposure::list_open_ports(store, &mut rows).await?;
            for certificate in Arc::make_mut(&mut rows.certificates) {
                certificate.suggested_renewal = suggested.get(&certificate.id).copied();
            }
            let all_hosts =
                if rows.domains.claims().is_empty() { None } else { Some(store.host_profiles().await?) };
            let all = all_hosts.clone().unwrap_or_default();
            let reachable: BTreeMap<_, _> =
                all.iter().map(|it| (it.id.clone(), live.is_reachable(&it.id))).collect();
            let is_up = |host: &HostId| reachable.get(host) == Some(&true);
            let hosts: Vec<Host> = scheduler::ingress::hosts(&all).into_iter().cloned().collect();
            let routes = scheduler::ingress::routes(&rows.domains, |it| {
                own_address(it).filter(|_| is_up(&it.host_id))
            });
            let https_names = |of_previews: bool| -> BTreeSet<&str> {
                let chosen = routes.iter().filter(|(claim, _)| {
                    (claim.project.project.kind() == ProjectKind::Preview) == of_previews
                });
                chosen
                    .filter(|(_, route)| route.domain.https)
                    .map(|(_, route)| route.domain.name.as_str())
                    .collect()
            };
            let (names, of_previews) = (https_names(false), https_names(true));
            let for_previews = preview_names(
                &of_previews,
                &rows.certificates,
                rows.settings.dns.as_ref(),
                clock::to_wall(now),
            );
            let ordered = names.iter().copied().chain(for_previews.iter().map(String::as_str)).collect();
            let candidates: Vec<_> = hosts.iter().map(|it| it.id.clone()).filter(is_up).collect();
            let inputs = CertificateInputs {
                names: &ordered,
                certificates: &rows.certificates,
                orders: &rows.orders,
                directory: &rows.settings.acme_directory,
                dns: rows.settings.dns.as_ref(),
                hosts: &candidates,
                calendar: &clock::calendar(),
            };
            let writes: Vec<_> = inputs.decide(now).into_iter().map(certificates::to_write).collect();
            if !writes.is_empty() {
                certificates::raise_failures(store, &rows, &writes).await?;
                store.write_ingress(writes, None).await?;
                continue;
            }
            let mut served: BTreeMap<_, Vec<_>> = BTreeMap::new();
            for name in names.union(&of_previews) {
                if let Some(certificate) = best(&rows.certificates, name, clock::to_wall(now)) {
                    served.entry(certificate.id.clone()).or_default().push((*name).to_owned());
                }
            }
            // Even without HTTPS, the ingress answers the challenges of a server on its machine.
            let account = if routes.is_empty() { None } else { Account::load(store, sealer).await? };
            let (deadline, primary) =
                (inputs.next_deadline(now), primary(&candidates, &rows.orders).cloned());
            let addresses = Arc::new(addresses_of_all(store, &hosts).await?);
            let (hosts, served, reachable) = (Arc::new(hosts), Arc::new(served), Arc::new(reachable));
            let (account, encoded) = (account.map(Arc::new), Arc::default());
            return Ok(Self {
                rows,
                hosts,
                primary,
                addresses,
                all_hosts,
                served,
                reachable,
                account,
                deadline,
                encoded,
                revision: Arc::new(()),
            });
        }
    }

    /// Replaces the projects that have changed, and names those whose routes or exports differ. Returns `None` if a
    /// rebuild is needed, because hosts or domains have changed.
    pub(super) async fn refresh(
        self: &Arc<Self>,
        store: &Store,
        live: &LiveHosts,
        guard: &Guard,
    ) -> Result<Option<(Arc<Self>, Vec<String>)>, StoreError> {
        let (mut domains, hosts) = (store.domains().await?, store.host_profiles().await?);
        let old = &self.rows.domains;
        if guard.may_keep_domains(old, &domains) {
            guard.keep_domains(&mut domains).await?;
        }
        if self.is_outdated(live, clock::now())
            || self.all_hosts.as_ref().is_some_and(|it| !Arc::ptr_eq(it, &hosts))
            || old.projects.len() != domains.projects.len()
            || old.manual != domains.manual
        {
            return Ok(None);
        }
        let (mut is_same, mut rerouted) = (true, Vec::new());
        for (before, after) in old.projects.iter().zip(&domains.projects).filter(|(a, b)| !Arc::ptr_eq(a, b))
        {
            let (was, is) = (old.of_project(before), old.of_project(after));
            let (old_routes, new_routes) = (self.routes(&was), self.routes(&is));
            let has_same_domains =
                old_routes.iter().map(|it| &it.domain).eq(new_routes.iter().map(|it| &it.domain));
            if before.project.id != after.project.id || !has_same_domains {
                return Ok(None);
            }
            is_same = false;
            if old_routes != new_routes || !has_same_exports(&was.projects, &is.projects) {
                rerouted.push(after.project.name.clone());
            }
        }
        if is_same {
            return Ok(Some((self.clone(), rerouted)));
        }
        let new = Self {
            rows: IngressRows { domains, ..self.rows.clone() },
            hosts: self.hosts.clone(),
            primary: self.primary.clone(),
            addresses: self.addresses.clone(),
            all_hosts: self.all_hosts.clone(),
            served: self.served.clone(),
            reachable: self.reachable.clone(),
            account: self.account.clone(),
            deadline: self.deadline,
            revision: self.revision.clone(),
            encoded: if rerouted.is_empty() { self.encoded.clone() } else { self.encoded.rerouted() },
        };
        Ok(Some((Arc::new(new), rerouted)))
    }

    /// The routes of one project.
    pub(super) fn routes_of(&self, id: &ProjectId) -> Vec<HttpRoute> {
        let domains = &self.rows.domains;
        let project = domains.projects.iter().find(|it| it.project.id == *id);
        project.map(|it| self.routes(&domains.of_project(it))).unwrap_or_default()
    }

    /// Routes before per-host mesh address translation.
    fn routes(&self, domains: &Domains) -> Vec<HttpRoute> {
        let address = |it: &Replica| own_address(it).filter(|_| self.is_reachable(&it.host_id));
        scheduler::ingress::routes(domains, address).into_iter().map(|(_, route)| route).collect()
    }

    /// The certificates that are served.
    pub fn served(&self) -> impl Iterator<Item = &hosting_model::hosting::ingress::Certificate> {
        self.rows.certificates.iter().filter(|it| self.served.contains_key(&it.id))
    }

    /// The served certificates that the current CA issued.
    pub(super) fn renewable(&self) -> impl Iterator<Item = &hosting_model::hosting::ingress::Certificate> {
        self.served().filter(|it| it.acme_directory.as_ref() == Some(&self.rows.settings.acme_directory))
    }

    pub fn is_reachable(&self, host: &HostId) -> bool {
        self.reachable.get(host) == Some(&true)
    }

    pub(super) fn is_outdated(&self, live: &LiveHosts, now: RunningTime) -> bool {
        self.deadline.is_some_and(|at| at <= now)
            || self.reachable.iter().any(|(host, was)| live.is_reachable(host) != *was)
    }

    pub(super) fn is_equivalent(&self, other: &Self) -> bool {
        (&self.served, &self.rows.settings, &self.rows.orders)
            == (&other.served, &other.rows.settings, &other.rows.orders)
            && self.routes(&self.rows.domains) == other.routes(&other.rows.domains)
            && self.rows.rules == other.rows.rules
            && has_same_exports(&self.rows.domains.projects, &other.rows.domains.projects)
            && self.hosts.iter().map(|it| &it.id).eq(other.hosts.iter().map(|it| &it.id))
    }

    /// The open attempt of an order, and its host.
    pub(super) fn attempt<'a>(&self, order: &'a Order) -> Option<(&'a HostId, AcmeOrder)> {
        let (id, host) = order.attempt.as_ref()?;
        let old = self.renewable().find(|it| it.covers(&order.name));
        let replaces = old.and_then(|it| ingress::acme::renewal::identifier(&it.chain_pem));
        Some((host, AcmeOrder { cert_id: id.clone(), name: order.name.clone(), replaces }))
    }

    /// A host receives the account key only while it has orders. DNS-01 orders are handled by the server.
    fn acme(&self, host: &HostId, sealer: &Sealer) -> Option<Acme> {
        let by_http =
            |it: &&Order| self.rows.settings.dns.as_ref().is_none_or(|dns| dns.zone_of(&it.name).is_none());
        let is_assigned = |it: &&Order| it.attempt.as_ref().is_some_and(|(_, assigned)| assigned == host);
        let assigned = self.rows.orders.iter().filter(is_assigned).filter(by_http);
        let orders: Vec<_> = assigned.filter_map(|it| Some(self.attempt(it)?.1)).collect();
        if orders.is_empty() { None } else { Some(Acme { orders, ..self.account(sealer)? }) }
    }

    /// The ACME account, without orders.
    pub(super) fn account(&self, sealer: &Sealer) -> Option<Acme> {
        self.with_account(self.account.as_deref()?, sealer)
    }

    pub(super) fn with_account(&self, account: &Account, sealer: &Sealer) -> Option<Acme> {
        let settings = &self.rows.settings;
        Some(Acme {
            directory_url: settings.acme_directory.clone(),
            ca_pem: settings.acme_ca_pem.clone(),
            email: settings.acme_email.clone(),
            account_key_pem: account.key(sealer)?,
            // The CA connects to port 80, whichever port that is mapped to.
            check_port: settings.dns_check.then_some(80),
            addresses: self.addresses.to_vec(),
            orders: Vec::new(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_host_behind_nat_has_the_public_address_that_it_connects_from() {
        let ip = |text: &str| text.parse::<IpAddr>().unwrap();
        let facts = Facts { private_ips: vec![ip("172.31.0.5")], ..Facts::default() };
        assert_eq!(found_addresses(&facts, Some(ip("3.0.0.1"))), [ip("3.0.0.1")]);
        assert_eq!(found_addresses(&facts, Some(ip("10.0.0.1"))), facts.private_ips);
        let facts = Facts { public_ips: vec![ip("3.0.0.2")], ..facts };
        assert_eq!(found_addresses(&facts, Some(ip("3.0.0.1"))), facts.public_ips);
    }
}
