//! Asks the hosts whether a restore has switched, after the database has lost history.

use host_proto::id::HostId;
use host_proto::task::sync::FEATURE;
use host_proto::volume_check::VolumeChecked;
use hosting_model::hosting::VolumePlacement;
use scheduler::desired::engine_volume_name;
use store::StoreError;

use super::steps::Transition;
use crate::replacement::{InUse, Method, Replacement};
use crate::space;

/// What a host says about one volume.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Usage {
    /// A container that clients can reach mounts it.
    Served,
    /// A container runs on it, and an older agent does not say whether that only loads a dump.
    Mounted,
    Unused,
    Unknown,
}

impl Usage {
    fn of(checked: Option<VolumeChecked>) -> Self {
        let Some(checked) = checked else { return Self::Unknown };
        match (checked.is_served, checked.in_use) {
            (Some(true), _) => Self::Served,
            (Some(false), _) | (None, Some(false)) => Self::Unused,
            (None, Some(true)) => Self::Mounted,
            (None, None) => Self::Unknown,
        }
    }
}

fn decide(new: &[Usage], old: &[Usage], method: Method) -> InUse {
    if new.contains(&Usage::Served) {
        return InUse::New;
    }
    // A loader runs beside the old volume's container, and a load in place may be incomplete.
    let has_left_old = old.iter().all(|usage| *usage == Usage::Unused);
    if new.contains(&Usage::Mounted) && has_left_old && method != Method::LoadInPlace {
        return InUse::New;
    }
    if new.contains(&Usage::Unknown) && !old.contains(&Usage::Served) {
        return InUse::Unknown;
    }
    InUse::Old
}

impl Transition<'_> {
    pub(super) async fn in_use_on_hosts(&self) -> Result<InUse, StoreError> {
        let mut new = Vec::new();
        let mut old = Vec::new();
        // No container mounts the volume of a directory.
        for volume in self.existing_volumes().filter(|volume| !volume.storage().is_bind_mount()) {
            if self.restore.fills(&volume.id) {
                new.push(self.usage(volume).await?);
            } else if volume.spec.name.as_live().is_some_and(|name| self.restore.restores(name)) {
                old.push(self.usage(volume).await?);
            }
        }
        Ok(decide(&new, &old, self.config().method))
    }

    async fn usage(&self, volume: &VolumePlacement) -> Result<Usage, StoreError> {
        if !self.can_ever_answer(&volume.host_id).await? {
            return Ok(Usage::Unused);
        }
        let name = engine_volume_name(self.snapshot, volume);
        Ok(Usage::of(space::usage(self.context, &volume.host_id, name).await))
    }

    async fn can_ever_answer(&self, host: &HostId) -> Result<bool, StoreError> {
        match self.context.services.live.has_feature(host, FEATURE) {
            Some(has_feature) => Ok(has_feature),
            // Production's hosts never connect to a drill.
            None if self.context.history.is_drill() => Ok(false),
            None => Ok(self.context.store.host(host.as_str()).await?.is_some()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_volume_that_clients_can_reach_proves_a_switch() {
        for (new, old, method, expected) in [
            (Usage::Served, Usage::Unused, Method::LoadInPlace, InUse::New),
            (Usage::Unused, Usage::Unused, Method::LoadInPlace, InUse::Old),
            (Usage::Mounted, Usage::Unused, Method::LoadInPlace, InUse::Old),
            (Usage::Mounted, Usage::Mounted, Method::LoadBeside, InUse::Old),
            (Usage::Mounted, Usage::Unused, Method::LoadBeside, InUse::New),
            (Usage::Unknown, Usage::Unknown, Method::LoadBeside, InUse::Unknown),
            (Usage::Unknown, Usage::Served, Method::Unpack, InUse::Old),
        ] {
            assert_eq!(decide(&[new], &[old], method), expected, "{new:?} after {old:?} with {method:?}");
        }
    }
}
