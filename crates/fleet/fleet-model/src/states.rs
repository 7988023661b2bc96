//! States of agents, configurations and rollouts.

states! {
    /// How a file's body is written in JSON.
    pub enum Encoding {
        Utf8 = "utf8",
        Base64 = "base64",
    }

    /// What a configuration change does to an agent.
    pub enum EffectKind {
        InvalidMerge = "invalid merge",
        UndefinedComponent = "undefined component",
        LostPipeline = "lost pipeline",
        LostExporter = "lost exporter",
        LostReceiver = "lost receiver",
        LostLayer = "lost layer",
        LostQueue = "lost queue",
        WaitsForQueue = "waits for queue",
        DroppedRecords = "dropped records",
        RemovedAttribute = "removed attribute",
        MoreSeries = "more series",
        UnknownConfig = "unknown configuration",
        MoreRecords = "more records",
        ChangedValues = "changed values",
        LostMasking = "lost masking",
        LostState = "lost state",
        ChangedDestination = "changed destination",
        LostProtection = "lost protection",
    }

    /// Where an agent's value of a variable comes from.
    pub enum VariableSource {
        File = "file",
        Label = "label",
        Attribute = "attribute",
        Default = "default",
    }

    /// The direction of an OpAMP message.
    pub enum MessageDirection {
        FromAgent = "from agent",
        ToAgent = "to agent",
    }

    /// The direction of a custom message.
    pub enum CustomMessageDirection {
        FromAgent = "from_agent",
        ToAgent = "to_agent",
    }

    /// Where the keys that sign messages to agents come from.
    pub enum AttestationSource {
        BuiltIn = "built-in",
        Imported = "imported",
    }

    /// The outcome of a restart command for one agent.
    pub enum RestartState {
        Requested = "requested",
        Executing = "executing",
        Restarted = "restarted",
        Failed = "failed",
        Reconnected = "reconnected",
        Unhealthy = "unhealthy",
        TimedOut = "timed out",
        Offline = "offline",
        Unsupported = "unsupported",
        Unapproved = "unapproved",
        Waiting = "waiting",
        Skipped = "skipped",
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

    /// The kind of a line in a diff.
    pub enum DiffLineKind {
        Same = "same",
        Added = "added",
        Removed = "removed",
    }

    /// The kind of a change.
    pub enum ChangeKind {
        Added = "added",
        Removed = "removed",
        Changed = "changed",
    }

    /// A section of a Collector configuration.
    pub enum Area {
        Receiver = "receiver",
        Processor = "processor",
        Exporter = "exporter",
        Connector = "connector",
        Extension = "extension",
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

    /// Returns the top-level key that lists its components.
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
