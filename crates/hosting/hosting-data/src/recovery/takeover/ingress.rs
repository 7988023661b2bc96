//! Imports what ingress hosts serve besides domains: ports, access rules and certificates. A name that another project
//! of this server has is left alone.

use std::collections::{BTreeMap, BTreeSet};

use host_proto::desired::{AccessRules, Certificate, Ingress};
use host_proto::id::HostId;
use hosting_core::domains::certificates;
use hosting_model::hosting::ingress::{Rules, Settings, name_covers};
use hosting_store::ingress::{IngressRows, IngressWrite};
use store::StoreError;

use super::Arrival;
use crate::Context;

pub(super) struct Served<'a> {
    /// One host's settings, if this server has no domain that they would affect.
    settings: Option<&'a Ingress>,
    rules: BTreeMap<&'a str, &'a [AccessRules]>,
    certificates: Vec<&'a Certificate>,
    /// The names of other projects.
    foreign: BTreeSet<String>,
}

impl<'a> Served<'a> {
    pub(super) async fn new(context: &Context, arrivals: &'a [Arrival]) -> Result<Self, StoreError> {
        let domains = context.store.domains().await?;
        let is_arriving = |id: &HostId| arrivals.iter().any(|arrival| arrival.host.id == *id);
        let mut foreign = BTreeSet::new();
        for claim in domains.claims() {
            // Only an interrupted import has added a project that is on these hosts alone.
            let hosts = claim.project.hosts();
            if hosts.is_empty() || !hosts.into_iter().all(is_arriving) {
                foreign.insert(claim.domain.name.clone());
            }
        }
        let mut served = Self { settings: None, rules: BTreeMap::new(), certificates: Vec::new(), foreign };
        for state in arrivals.iter().map(|arrival| &arrival.handover.state) {
            let Some(ingress) = &state.ingress else { continue };
            served.settings = served.foreign.is_empty().then_some(ingress);
            served.certificates.extend(&state.certificates);
            for route in ingress.routes.iter().filter(|route| !route.rules.is_empty()) {
                served.rules.insert(&route.domain.name, &route.rules);
            }
        }
        Ok(served)
    }

    fn is_foreign(&self, pattern: &str) -> bool {
        self.foreign.iter().any(|name| name_covers(pattern, name))
    }

    /// Stores the settings, and the rules that apply to each name unless the stored ones come to the same.
    pub(super) async fn protect(&self, context: &Context) -> Result<(), StoreError> {
        context.services.ingress.update(|rows| Ok((self.rule_writes(rows), None))).await
    }

    fn rule_writes(&self, rows: &IngressRows) -> Vec<IngressWrite> {
        let mut writes = Vec::new();
        if let Some(sent) = self.settings {
            writes.push(IngressWrite::Settings(Settings {
                http_port: sent.http_port,
                https_port: sent.https_port,
                access_log: sent.access_log,
                trusted_proxies: sent.trusted_proxies.clone(),
                ..rows.settings.clone()
            }));
        }
        for (&name, &rules) in &self.rules {
            if self.is_foreign(name) || scheduler::access::effective(&rows.rules, name) == rules {
                continue;
            }
            for access in rules {
                let set =
                    Rules { name: name.to_owned(), inherit: false, access: access.clone(), scope: None };
                writes.push(IngressWrite::Rules(set));
            }
        }
        writes
    }

    /// Adds those that no record had. Whether they were uploaded is unknown, so this server's CA renews them.
    pub(super) async fn add_certificates(&self, context: &Context) -> Result<(), StoreError> {
        context.services.ingress.update(|rows| Ok((self.certificate_writes(context, rows), None))).await
    }

    fn certificate_writes(&self, context: &Context, rows: &IngressRows) -> Vec<IngressWrite> {
        let mut known: BTreeSet<_> = rows.certificates.iter().map(|stored| stored.id.clone()).collect();
        let mut writes = Vec::new();
        for sent in &self.certificates {
            if !known.insert(sent.id.clone()) {
                continue;
            }
            let sealed =
                certificates::seal(&context.sealer, sent.id.clone(), &sent.chain_pem, sent.key_pem.expose());
            // One that has expired is ordered again.
            let Ok((mut certificate, key)) = sealed else { continue };
            certificate.names.retain(|name| !self.is_foreign(name));
            certificate.acme_directory = Some(rows.settings.acme_directory.clone());
            if !certificate.names.is_empty() {
                writes.push(IngressWrite::AddCertificate(certificate, key));
            }
        }
        writes
    }
}
