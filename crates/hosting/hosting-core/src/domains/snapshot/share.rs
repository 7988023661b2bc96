//! Each ingress host's share of a snapshot. Routes and certificates are encoded once for all hosts that see them alike.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::sync::{Arc, Mutex, OnceLock, Weak};

use host_proto::DesiredState;
use host_proto::desired::{Certificate, HttpRoute, Ingress};
use host_proto::encoded::{Item, List, ListCache, Shared};
use host_proto::id::HostId;
use hosting_model::hosting::Replica;
use scheduler::mesh::Topology;
use scheduler::telemetry::exports;
use server_base::lock;
use server_base::secrets::Sealer;

use super::{Snapshot, own_address};
use crate::domains::certificates;

/// What has been encoded from a snapshot. A later one keeps it if its routes, exports and certificates are the same.
#[derive(Debug, Default)]
pub(super) struct Encoded {
    routes: Mutex<Routes>,
    /// Weak, so that the keys are decrypted only while a state that has them waits to be sent.
    certificates: Mutex<Weak<List>>,
    has_exports: OnceLock<bool>,
    last_routes: Arc<Mutex<ListCache<HttpRoute>>>,
}

impl Encoded {
    /// What a snapshot with other backends or exports can keep.
    pub(super) fn rerouted(&self) -> Arc<Self> {
        Arc::new(Self {
            certificates: Mutex::new(lock(&self.certificates).clone()),
            last_routes: self.last_routes.clone(),
            ..Self::default()
        })
    }
}

/// Routes as they are encoded for one topology.
#[derive(Debug, Default)]
struct Routes {
    topology: Weak<Topology>,
    /// The routes by mesh addresses, and the hosts that reach a replica of their own by another address.
    meshed: Option<(Arc<List>, BTreeSet<HostId>)>,
    /// Those of the last host that could not use `meshed`.
    other: Option<(HostId, Arc<List>)>,
}

impl Snapshot {
    /// Adds the ingress to the desired state of an ingress host. Its routes and certificates go to `shared`.
    pub(crate) fn add_to_desired_state(
        &self,
        host: &HostId,
        sealer: &Sealer,
        topology: &Arc<Topology>,
        state: &mut DesiredState,
        shared: &mut Shared,
    ) {
        let Ok(at) = self.hosts.binary_search_by(|it| it.id.cmp(host)) else { return };
        let (settings, projects) = (&self.rows.settings, &self.rows.domains.projects);
        // A host that has just reconnected may still be offline in this snapshot.
        let is_up = |other: &HostId| other == host || self.is_reachable(other);
        let address = |it: &Replica| topology.replica_ip(host, it).filter(|_| is_up(&it.host_id));
        let has_exports =
            self.encoded.has_exports.get_or_init(|| !exports(projects, None, own_address).is_empty());
        let ingress = Ingress {
            http_port: settings.http_port,
            https_port: settings.https_port,
            access_log: settings.access_log,
            trusted_proxies: settings.trusted_proxies.clone(),
            acme_thumbprint: self.account.as_ref().map(|it| it.thumbprint.clone()).unwrap_or_default(),
            routes: Vec::new(),
            exports: if *has_exports {
                exports(projects, self.hosts.get(at), address)
            } else {
                BTreeMap::new()
            },
            acme: self.acme(host, sealer),
        };
        state.ingress = Some(ingress);
        shared.http_routes = Some(self.routes_for(host, topology, address));
        shared.certificates = Some(self.encode_certificates(sealer));
    }

    /// `address` is where `host` reaches a replica.
    fn routes_for(
        &self,
        host: &HostId,
        topology: &Arc<Topology>,
        address: impl Fn(&Replica) -> Option<Ipv4Addr>,
    ) -> Arc<List> {
        let mut routes = lock(&self.encoded.routes);
        if !routes.topology.ptr_eq(&Arc::downgrade(topology)) {
            *routes = Routes { topology: Arc::downgrade(topology), ..Routes::default() };
        }
        if topology.is_member(host) && topology.members().len() > 1 {
            let (list, exceptions) = routes.meshed.get_or_insert_with(|| self.meshed_routes(topology));
            if !exceptions.contains(host) {
                return list.clone();
            }
        }
        routes.other.take_if(|(other, _)| *other != *host);
        routes.other.get_or_insert_with(|| (host.clone(), self.encode_routes(address))).1.clone()
    }

    fn meshed_routes(&self, topology: &Topology) -> (Arc<List>, BTreeSet<HostId>) {
        let exceptions = RefCell::new(BTreeSet::new());
        let list = self.encode_routes(|replica| {
            let ip =
                topology.mesh_ip(replica.addresses.first()?).filter(|_| self.is_reachable(&replica.host_id));
            if ip != own_address(replica) {
                exceptions.borrow_mut().insert(replica.host_id.clone());
            }
            ip
        });
        (list, exceptions.into_inner())
    }

    fn encode_routes(&self, address: impl Fn(&Replica) -> Option<Ipv4Addr>) -> Arc<List> {
        let routes = scheduler::ingress::routes(&self.rows.domains, address);
        let routes = scheduler::access::inherited::apply(routes, &self.rows.rules);
        let routes = scheduler::access::apply_rules(routes, &self.rows.rules);
        lock(&self.encoded.last_routes).encode(&routes)
    }

    fn encode_certificates(&self, sealer: &Sealer) -> Arc<List> {
        let mut cached = lock(&self.encoded.certificates);
        let list = cached.upgrade().unwrap_or_else(|| {
            List::new(self.rows.certificates.iter().filter_map(|it| {
                let (id, names) = (it.id.clone(), self.served.get(&it.id)?.clone());
                let key_pem = certificates::open(sealer, &it.sealed_as(), self.rows.keys.get(&it.id)?)?;
                Some(Item::element(&Certificate { id, names, chain_pem: it.chain_pem.clone(), key_pem }))
            }))
        });
        *cached = Arc::downgrade(&list);
        list
    }
}
