//! After the database has lost changes: imports the newer records of held hosts, and releases the hosts that then run
//! exactly what the database has. Anything else keeps its hold.

use std::collections::BTreeSet;

use host_proto::id::{HostId, ProjectId};
use hosting_model::hosting::Host;
use hosting_store::project_records::{Import, ProjectRecord};
use hosting_store::recovery::RecoveryProgress;
use scheduler::Presence;
use server_base::http::problem::ApiError;
use server_base::{clock, error_chain};
use store::{AuditEntry, StoreError};

use super::host_records::{HostRecords, NEWEST_HOST};
use super::{Replicator, digest, is_at_rest};
use crate::holds::{host_effects, release_host};

/// One version of a project's record on one host.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct KeptVersion {
    host: HostId,
    project: ProjectId,
    version: String,
}

impl Replicator {
    pub(super) async fn catch_up(&mut self) -> Result<(), ApiError> {
        if !self.any_host_is_held() {
            self.fetched.clear();
            return Ok(());
        }
        let store = self.context.store.clone();
        let mut holds = store.host_holds(None).await?;
        holds.retain(|hold| hold.since.is_some() && !hold.discarded);
        let unanswered: BTreeSet<_> = holds.into_iter().map(|hold| hold.host_id).collect();
        let mut hosts = Vec::new();
        for summary in store.host_summaries().await? {
            hosts.extend(store.host(summary.id.as_str()).await?);
        }
        for host in &unanswered {
            self.import_from(host, &hosts).await;
        }
        self.resume_states(&hosts, &store.recovery_progress().await?);
        if !self.knows_all_that_runs(&hosts) {
            return Ok(());
        }
        for host in hosts.iter().filter(|host| unanswered.contains(&host.id)) {
            if self.may_release(host).await? {
                let details = serde_json::json!({ "adopting": false });
                let entry = AuditEntry::system(clock::now(), "host.change", format!("host/{}", host.name));
                release_host(&self.context, host, entry.with(None, Some(details))).await?;
                tracing::info!(host = %host.id, "host {} runs what the database has", host.name);
            }
        }
        Ok(())
    }

    /// The versions on a host that the database has never had.
    fn unknown_versions(&self, records: &HostRecords) -> Vec<KeptVersion> {
        let mut unknown = Vec::new();
        for (project, version) in records.projects() {
            if self.lineages.get(&project).is_none_or(|lineage| !lineage.has(version)) {
                unknown.push(KeptVersion {
                    host: records.host.clone(),
                    project,
                    version: version.to_owned(),
                });
            }
        }
        unknown
    }

    async fn import_from(&mut self, host: &HostId, hosts: &[Host]) {
        let Some(records) = self.by_host.get(host) else { return };
        for kept in self.unknown_versions(records) {
            // A failed request ends this attempt.
            if !self.by_host.get(host).is_some_and(HostRecords::is_listed) {
                return;
            }
            let is_first_attempt = !self.fetched.contains_key(&kept);
            let Some(record) = self.fetch(&kept).await else { continue };
            let id = &kept.project;
            if let Err(error) = self.import(id, record, hosts).await
                && is_first_attempt
            {
                tracing::warn!(%host, error = %error_chain(&error), "cannot import project {id} yet; see muster approve");
            }
        }
    }

    /// Reads a record from its host, once.
    async fn fetch(&mut self, kept: &KeptVersion) -> Option<ProjectRecord> {
        if let Some(known) = self.fetched.get(kept) {
            return known.clone();
        }
        let records = self.by_host.get_mut(&kept.host)?;
        let record = records.read(&self.context.services, &kept.project, &kept.version).await;
        // Only the content is sealed, so a host could offer it under another version's name.
        let record = record.filter(|record| record.lineage.newest() == kept.version);
        if records.is_listed() {
            self.fetched.insert(kept.clone(), record.clone());
        }
        record
    }

    async fn import(
        &mut self,
        id: &ProjectId,
        record: ProjectRecord,
        hosts: &[Host],
    ) -> Result<(), StoreError> {
        let services = &self.context.services;
        let (project, expected) = services.store.record_content(id.clone()).await?;
        let is_behind = match (&project, self.lineages.get(id)) {
            (Some(project), Some(own)) => {
                is_at_rest(project) && own.digest == digest(&expected) && own.is_behind(&record.lineage)
            }
            (None, None) => true,
            // It was deleted, or has never been at rest.
            _ => false,
        };
        if !is_behind {
            return Err(StoreError::Changed("project"));
        }
        let lost_at = self.context.history.lost_at();
        let follows = |host: &&Host| services.follows_database(host, lost_at);
        let following = hosts.iter().filter(follows).map(|host| host.id.clone()).collect();
        // The clock skips to the record's time. Nobody could restore from the trash during the skipped time.
        let (written_at, _) = record.written_at;
        let skipped = written_at.since(clock::now());
        if !skipped.is_zero() {
            services.store.postpone_trash(skipped).await?;
        }
        clock::recall(&services.store, record.written_at).await?;
        let imported = services
            .import_project(Import { project: id.clone(), record, expected, following, at: clock::now() })
            .await;
        self.lineages = services.store.lineages().await?;
        imported?;
        // The rows that an import keeps are no change that another host's record would have to know.
        let (_, content) = services.store.record_content(id.clone()).await?;
        let lineage = self.lineages.entry(id.clone()).or_default();
        lineage.digest = digest(&content);
        services.store.put_lineage(id.clone(), lineage.clone()).await
    }

    /// Lets held hosts be sent states again, once every host that may have a newer record has been asked.
    fn resume_states(&self, hosts: &[Host], progress: &RecoveryProgress) {
        if hosts.iter().any(|host| self.is_yet_to_be_asked(host)) {
            return;
        }
        for host in self.by_host.keys().filter(|host| !progress.taking_over.contains_key(*host)) {
            self.context.services.live.with_entry(host, |entry| entry.state.has_caught_up = true);
        }
    }

    fn is_yet_to_be_asked(&self, host: &Host) -> bool {
        let live = &self.context.services.live;
        if live.presence(&host.id) == Presence::Awaited {
            // A host that has never connected has no records, and the real server's hosts never connect to a drill.
            return host.last_seen.is_some() && !self.context.history.is_drill();
        }
        live.supports(&host.id, host_proto::records::FEATURE) && !self.by_host.contains_key(&host.id)
    }

    /// A held host also keeps its routes to other hosts, so none is released while the database may lack their targets.
    fn knows_all_that_runs(&self, hosts: &[Host]) -> bool {
        let mut held = self.by_host.values().filter(|records| records.is_held);
        hosts.iter().all(|host| self.knows_containers(host))
            && held.all(|records| self.knows_records(records, hosts))
    }

    fn knows_containers(&self, host: &Host) -> bool {
        let live = &self.context.services.live;
        match live.presence(&host.id) {
            Presence::Online if host.adopting => {
                live.has_reported(&host.id) && live.status(&host.id).unknown_replicas == 0
            }
            Presence::Online => live.is_compared(&host.id),
            Presence::Awaited => host.last_seen.is_none(),
            Presence::Offline => true,
        }
    }

    fn knows_records(&self, records: &HostRecords, hosts: &[Host]) -> bool {
        if !records.is_listed() || !self.unknown_versions(records).is_empty() {
            return false;
        }
        // A host that joined in the lost history may run anything.
        let mut newest = records.versions().filter(|(subject, _)| *subject == NEWEST_HOST);
        newest.all(|(_, id)| hosts.iter().any(|host| host.id.as_str() == id))
    }

    /// Whether releasing a host changes nothing, and each of its projects has a record to show that.
    async fn may_release(&self, host: &Host) -> Result<bool, ApiError> {
        let Some(records) = self.by_host.get(&host.id) else { return Ok(false) };
        if !records.is_held || records.versions().next().is_none() {
            return Ok(false);
        }
        // Recovery releases a new machine, once it has checked its volumes.
        if self.context.store.recovery_progress().await?.unchecked.contains_key(&host.id) {
            return Ok(false);
        }
        let recorded: BTreeSet<_> =
            self.by_host.values().flat_map(HostRecords::projects).map(|(id, _)| id).collect();
        for snapshot in self.context.store.projects_on(host.id.clone()).await? {
            if !is_at_rest(&snapshot) || !recorded.contains(&snapshot.project.id) {
                return Ok(false);
            }
        }
        Ok(host_effects(&self.context, host).await?.is_empty())
    }
}
