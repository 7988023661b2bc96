//! Asks hosts for the size of a volume and for their free space, before anything is copied or stopped.

use std::path::Path;
use std::time::Duration;

use bytesize::ByteSize;
use host_proto::id::{DataSetId, HostId};
use host_proto::task::sync::FEATURE;
use host_proto::volume_check::{VolumeCheck, VolumeChecked};
use host_proto::{Frame, ToAgent, ToServer};
use hosting_core::live::{LinkCommand, disks};
use hosting_model::hosting::{Host, ProjectSnapshot, VolumePlacement};
use hosting_model::service::StorageKind;
use scheduler::desired::engine_volume_name;
use server_base::http::problem::ApiError;
use store::StoreError;
use tokio::sync::mpsc;

use crate::Context;

/// Hosts count for at most 10 seconds.
const MEASURE_TIMEOUT: Duration = Duration::from_secs(15);
const ANSWER_TIMEOUT: Duration = Duration::from_secs(3);
/// What must stay free, in addition to a twentieth of the data.
const HEADROOM: u64 = 16 << 20;

/// Asks a host for the size of a volume, by its name in the engine.
pub(crate) async fn measure(context: &Context, host: &HostId, volume: String) -> Option<VolumeChecked> {
    ask(context, host, VolumeCheck { volume: Some(volume), measure: true, ..free_space_check() }).await
}

/// Asks a host whether a container uses a volume, by its name in the engine.
pub(crate) async fn is_in_use(context: &Context, host: &HostId, volume: String) -> Option<bool> {
    usage(context, host, volume).await?.in_use
}

/// Asks a host which kinds of container use a volume, by its name in the engine.
pub(crate) async fn usage(context: &Context, host: &HostId, volume: String) -> Option<VolumeChecked> {
    ask(context, host, VolumeCheck { volume: Some(volume), ..free_space_check() }).await
}

/// Asks a host for the backups that it has noted under a data set.
pub(crate) async fn noted_backups(
    context: &Context,
    host: &HostId,
    data_set: DataSetId,
) -> Option<Vec<String>> {
    ask(context, host, VolumeCheck { data_set: Some(data_set), ..free_space_check() }).await?.noted_backups
}

fn free_space_check() -> VolumeCheck {
    VolumeCheck {
        check_id: server_base::random::number(1 << 48),
        volume: None,
        measure: false,
        data_set: None,
    }
}

/// Returns `None` if the host is not connected, its agent is too old, or it does not answer in time.
async fn ask(context: &Context, host: &HostId, check: VolumeCheck) -> Option<VolumeChecked> {
    let live = &context.services.live;
    if !live.supports(host, FEATURE) {
        return None;
    }
    let check_id = check.check_id;
    let timeout = if check.measure { MEASURE_TIMEOUT } else { ANSWER_TIMEOUT };
    let (sender, mut responses) = mpsc::channel(256);
    let request = Frame::notification(ToAgent::VolumeCheck(check));
    if !live.send_command(host, LinkCommand::Request(Box::new(request), Some(sender))) {
        return None;
    }
    let response = async {
        loop {
            if let ToServer::VolumeChecked(checked) = responses.recv().await?
                && checked.check_id == check_id
            {
                return Some(checked);
            }
        }
    };
    tokio::time::timeout(timeout, response).await.ok()?
}

/// The space that a volume occupies, if its host says.
pub(crate) async fn volume_bytes(
    context: &Context,
    snapshot: &ProjectSnapshot,
    volume: &VolumePlacement,
) -> Option<u64> {
    if volume.spec.name.as_live().is_some_and(|name| StorageKind::of(name).is_bind_mount()) {
        return None;
    }
    measure(context, &volume.host_id, engine_volume_name(snapshot, volume)).await?.bytes
}

/// Refuses if a host is known to lack the room for this much data in new volumes.
pub(crate) async fn require(context: &Context, host: &HostId, bytes: u64) -> Result<(), ApiError> {
    Room::on(context, host).await?.shortage(bytes).map_or(Ok(()), |text| Err(ApiError::conflict(text)))
}

/// The free space for a host's volumes, if it is known.
pub(crate) struct Room {
    host: String,
    free: Option<u64>,
}

fn with_headroom(bytes: u64) -> ByteSize {
    ByteSize(bytes.saturating_add(bytes / 20).saturating_add(HEADROOM))
}

impl Room {
    pub(crate) async fn on(context: &Context, host: &HostId) -> Result<Self, StoreError> {
        let host = context.store.host(host.as_str()).await?.ok_or(StoreError::Missing("host"))?;
        let answer = ask(context, &host.id, free_space_check()).await.and_then(|checked| checked.free_bytes);
        let free = answer.or_else(|| reported_free_bytes(context, &host));
        Ok(Self { host: host.name, free })
    }

    /// Says so if this much data is known not to fit.
    pub(crate) fn shortage(&self, bytes: u64) -> Option<String> {
        let needed = with_headroom(bytes);
        let free = ByteSize(self.free?);
        (free < needed).then(|| {
            format!(
                "not enough space on {}: {needed:.2} is needed and {free:.2} is free; see muster trash for what can be purged",
                self.host
            )
        })
    }

    /// A plan's line about this much data.
    pub(crate) fn describe(&self, bytes: u64) -> String {
        let needs = format!("= it needs {:.2} of space on {}", with_headroom(bytes), self.host);
        match self.free {
            Some(free) => format!("{needs}, which has {:.2} free", ByteSize(free)),
            None => format!("{needs}, whose free space is unknown"),
        }
    }
}

fn reported_free_bytes(context: &Context, host: &Host) -> Option<u64> {
    let disks = disks::latest(&host.facts, context.services.live.status(&host.id).metrics.as_deref());
    let root = Path::new(&host.facts.docker.as_ref()?.root_dir);
    let holding = disks.iter().filter(|disk| root.starts_with(&disk.mount));
    holding.max_by_key(|disk| disk.mount.len()).map(|disk| disk.free_bytes)
}
