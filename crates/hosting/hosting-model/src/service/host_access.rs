//! What a service needs from its host beyond an isolated container.

use std::fmt;

use host_proto::desired::{VolumeKind, host_capabilities, is_time_zone_mount};

use super::{MountSource, ServiceSpec};

/// One reason why a service needs host access.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum HostAccess {
    /// A host path, which a host can also allow on its own.
    Path(String),
    /// Any other option, named as in a Compose file.
    Option(String),
}

impl fmt::Display for HostAccess {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Path(path) => write!(f, "bind mount {path}"),
            Self::Option(option) => f.write_str(option),
        }
    }
}

impl ServiceSpec {
    /// Returns every setting that needs host access.
    pub fn needed_host_access(&self) -> Vec<HostAccess> {
        let mut needs = Vec::new();
        for mount in &self.container.mounts {
            if let MountSource::HostPath { path, .. } = &mount.source
                && !is_time_zone_mount(path, mount.read_only)
            {
                needs.push(HostAccess::Path(path.clone()));
            }
            if let Some(mode) = mount.propagation.as_ref().filter(|mode| mode.ends_with("shared")) {
                needs.push(HostAccess::Option(format!("propagation: {mode}")));
            }
        }
        for volume in &self.shared.volumes {
            match (&volume.driver, volume.kind()) {
                (Some(driver), _) => needs.push(HostAccess::Option(format!("volume driver {driver}"))),
                (None, VolumeKind::HostPath(path)) => needs.push(HostAccess::Path(path.to_owned())),
                (None, VolumeKind::Refused(_)) => {
                    needs.push(HostAccess::Option(format!("driver_opts of volume {}", volume.name)));
                }
                (None, _) => {}
            }
        }
        // The bridge would take over the host's route to these addresses.
        let subnets = self.shared.networks.iter().filter_map(|network| network.fixed_subnet());
        needs.extend(
            subnets
                .filter(|subnet| !subnet.base().is_private())
                .map(|subnet| HostAccess::Option(format!("public subnet {subnet}"))),
        );
        needs.extend(self.container.engine.host_access().into_iter().map(HostAccess::Option));
        needs.extend(host_capabilities(&self.container.security.cap_add).into_iter().map(HostAccess::Option));
        needs
    }
}
