//! `muster hosts recover --empty-volumes` for a host that runs: gives up all its lost data that has no backup, in one
//! plan. Its services wait for that answer, and so do the restores of their other volumes.

use host_proto::id::VolumeId;
use hosting_api::services::Plan;
use hosting_model::hosting::{Host, ProjectSnapshot, RiskKind};
use hosting_store::trash::Deletion;
use hosting_store::{Consent, ProjectWrite};
use server_base::http::caller::Caller;
use server_base::http::problem::ApiError;
use store::StoreError;

use crate::Context;
use crate::recovery::backups;
use crate::volumes::records::BackupState;

pub(super) struct EmptyStart {
    /// Each project with the volumes and directories that it gives up.
    projects: Vec<(ProjectSnapshot, Vec<(VolumeId, String)>)>,
}

impl EmptyStart {
    /// `None` if the host lacks no data without a backup.
    pub(super) async fn of(
        context: &Context,
        host: &Host,
        only: Option<&str>,
    ) -> Result<Option<Self>, StoreError> {
        let mut projects = Vec::new();
        for snapshot in context.store.projects_on(host.id.clone()).await? {
            if only.is_some_and(|name| name != snapshot.project.name) {
                continue;
            }
            let mut backups = backups::on_host(&context.store, &snapshot, &host.id).await?;
            backups.retain(|backup| backup.is_restorable() || backup.state == BackupState::Verifying);
            let mut lost = Vec::new();
            for volume in &snapshot.volumes {
                let name = &volume.spec.name.base;
                let is_lost = volume.host_id == host.id && volume.state.lost && !volume.pending_deletion;
                if is_lost && backups.iter().all(|backup| backup.volume != *name) {
                    lost.push((volume.id.clone(), name.clone()));
                }
            }
            if !lost.is_empty() {
                projects.push((snapshot, lost));
            }
        }
        Ok((!projects.is_empty()).then_some(Self { projects }))
    }

    pub(super) fn plan(&self, host: &Host) -> Plan {
        let mut risks = Vec::new();
        for (snapshot, lost) in &self.projects {
            let project = &snapshot.project.name;
            for (_, name) in lost {
                let text =
                    format!("volume {name} of {project} starts empty; it has no backup that can be read");
                risks.push(RiskKind::EmptyVolume.to(&[project, name, &host.name], text));
            }
        }
        let summary = format!(
            "Start the services on {} without the lost data that has no backup. The rest is restored.",
            host.name
        );
        Plan::new(summary, risks, [])
    }

    pub(super) async fn apply(self, context: &Context, caller: &Caller) -> Result<(), ApiError> {
        let deletion = Deletion::new(&caller.name(), "lost with its machine");
        for (snapshot, lost) in self.projects {
            let consent = Consent::default().delete(lost.iter().map(|(id, _)| id));
            let mut writes = Vec::new();
            let mut entries = Vec::new();
            for (id, name) in lost {
                writes.push(ProjectWrite::TrashVolume(id, deletion.clone()));
                entries
                    .push(caller.entry("volume.delete", format!("volume/{}/{name}", snapshot.project.name)));
            }
            context.services.write_volumes(&snapshot, &consent, writes, entries).await?;
        }
        Ok(())
    }
}
