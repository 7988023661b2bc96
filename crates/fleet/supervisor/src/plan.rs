//! The agent's desired state: the inputs that can change, and the files rendered from them.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};

use agent_config::counting::{self, Destination};
use agent_config::sampling::Sink;
use bytes::Bytes;
use model::document::tree::Node;
use opamp_client::{OtherConnections, TelemetrySettings};
use opamp_proto::{InstanceUid, wire};

use crate::machine::Transition;
use crate::settings::{Mode, Settings};
use crate::{collector, connections, generic};

/// Everything that can change while the supervisor runs.
#[derive(Clone, PartialEq)]
pub(crate) struct Desired {
    pub(crate) remote: Option<wire::AgentRemoteConfig>,
    pub(crate) telemetry: TelemetrySettings,
    pub(crate) connections: OtherConnections,
    /// The local files as last read, by path. Files not listed here use the copy in the settings.
    pub(crate) local: Files,
    pub(crate) executable: PathBuf,
    pub(crate) instance_uid: InstanceUid,
    /// Run `startup_fallback_configs`.
    pub(crate) fallback: bool,
    /// Where the Collector sends a copy of its input during a capture.
    pub(crate) tap: Option<Sink>,
}

impl Desired {
    /// Reads `agent.config_files` again. A file that is readable only by root, missing or invalid YAML keeps its last
    /// content.
    pub(crate) fn reread(&mut self, mode: &Mode) {
        for path in mode.local_paths() {
            let read = std::fs::read(path).map_err(|error| error.to_string()).and_then(|bytes| match mode {
                Mode::Collector(_) => crate::yaml::parse(&bytes).map(|_| bytes),
                Mode::Generic(_) => Ok(bytes),
            });
            match read {
                Ok(bytes) => drop(self.local.insert(path.to_owned(), bytes.into())),
                Err(reason) => tracing::warn!("cannot reread {path}, keeping its last content: {reason}"),
            }
        }
    }

    pub(crate) fn remote_files(&self) -> impl Iterator<Item = (&String, &wire::AgentConfigFile)> {
        self.remote.iter().flat_map(|remote| &remote.config).flat_map(|config| &config.config_map)
    }
}

/// Contents by relative file name.
pub(crate) type Files = BTreeMap<String, Bytes>;

pub(crate) struct LaunchPlan {
    pub(crate) desired: Desired,
    /// `None` if there is nothing to run.
    pub(crate) files: Option<Files>,
    /// Set once the Collector has accepted the files with counts. Those are added when it starts, so they cause no
    /// restart.
    pub(crate) counts: OnceLock<Destination>,
}

impl LaunchPlan {
    /// Applies the allow lists and renders the files. `port` is the supervisor's local OpAMP port.
    pub(crate) fn render(settings: &Settings, desired: Desired, port: u16) -> Result<Self, String> {
        let files = match &settings.mode {
            Mode::Collector(mode) => collector::compose(settings, mode, &desired, port)?,
            Mode::Generic(mode) => generic::compose(mode, &desired)?,
        };
        let files =
            files.map(|files| files.into_iter().chain(connections::files(&desired.connections)).collect());
        Ok(Self { desired, files, counts: OnceLock::new() })
    }

    /// This plan with another configuration for its Collector.
    pub(crate) fn with_root(&self, root: &Node) -> Option<Self> {
        let mut files = self.files.clone()?;
        files.insert(collector::CONFIG_FILE.to_owned(), crate::yaml::print(root).ok()?.into());
        Some(Self { desired: self.desired.clone(), files: Some(files), counts: self.counts.clone() })
    }

    pub(crate) fn with_counts(&self, destination: &Destination) -> Option<Self> {
        self.with_root(&*counting::with_counts(&self.root()?, destination)?)
    }

    /// A Collector's configuration.
    pub(crate) fn root(&self) -> Option<Arc<Node>> {
        crate::yaml::parse(self.files.as_ref()?.get(collector::CONFIG_FILE)?).ok()?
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
