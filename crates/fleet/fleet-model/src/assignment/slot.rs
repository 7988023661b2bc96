//! What an assignment delivers. Configurations, packages and connection settings are all named resources with numbered
//! revisions, so one rollout engine serves them. Assignments compete by priority only within one [`Slot`].

use std::fmt;

use crate::states::AssignmentKind;
use opamp_proto::AgentCapabilities;
use opamp_proto::wire::AgentCapabilities as Bit;

use super::ConfigId;

/// The prefix of a package's resource name. A configuration's name cannot contain a slash.
pub const PACKAGE_PREFIX: &str = "package/";
/// The prefix of a connection profile's resource name.
pub const CONNECTION_PREFIX: &str = "connection/";

/// Prefix that assigns a configuration as a layer.
pub const LAYER_PREFIX: &str = "layer/";

/// A part of an agent that holds one revision at a time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, serde::Serialize, serde::Deserialize)]
pub enum Slot {
    /// The remote configuration.
    Config,
    /// The settings of the OpAMP connection.
    Opamp,
    /// The destinations of the agent's own telemetry.
    Telemetry,
    /// The settings of other connections.
    Other,
    /// One package.
    Package(ConfigId),
    /// One configuration that is added to the remote configuration.
    Layer(ConfigId),
}

impl Slot {
    /// The slot of a resource of this [kind](Self::kind).
    pub fn of(kind: &str, resource: ConfigId) -> Option<Self> {
        let all = [Self::Config, Self::Opamp, Self::Telemetry, Self::Other, Self::Package(resource)];
        all.into_iter().find(|slot| slot.kind() == kind)
    }

    /// Whether it is the base of the remote configuration or one of its layers.
    pub const fn is_config(self) -> bool {
        matches!(self, Self::Config | Self::Layer(_))
    }

    /// Whether it is a layer.
    pub const fn is_layer(self) -> bool {
        matches!(self, Self::Layer(_))
    }

    /// The kind of resource, as the API and the database spell it.
    pub const fn kind(self) -> &'static str {
        match self {
            Self::Config | Self::Layer(_) => AssignmentKind::Config,
            Self::Opamp => AssignmentKind::Opamp,
            Self::Telemetry => AssignmentKind::Telemetry,
            Self::Other => AssignmentKind::Other,
            Self::Package(_) => AssignmentKind::Package,
        }
        .as_str()
    }

    /// Whether an agent with these capabilities accepts offers for the slot.
    pub const fn accepted_by(self, agent: AgentCapabilities) -> bool {
        match self {
            Self::Config | Self::Layer(_) => agent.has(Bit::AcceptsRemoteConfig),
            Self::Opamp => agent.has(Bit::AcceptsOpAmpConnectionSettings),
            Self::Telemetry => {
                agent.has(Bit::ReportsOwnMetrics)
                    || agent.has(Bit::ReportsOwnTraces)
                    || agent.has(Bit::ReportsOwnLogs)
            }
            Self::Other => agent.has(Bit::AcceptsOtherConnectionSettings),
            Self::Package(_) => agent.has(Bit::AcceptsPackages),
        }
    }

    /// Whether an agent with these capabilities reports what became of an offer for the slot.
    pub const fn is_reported_by(self, agent: AgentCapabilities) -> bool {
        agent.has(match self {
            Self::Config | Self::Layer(_) => Bit::ReportsRemoteConfig,
            Self::Opamp | Self::Telemetry | Self::Other => Bit::ReportsConnectionSettingsStatus,
            Self::Package(_) => Bit::ReportsPackageStatuses,
        })
    }

    pub fn unsupported(self) -> crate::Reason {
        crate::ReasonKind::Unsupported.saying(self.unsupported_message())
    }

    /// Returns the error message for an agent that lacks the capability.
    pub const fn unsupported_message(self) -> &'static str {
        match self {
            Self::Config | Self::Layer(_) => "the agent does not accept remote configuration",
            Self::Opamp => "the agent does not accept OpAMP connection settings",
            Self::Telemetry => "the agent does not report these signals of its own telemetry",
            Self::Other => "the agent does not accept other connection settings",
            Self::Package(_) => {
                "the agent does not accept packages; to allow upgrades under Muster's supervisor, run its install \
                 command again with --force --package-key KEY"
            }
        }
    }
}

impl fmt::Display for Slot {
    /// The slot's key in the database.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Package(id) => write!(f, "package/{}", id.0),
            Self::Layer(id) => write!(f, "{LAYER_PREFIX}{}", id.0),
            other => f.write_str(other.kind()),
        }
    }
}
