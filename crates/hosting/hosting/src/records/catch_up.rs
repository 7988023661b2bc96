//! After the database has lost changes: imports the newer records of held hosts, and releases the hosts that then run
//! exactly what the database has. Anything else keeps its hold.

use std::collections::BTreeSet;

use host_proto::id::{HostId, ProjectId};
use hosting_model::hosting::Host;
use hosting_store::project_records::{Import, ProjectRecord};
use scheduler::Presence;
use server_base::http::problem::ApiError;
use server_base::{clock, error_chain};
use store::{AuditEntry, StoreError};

use super::shelf::{NEWEST_HOST, Shelf};
use super::{Keeper, digest, is_at_rest};
use crate::holds::{host_effects, release_host};

impl Keeper {
    pub(super) async fn catch_up(&mut self) -> Result<(), ApiError> {
        if self.shelves.values().all(|it| !it.is_held) {
            self.fetched.clear();
            return Ok(());
        }
        let store = self.context.store.clone();
        let mut holds = store.host_holds(None).await?;
        holds.retain(|it| it.since.is_some() && !it.discarded);
        let unanswered: BTreeSet<_> = holds.into_iter().map(|it| it.host_id).collect();
        let mut hosts = Vec::new();
        for summary in store.host_summaries().await? {
            hosts.extend(store.host(summary.id.as_str()).await?);
        }
        for host in &unanswered {
            self.import_from(host, &hosts).await;
        }
        self.resume_states(&hosts);
        if !self.knows_all_that_runs(&hosts) {
            return Ok(());
        }
        for host in hosts.iter().filter(|it| unanswered.contains(&it.id)) {
            if self.matches(host).await? {
                let details = serde_json::json!({ "adopting": false });
                let entry = AuditEntry::system(clock::now(), "host.change", format!("host/{}", host.name));
                release_host(&self.context, host, entry.with(None, Some(details))).await?;
                tracing::info!(host = %host.id, "host {} runs what the database has", host.name);
            }
        }
        Ok(())
    }

    /// The projects and versions on a shelf that the database has never had.
    fn unknown_versions(&self, shelf: &Shelf) -> Vec<(ProjectId, String)> {
        let unknown =
            shelf.projects().filter(|(id, version)| !self.lineages.get(id).is_some_and(|it| it.has(version)));
        unknown.map(|(id, version)| (id, version.to_owned())).collect()
    }

    async fn import_from(&mut self, host: &HostId, hosts: &[Host]) {
        for key in self.shelves.get(host).map(|it| self.unknown_versions(it)).unwrap_or_default() {
            let Some(shelf) = self.shelves.get_mut(host).filter(|it| it.is_listed()) else { return };
            let (id, version) = &key;
            let key = (host.clone(), id.clone(), version.clone());
            let record = match self.fetched.get(&key) {
                Some(known) => known.clone(),
                None => shelf
                    .read(&self.context.services, id, version)
                    .await
                    .filter(|it| it.lineage.newest() == version),
            };
            let is_new = shelf.is_listed() && self.fetched.insert(key, record.clone()).is_none();
            if let Some(record) = record
                && let Err(error) = self.import(id, record, hosts).await
                && is_new
            {
                tracing::warn!(%host, error = %error_chain(&error), "cannot import project {id} yet; see muster holds");
            }
        }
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
        let follows = |it: &&Host| services.follows_database(it, lost_at);
        let following = hosts.iter().filter(follows).map(|it| it.id.clone()).collect();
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
    fn resume_states(&self, hosts: &[Host]) {
        let live = &self.context.services.live;
        let is_expected = |host: &Host| match live.presence(&host.id) {
            Presence::Awaited => host.last_seen.is_some(),
            _ => {
                live.supports(&host.id, host_proto::records::FEATURE) && !self.shelves.contains_key(&host.id)
            }
        };
        if !hosts.iter().any(is_expected) {
            self.shelves
                .keys()
                .for_each(|host| live.with_entry(host, |entry| entry.state.has_caught_up = true));
        }
    }

    /// A held host also keeps its routes to other hosts, so none is released while the database may lack their targets.
    fn knows_all_that_runs(&self, hosts: &[Host]) -> bool {
        let live = &self.context.services.live;
        let is_accounted_for = |host: &Host| match live.presence(&host.id) {
            Presence::Online if host.adopting => {
                live.has_reported(&host.id) && live.status(&host.id).unknown_replicas == 0
            }
            Presence::Online => live.is_compared(&host.id),
            Presence::Awaited => host.last_seen.is_none(),
            Presence::Offline => true,
        };
        let is_known = |shelf: &Shelf| {
            let mut newest = shelf.records().filter(|(subject, _)| *subject == NEWEST_HOST);
            shelf.is_listed()
                && self.unknown_versions(shelf).is_empty()
                && newest.all(|(_, id)| hosts.iter().any(|it| it.id.as_str() == id))
        };
        hosts.iter().all(is_accounted_for) && self.shelves.values().filter(|it| it.is_held).all(is_known)
    }

    /// Whether releasing a host changes nothing, and each of its projects has a record to show that.
    async fn matches(&self, host: &Host) -> Result<bool, ApiError> {
        if !self.shelves.get(&host.id).is_some_and(|it| it.is_held && it.records().next().is_some()) {
            return Ok(false);
        }
        let recorded: BTreeSet<_> = self.shelves.values().flat_map(Shelf::projects).map(|it| it.0).collect();
        let projects = self.context.store.projects_on(host.id.clone()).await?;
        Ok(projects.iter().all(|it| is_at_rest(it) && recorded.contains(&it.project.id))
            && host_effects(&self.context, host).await?.is_empty())
    }
}
