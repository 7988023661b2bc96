//! What the agent should run: the inputs that can change, and the files that follow from them.

use std::collections::BTreeMap;
use std::path::PathBuf;

use bytes::Bytes;
use opamp_client::TelemetrySettings;
use opamp_proto::{InstanceUid, wire};

use crate::machine::Transition;
use crate::settings::{Mode, Settings};
use crate::{collector, generic};

/// Everything that the server, or its absence, can change.
#[derive(Clone, PartialEq)]
pub(crate) struct Desired {
    pub(crate) remote: Option<wire::AgentRemoteConfig>,
    pub(crate) telemetry: TelemetrySettings,
    pub(crate) executable: PathBuf,
    pub(crate) instance_uid: InstanceUid,
    /// Run `startup_fallback_configs`.
    pub(crate) fallback: bool,
}

impl Desired {
    pub(crate) fn remote_files(&self) -> impl Iterator<Item = (&String, &wire::AgentConfigFile)> {
        self.remote.iter().flat_map(|remote| &remote.config).flat_map(|config| &config.config_map)
    }
}

/// Contents by relative file name.
pub(crate) type Files = BTreeMap<String, Bytes>;

pub(crate) struct Plan {
    pub(crate) desired: Desired,
    /// `None` if there is nothing to run.
    pub(crate) files: Option<Files>,
}

impl Plan {
    /// Applies the allow lists and renders the files. `port` is the supervisor's local OpAMP port.
    pub(crate) fn render(settings: &Settings, desired: Desired, port: u16) -> Result<Self, String> {
        let files = match &settings.mode {
            Mode::Collector(mode) => collector::compose(settings, mode, &desired, port)?,
            Mode::Generic(mode) => generic::compose(mode, &desired)?,
        };
        Ok(Self { desired, files })
    }

    pub(crate) fn transition(&self, candidate: &Self, can_reload: bool) -> Transition {
        let same_executable = self.desired.executable == candidate.desired.executable;
        match (&self.files, &candidate.files) {
            (old, new) if same_executable && old == new => Transition::None,
            (_, None) => Transition::Stop,
            (Some(_), _) if same_executable && can_reload => Transition::Reload,
            _ => Transition::Restart,
        }
    }
}
