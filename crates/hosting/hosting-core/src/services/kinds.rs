//! Changes the kind of a project, and locks one that gets production's data. A lock is a fact about the project, not about
//! its releases, so it restarts nothing, and no deployment or rollback can lift it.

use std::collections::BTreeSet;

use host_proto::id::ProjectId;
use hosting_model::hosting::{Classification, Exemption, ProjectKind, ProjectSnapshot};
use scheduler::access::inherited::{guarded_ports, open_since_upgrade};
use scheduler::copy::lock;
use scheduler::exposure::ClosedPort;
use serde_json::json;
use server_base::clock;
use server_base::http::problem::ApiError;
use server_base::secrets::Sealer;
use store::{AuditEntry, StoreError};

use super::Services;
use super::allocate::{random, unsigned_millis};
use super::views::HostViewQuery;

/// The password of a locked project's login. It is derived, so only its hash is stored.
pub fn password(sealer: &Sealer, project: &str) -> String {
    format!("{:.20}", hex::encode(sealer.fingerprint("preview-password", project.as_bytes())))
}

/// Refuses to lock a project that has a way around the lock.
pub fn require_lockable(snapshot: &ProjectSnapshot) -> Result<(), ApiError> {
    let Some(obstacle) = lock::obstacle_in(snapshot) else { return Ok(()) };
    let name = &snapshot.project.name;
    Err(ApiError::conflict(format!("{name} cannot be locked for production's data: {obstacle}")))
}

impl Services {
    /// States the kind of a project, and creates the project if necessary. If `production` itself belongs to a project, so
    /// does this one.
    pub async fn set_kind(
        &self,
        name: &str,
        kind: ProjectKind,
        production: Option<&str>,
        entry: &AuditEntry,
    ) -> Result<(), StoreError> {
        let production = match production.filter(|_| kind != ProjectKind::Production) {
            Some(named) => {
                Some(self.store.classification(named).await?.production.unwrap_or(named.to_owned()))
            }
            None => None,
        };
        let production = production.filter(|production| production != name);
        let old = self.store.classification(name).await?;
        if old.stated == Some(kind) && old.production == production && old.exemption.is_none() {
            return Ok(());
        }
        let entry = entry.with(None, Some(json!({ "kind": kind, "production": production })));
        let change = move |classification: &mut Classification| {
            classification.stated = Some(kind);
            classification.production.clone_from(&production);
            classification.exemption = None;
        };
        self.classify(name, change, AuditEntry { action: "project.set-kind", ..entry }).await
    }

    /// Creates the project of an isolated copy.
    pub async fn reserve_copy(&self, name: &str, original: Option<&str>) -> Result<ProjectId, StoreError> {
        let production = original.map(str::to_owned);
        let change = move |classification: &mut Classification| {
            classification.stated = Some(ProjectKind::Copy);
            classification.production.clone_from(&production);
        };
        let now = clock::now();
        let id = ProjectId::generate(unsigned_millis(now), random()?);
        self.store.classify_project(id, name.to_owned(), change, None, now).await
    }

    /// Notes that a project gets production's data, which locks it unless it is production itself.
    pub async fn lock_project(&self, name: &str, entry: &AuditEntry) -> Result<(), ApiError> {
        let old = self.store.classification(name).await?;
        if old.password_hash.is_some() {
            return Ok(());
        }
        let password = password(&self.sealer, name);
        let hash = server_base::tasks::blocking(move || ingress::password::hash(&password)).await;
        let hash = hash.map_err(|error| ApiError::internal(&error))?;
        let hash =
            hash.ok_or_else(|| ApiError::conflict("the system has no randomness"))?.expose().to_owned();
        let change = move |classification: &mut Classification| {
            classification.password_hash = Some(hash.clone());
            classification.has_unlocked_data = false;
        };
        let entry = entry.with(None, Some(json!({ "locked": old.kind() != ProjectKind::Production })));
        Ok(self.classify(name, change, AuditEntry { action: "project.receive-data", ..entry }).await?)
    }

    /// The name of a host that does not enforce a project's lock yet.
    pub async fn host_without_lock(&self, snapshot: &ProjectSnapshot) -> Result<Option<String>, StoreError> {
        let hosts = self.host_views(&HostViewQuery::project_hosts(snapshot, false)).await?;
        if let Some(view) = lock::unconfirmed_host(snapshot, &hosts) {
            return Ok(Some(view.host.name.clone()));
        }
        let ingress = self.ingress.snapshot().await?;
        let mut reachable = ingress.hosts.iter().filter(|host| ingress.is_reachable(&host.id));
        Ok(reachable.find(|host| !self.live.has_reported(&host.id)).map(|host| host.name.clone()))
    }

    /// Describes what the projects that are older than kinds expose, and what closing them changes.
    pub async fn open_since_upgrade(&self) -> Result<Vec<String>, StoreError> {
        let ingress = self.ingress.snapshot().await?;
        let mut lines = BTreeSet::new();
        for claim in open_since_upgrade(&ingress.rows.domains, &ingress.rows.rules) {
            let (project, domain) = (&claim.project.project, claim.domain);
            let (kind, name) = (project.kind().as_str(), &project.name);
            let production = project.production().unwrap_or_default();
            lines.insert(format!(
                "{name}: the {kind} answers anyone at {domain}, and gets the access rules of {production}"
            ));
        }
        for snapshot in self.store.snapshots_without_secrets().await? {
            let project = &snapshot.project;
            let name = &project.name;
            if project.classification.has_unlocked_data && project.kind() != ProjectKind::Production {
                lines.insert(format!(
                    "{name}: the staging has another project's data, and is locked: {}",
                    lock::EFFECTS
                ));
            }
            if project.classification.exemption == Some(Exemption::Pending) {
                let guarded = guarded_ports(&snapshot, &ingress.rows.domains, &ingress.rows.rules);
                for ClosedPort { service, port, cause } in guarded.into_values() {
                    let owner = format!("{name}/{}", service.name);
                    lines.insert(format!(
                        "{owner}: port {}/{} {cause}, and closes to other machines",
                        port.host, port.protocol
                    ));
                }
            }
        }
        Ok(lines.into_iter().collect())
    }

    /// Treats the projects of [`Self::open_since_upgrade`] like new ones.
    pub async fn close_open_projects(&self, entry: &AuditEntry) -> Result<(), ApiError> {
        for snapshot in self.store.snapshots_without_secrets().await? {
            let project = &snapshot.project;
            if project.classification.has_unlocked_data && project.kind() != ProjectKind::Production {
                require_lockable(&snapshot)?;
                self.lock_project(&project.name, entry).await?;
            }
        }
        Ok(self.decide_open_projects(None, entry).await?)
    }

    /// Leaves the projects of [`Self::open_since_upgrade`] as they are, and no longer lists them.
    pub async fn keep_open_projects(&self, entry: &AuditEntry) -> Result<(), StoreError> {
        self.decide_open_projects(Some(Exemption::Kept), entry).await
    }

    async fn decide_open_projects(
        &self,
        decision: Option<Exemption>,
        entry: &AuditEntry,
    ) -> Result<(), StoreError> {
        for snapshot in self.store.snapshots_without_secrets().await? {
            let old = &snapshot.project.classification;
            if old.exemption != Some(Exemption::Pending) && !old.has_unlocked_data {
                continue;
            }
            let change = move |classification: &mut Classification| {
                if classification.exemption == Some(Exemption::Pending) {
                    classification.exemption = decision;
                }
                classification.has_unlocked_data = false;
            };
            let entry =
                entry.with(None, Some(json!({ "kind": old.kind(), "stays_open": decision.is_some() })));
            self.classify(&snapshot.project.name, change, AuditEntry { action: "project.set-kind", ..entry })
                .await?;
        }
        Ok(())
    }

    async fn classify(
        &self,
        name: &str,
        change: impl Fn(&mut Classification) + Send + 'static,
        entry: AuditEntry,
    ) -> Result<(), StoreError> {
        let now = clock::now();
        let id = ProjectId::generate(unsigned_millis(now), random()?);
        let entry = entry.with_object(format!("project/{name}"));
        let id = self.store.classify_project(id, name.to_owned(), change, Some(entry), now).await?;
        self.hub.projects_changed([name.to_owned()]);
        if self.store.project(id.as_str()).await?.is_none_or(|snapshot| snapshot.services.is_empty()) {
            return Ok(());
        }
        self.ingress.invalidate();
        // Any host may be an ingress.
        self.live.connected().iter().for_each(|host| self.live.state_changed(host));
        self.enqueue_reconcile(id);
        self.records_due.notify_one();
        Ok(())
    }
}
