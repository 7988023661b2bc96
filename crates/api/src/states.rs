//! OpenAPI enum schemas, with values from `model`. A field references one with `#[schema(value_type)]` but remains a
//! `String`, so that clients can read values added by newer servers.

use model::hosting::HostMode as Mode;
use model::states::{self, AssignmentKind as Kind};
use model::trust::Kind as Credential;
use utoipa::openapi::RefOr;
use utoipa::openapi::schema::{ObjectBuilder, Schema, Type};
use utoipa::{PartialSchema, ToSchema};

macro_rules! publish {
    ($($name:ident = $values:expr,)*) => {$(
        pub(crate) enum $name {}

        impl ToSchema for $name {}

        impl PartialSchema for $name {
            fn schema() -> RefOr<Schema> {
                one_of($values.into_iter().map(String::from).collect())
            }
        }
    )*};
}

fn one_of(values: Vec<String>) -> RefOr<Schema> {
    ObjectBuilder::new().schema_type(Type::String).enum_values(Some(values)).into()
}

publish! {
    ActorKind = states::ActorKind::ALL,
    CanaryState = model::service::canary::StageState::ALL,
    ImageUpdateAction = model::service::image_update::Action::ALL,
    ImageUpdateState = model::service::image_update::State::ALL,
    AlertChannelKind = model::alert::ChannelKind::ALL,
    AlertRuleName = model::alert::Rule::ALL,
    AlertSeverity = model::alert::Severity::ALL,
    AlertState = model::alert::State::ALL,
    Area = states::Area::ALL,
    AssignmentKind = states::AssignmentKind::ALL,
    AssignmentState = model::AssignmentState::ALL,
    AttributeType = states::AttributeType::ALL,
    BackupState = states::BackupState::ALL,
    CatchUp = states::CatchUp::ALL,
    CertificateSource = states::CertificateSource::ALL,
    CertificateState = states::CertificateState::ALL,
    ChangeKind = states::ChangeKind::ALL,
    ConfigState = model::ConfigState::ALL,
    ConnectionKind = [Kind::Opamp, Kind::Telemetry, Kind::Other],
    ConnectionState = model::ConnectionState::ALL,
    CredentialKind = model::trust::Kind::ALL,
    CustomMessageDirection = states::CustomMessageDirection::ALL,
    Database = states::Database::ALL,
    DeliveryState = states::DeliveryState::ALL,
    DeployedState = states::DeployedState::ALL,
    DeploymentState = model::hosting::DeploymentState::ALL,
    DiffLineKind = states::DiffLineKind::ALL,
    DomainProtocol = states::DomainProtocol::ALL,
    DomainSource = states::DomainSource::ALL,
    DrainAction = states::DrainAction::ALL,
    Encoding = states::Encoding::ALL,
    HostLogLevel = states::HostLogLevel::ALL,
    HostLogSource = states::HostLogSource::ALL,
    HostMode = model::hosting::HostMode::ALL,
    HostState = states::HostState::ALL,
    HostUpgradeState = states::HostUpgradeState::ALL,
    IssuedCredential = Credential::ALL.map(Credential::as_str).into_iter().chain([Credential::NONE]),
    JoinTokenState = model::hosting::JoinTokenState::ALL,
    MeshHostState = states::MeshHostState::ALL,
    MeshLinkState = states::MeshLinkState::ALL,
    MessageDirection = states::MessageDirection::ALL,
    OnFailure = model::assignment::strategy::OnFailure::ALL,
    OutageStage = states::OutageStage::ALL,
    OutputStream = states::OutputStream::ALL,
    Overlap = model::service::job::Overlap::ALL,
    PackageType = states::PackageType::ALL,
    PauseKind = model::assignment::rollout::FaultKind::ALL,
    PreviewEffect = states::PreviewEffect::ALL,
    RemoteConfigState = model::RemoteConfigStatus::ALL,
    ReplicaPhase = model::hosting::Phase::ALL,
    ReplicaStatus = states::ReplicaStatus::ALL,
    RestartState = states::RestartState::ALL,
    RestoreState = states::RestoreState::ALL,
    Role = model::Role::ALL,
    RotationState = states::RotationState::ALL,
    SaveOutcome = states::SaveOutcome::ALL,
    ServiceChange = states::ServiceChange::ALL,
    ServiceState = states::ServiceState::ALL,
    SettableHostMode = [Mode::Normal, Mode::Cordoned],
    Severity = model::document::Severity::ALL,
    SourceKind = states::SourceKind::ALL,
    SourceState = states::SourceState::ALL,
    StageApproval = model::assignment::strategy::Approval::ALL,
    StagePhase = states::StagePhase::ALL,
    TaskKind = model::hosting::TaskKind::ALL,
    TaskState = states::TaskState::ALL,
    Transport = model::Transport::ALL,
    TrustAction = model::trust::Action::ALL,
    TrustOrigin = model::trust::Origin::ALL,
    TrustState = model::trust::Approval::ALL,
    UpgradeState = states::UpgradeState::ALL,
    VariableSource = states::VariableSource::ALL,
    VolumeState = states::VolumeState::ALL,
}
