//! States of agents, configurations and rollouts.

states! {
    /// The type of an attribute's value.
    pub enum AttributeType {
        String = "string",
        Bool = "bool",
        Int = "int",
        Double = "double",
        Bytes = "bytes",
        Array = "array",
        Map = "map",
        Empty = "empty",
    }

    /// How a file's body is written in JSON.
    pub enum Encoding {
        Utf8 = "utf8",
        Base64 = "base64",
    }

    /// Where an agent's value of a variable comes from.
    pub enum VariableSource {
        File = "file",
        Label = "label",
        Attribute = "attribute",
        Default = "default",
    }

    /// Which way an OpAMP message went.
    pub enum MessageDirection {
        FromAgent = "from agent",
        ToAgent = "to agent",
    }

    /// Which way a custom message went.
    pub enum CustomMessageDirection {
        FromAgent = "from_agent",
        ToAgent = "to_agent",
    }

    /// What became of a restart command to one agent.
    pub enum RestartState {
        Requested = "requested",
        Restarted = "restarted",
        Reconnected = "reconnected",
        Unhealthy = "unhealthy",
        TimedOut = "timed out",
        Offline = "offline",
        Unsupported = "unsupported",
        Unapproved = "unapproved",
    }

    /// The progress of an enrolment token rotation.
    pub enum RotationState {
        Rotating = "rotating",
        Done = "done",
        Cancelled = "cancelled",
    }

    /// What an assignment delivers.
    pub enum AssignmentKind {
        Config = "config",
        Package = "package",
        Opamp = "opamp",
        Telemetry = "telemetry",
        Other = "other",
    }

    /// What a stage of a rollout waits for.
    pub enum StagePhase {
        Applying = "applying",
        Soaking = "soaking",
        Verifying = "verifying",
        AwaitingApproval = "awaiting approval",
    }

    /// What an assignment would do to one agent.
    pub enum PreviewEffect {
        Gets = "gets",
        HasIt = "has it",
        Offline = "offline",
        NotConfigurable = "not configurable",
        Outranked = "outranked",
        Overridden = "overridden",
    }

    /// What saving a configuration would do.
    pub enum SaveOutcome {
        Created = "created",
        Changed = "changed",
        Unchanged = "unchanged",
    }

    /// The OpAMP type of a package.
    pub enum PackageType {
        TopLevel = "top-level",
        Addon = "addon",
    }

    /// Which side of a diff has a line.
    pub enum DiffLineKind {
        Same = "same",
        Added = "added",
        Removed = "removed",
    }

    /// What happened to something.
    pub enum ChangeKind {
        /// It is new.
        Added = "added",
        /// It is gone.
        Removed = "removed",
        /// It is another.
        Changed = "changed",
    }

    /// What a part of the configuration is about.
    pub enum Area {
        /// Takes data in.
        Receiver = "receiver",
        /// Changes it.
        Processor = "processor",
        /// Sends it out.
        Exporter = "exporter",
        /// Joins two pipelines.
        Connector = "connector",
        /// Serves the Collector itself.
        Extension = "extension",
        /// Data's way from receivers to exporters.
        Pipeline = "pipeline",
        /// The rest of `service`.
        Service = "service",
        /// Any other key.
        Other = "other",
    }
}

impl Area {
    /// The kinds of components.
    pub const COMPONENTS: [Self; 5] =
        [Self::Receiver, Self::Processor, Self::Exporter, Self::Connector, Self::Extension];

    /// The key under which its components stand, in a configuration and in a pipeline.
    pub const fn section(self) -> Option<&'static str> {
        match self {
            Self::Receiver => Some("receivers"),
            Self::Processor => Some("processors"),
            Self::Exporter => Some("exporters"),
            Self::Connector => Some("connectors"),
            Self::Extension => Some("extensions"),
            Self::Pipeline | Self::Service | Self::Other => None,
        }
    }
}

impl std::fmt::Display for Area {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.as_str())
    }
}
