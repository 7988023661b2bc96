//! The first start of a server after `muster recover`: it takes over the bucket's settings and the join tokens, and
//! begins to wait for its hosts.

use std::collections::BTreeMap;
use std::time::Duration;

use host_proto::desired::VolumeKind;
use host_proto::id::HostId;
use hosting_api::volumes::SERVER_TARGET;
use hosting_model::hosting::{Host, Phase, VolumePlacement};
use hosting_store::backups::Filter;
use hosting_store::tasks::TaskWrite;
use hosting_store::{NewJoinToken, ProjectWrite};
use model::TokenHash;
use server_base::clock;
use server_base::http::problem::ApiError;
use server_base::tasks::workflow::{Runner, Wake, Workflow};
use store::{Expected, StoreError};

use super::rebuild::Handover;
use super::{AUTHOR, audit_entry};
use crate::Context;
use crate::volumes::records::{BackupFailure, BackupRecord, BackupState};
use crate::volumes::restore;
use crate::volumes::target::{TargetRecord, offsite_name};

const TOKEN_LIFETIME: Duration = Duration::from_hours(24);

pub(super) struct FirstStart<'a>(pub(super) &'a Context);

impl Workflow for FirstStart<'_> {
    const NAME: &'static str = "the start of the recovery";

    async fn step(&mut self, _: &mut Runner) -> Result<Wake, ApiError> {
        take_over(self.0).await?;
        Ok(Wake::Finished)
    }
}

async fn take_over(context: &Context) -> Result<(), ApiError> {
    let store = &context.store;
    let data_dir = &context.recovery.server.data_dir;
    let Some(mut handover) = Handover::read(data_dir) else { return Ok(()) };
    if handover.is_taken_over() {
        return Ok(());
    }
    handover.is_pending = false;
    let hosts = store.hosts().await?;
    let awaited: BTreeMap<_, _> =
        hosts.iter().map(|host| (host.id.clone(), host.instance_id.clone())).collect();
    store.change_recovery_progress(move |progress| progress.awaited.clone_from(&awaited)).await?;
    if let Some((target, name)) = handover.target.take().zip(offsite_name(context).await?) {
        store.put_record(TargetRecord::new(context, name, target)?, Vec::new(), None, clock::now()).await?;
    }
    inherit_backups(context).await?;
    if context.history.is_drill() {
        detach_from_production(context).await?;
    }
    create_tokens(context, hosts, &handover).await?;
    handover.write(data_dir).map_err(|error| ApiError::internal(&error))
}

async fn inherit_backups(context: &Context) -> Result<(), StoreError> {
    for mut backup in context.store.records::<BackupRecord>(Filter::Project(None)).await? {
        disown(&mut backup);
        let mut writes = Vec::new();
        if backup.state == BackupState::Running {
            backup.state = BackupState::Failed;
            backup.failure = Some(BackupFailure::ServerLost);
            writes.extend(backup.task.as_ref().map(|task| TaskWrite::Cancel(task.id.clone())));
        }
        context.store.put_record(backup, writes, None, clock::now()).await?;
    }
    Ok(())
}

/// The server that took a backup may have survived, so it never expires here. A run without a file in a bucket has
/// nothing to lose, and stays its schedule's evidence that a volume was always empty.
pub(super) fn disown(backup: &mut BackupRecord) {
    backup.scheduled &= backup.found_nothing() || (backup.is_empty() && backup.target == SERVER_TARGET);
    backup.deployment = None;
}

/// A drill's hosts must neither mount the real network shares, nor repeat the jobs that were running. A share becomes
/// a local volume, which is then restored like any other.
async fn detach_from_production(context: &Context) -> Result<(), StoreError> {
    for snapshot in context.store.project_snapshots().await? {
        let mut writes = Vec::new();
        for mut volume in snapshot.volumes.iter().filter(|volume| is_shared(volume)).cloned() {
            volume.spec.options.clear();
            volume.spec.driver = None;
            writes.push(ProjectWrite::PutVolume(volume));
        }
        for job in &snapshot.jobs {
            writes.push(ProjectWrite::Phase(job.replica.id.clone(), Phase::Removing));
            writes.push(ProjectWrite::Task(TaskWrite::Cancel(job.task_id.clone())));
        }
        if !writes.is_empty() {
            restore::write(context, &snapshot, Expected::OneOf(vec![snapshot.project.version]), writes, None)
                .await?;
        }
    }
    Ok(())
}

fn is_shared(volume: &VolumePlacement) -> bool {
    volume.spec.driver.is_some() || volume.spec.kind() == VolumeKind::Remote
}

async fn create_tokens(context: &Context, hosts: Vec<Host>, handover: &Handover) -> Result<(), StoreError> {
    let known = context.store.join_tokens(u32::try_from(hosts.len()).unwrap_or(u32::MAX)).await?;
    for host in hosts {
        let Some(secret) = handover.tokens.get(&host.id) else { continue };
        let sha256 = TokenHash::of(secret);
        if known.iter().any(|token| token.sha256 == sha256) {
            continue;
        }
        let token = NewJoinToken {
            sha256,
            host_name: String::new(),
            for_host: Some(host.id),
            created_by: AUTHOR.to_owned(),
            created_at: clock::now(),
            expires_at: clock::wall().after(TOKEN_LIFETIME),
        };
        context.store.create_join_token(token, audit_entry("join-token.create", String::new())).await?;
    }
    Ok(())
}

/// A host that has survived must not be replaced by mistake.
pub(super) async fn revoke_token(context: &Context, host: &HostId) -> Result<(), StoreError> {
    for token in context.store.join_tokens(u32::MAX).await? {
        if token.created_by == AUTHOR && token.for_host.as_ref() == Some(host) && token.used.is_none() {
            let entry = audit_entry("join-token.revoke", format!("join-token/{}", token.id.0));
            context.store.revoke_join_token(token.id, clock::now(), entry).await?;
        }
    }
    Ok(())
}
