//! Takes over the hosts of a lost server. Each hands over its last state and its records, which are kept sealed until
//! its peers have done so too. `projects` and `ingress` then import what they run. Only when all have reported their
//! containers is any of them sent a state, because an earlier one would lack its routes to the others.

mod ingress;
mod projects;
mod records;

use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::extract::State;
use axum::http::Request;
use axum::routing::post;
use axum::{Json, Router};
use host_proto::DesiredState;
use host_proto::desired::{Mode, MountSource};
use host_proto::id::HostId;
use host_proto::join::handover::{Handover, HandoverReport, MAX_BYTES, PATH};
use host_proto::limits::MAX_BLOB;
use hosting_core::services::files::registry_sealed_as;
use hosting_model::hosting::{Host, HostMode, RegistryCredential};
use hosting_store::HostChange;
use hosting_store::join::takeover::{Peer, is_placeholder};
use hosting_store::recovery::{RecoveryProgress, TakeoverStage};
use model::alert::{Owner, Rule};
use model::condition::{Condition, Subject};
use scheduler::running::HostState;
use server_base::clock;
use server_base::http::problem::ApiError;
use server_base::tasks::workflow::{Runner, Wake, Workflow};
use sha2::{Digest, Sha256};
use store::{Expected, StoreError};

use self::records::Opened;
use super::{AUTHOR, audit_entry};
use crate::Context;
use crate::volumes::transfer::authenticate_host;

const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// For a host's first reports, and for the mesh to learn its address.
const SETTLE_TIME: Duration = Duration::from_secs(3);
/// Each becomes a host.
const MAX_PEERS: usize = 4096;
const NEVER_ON_HOSTS: &str = "users, tokens, agents, alert channels, Git sources, backup targets, backup schedules that \
                              were set by command, ACME settings and the history of deployments";

/// A host with what it has handed over.
struct Arrival {
    host: Host,
    handover: Handover,
}

fn host_states(arrivals: &[Arrival]) -> Vec<HostState<'_>> {
    arrivals.iter().map(|arrival| HostState { host: &arrival.host, state: &arrival.handover.state }).collect()
}

fn sealed_as(host: &HostId) -> String {
    format!("handover/{host}")
}

pub(super) fn endpoint() -> Router<Context> {
    Router::new().route(PATH, post(receive)).route(&format!("{PATH}/blobs"), post(receive_blob))
}

/// Stores a part of the uploaded files in a host's volumes, for the releases that its handover brings.
async fn receive_blob(State(context): State<Context>, request: Request<Body>) -> Result<(), ApiError> {
    let (head, body) = request.into_parts();
    let host = authenticate_host(&context, &head.headers).await?;
    let content = axum::body::to_bytes(body, MAX_BLOB).await.map_err(|_| ApiError::too_large(MAX_BLOB))?;
    if !context.store.recovery_progress().await?.taking_over.contains_key(&host) {
        return Ok(());
    }
    let sha256 = hex::encode(Sha256::digest(&content));
    // One chunk is enough: only a later version of the same files could share a part of it.
    let name = format!("blob/{sha256}");
    let sealed = context.sealer.seal(&name, &content).map_err(|error| ApiError::internal(&error))?;
    Ok(context.store.put_content(sha256, vec![store::blobs::Chunk { name, sealed }], clock::now()).await?)
}

async fn receive(
    State(context): State<Context>,
    request: Request<Body>,
) -> Result<Json<HandoverReport>, ApiError> {
    let (head, body) = request.into_parts();
    let host = authenticate_host(&context, &head.headers).await?;
    // A host that has replaced itself is known with its projects.
    if !context.store.recovery_progress().await?.taking_over.contains_key(&host) {
        return Ok(Json(HandoverReport::default()));
    }
    let bytes = axum::body::to_bytes(body, MAX_BYTES).await.map_err(|_| ApiError::too_large(MAX_BYTES))?;
    // The parser's message could quote a secret.
    let handover: Handover = serde_json::from_slice(&bytes)
        .map_err(|error| ApiError::malformed(format!("invalid handover at column {}", error.column())))?;
    let _one_at_a_time = context.recovery.importing.lock().await;
    projects::require_free_names(&context, &handover.state).await?;
    let sealed =
        context.sealer.seal(&sealed_as(&host), &bytes).map_err(|error| ApiError::internal(&error))?;
    context.store.put_secret(sealed_as(&host), sealed, clock::now()).await?;
    context.store.await_peers(peers(&handover.state), context.services.mesh, clock::now()).await?;
    set_stage(&context, host, TakeoverStage::HandedOver).await?;
    context.recovery.handed_over.notify_one();
    Ok(Json(import_if_complete(&context).await?))
}

fn peers(state: &DesiredState) -> Vec<Peer> {
    let peer = |sent: &host_proto::desired::Peer| Peer {
        id: sent.host_id.clone(),
        // A state has no names, and an address tells a person which machine it is.
        name: match sent.endpoints.iter().find(|endpoint| endpoint.is_ipv4()) {
            Some(endpoint) => format!("awaited-{}", endpoint.ip()),
            None => "awaited".to_owned(),
        },
        wg_public_key: sent.public_key.clone(),
        mesh_ip: state.mesh.as_ref().and_then(|mesh| mesh.addresses.get(&sent.host_id).copied()),
    };
    state.peers.iter().take(MAX_PEERS).map(peer).collect()
}

async fn set_stage(context: &Context, host: HostId, stage: TakeoverStage) -> Result<(), StoreError> {
    let change = move |progress: &mut RecoveryProgress| {
        progress.taking_over.insert(host.clone(), stage);
    };
    context.store.change_recovery_progress(change).await
}

/// The names of the hosts that have yet to hand over.
fn awaited(hosts: &[Host], progress: &RecoveryProgress) -> Vec<String> {
    let is_awaited = |host: &&Host| {
        is_placeholder(host) || progress.taking_over.get(&host.id) == Some(&TakeoverStage::Joined)
    };
    hosts.iter().filter(is_awaited).map(|host| host.name.clone()).collect()
}

/// The caller holds `importing`. An import that was interrupted goes on with the projects that it had not reached.
async fn import_if_complete(context: &Context) -> Result<HandoverReport, ApiError> {
    let progress = context.store.recovery_progress().await?;
    let hosts = context.store.hosts().await?;
    let awaited = awaited(&hosts, &progress);
    let is_due =
        hosts.iter().any(|host| progress.taking_over.get(&host.id) == Some(&TakeoverStage::HandedOver));
    if !awaited.is_empty() || !is_due {
        return Ok(HandoverReport { awaited, ..HandoverReport::default() });
    }
    let mut arrivals = Vec::new();
    for host in hosts.into_iter().filter(|host| progress.taking_over.contains_key(&host.id)) {
        let handover = load_handover(context, &host.id).await?;
        arrivals.push(Arrival { host, handover });
    }
    let arrivals = Arc::new(arrivals);
    let opened = records::open(context, &arrivals).await?;
    let served = ingress::Served::new(context, &arrivals).await?;
    // A domain must have its access rules before any host serves it.
    served.protect(context).await?;
    let projects = projects::import(context, &arrivals, &opened).await?;
    served.protect(context).await?;
    served.add_certificates(context).await?;
    add_registries(context, &arrivals).await?;
    let mut lost = vec![NEVER_ON_HOSTS.to_owned()];
    for arrival in arrivals.iter() {
        configure_host(context, arrival, &arrivals, &opened).await?;
        lost.extend(projects::unplaced_volumes(context, arrival).await?);
    }
    if !opened.has_key {
        lost.push(
            "the hosts' labels and project records: no recovery file that opens them was imported".to_owned(),
        );
    }
    for arrival in arrivals.iter() {
        let stage = match projects::knows_all(context, arrival).await? {
            true => TakeoverStage::Imported,
            false => TakeoverStage::PartlyImported,
        };
        set_stage(context, arrival.host.id.clone(), stage).await?;
    }
    let report = HandoverReport { awaited, projects, lost };
    let entry =
        audit_entry("host.take-over", "host".to_owned()).with(None, serde_json::to_value(&report).ok());
    context.store.record_action(entry).await?;
    Ok(report)
}

async fn load_handover(context: &Context, host: &HostId) -> Result<Handover, ApiError> {
    let sealed = context.store.secret(sealed_as(host)).await?.ok_or(StoreError::Missing("handover"))?;
    let bytes = context.sealer.open(&sealed_as(host), &sealed).map_err(|error| ApiError::internal(&error))?;
    Ok(serde_json::from_slice(&bytes).map_err(|_| StoreError::Corrupt("handover"))?)
}

/// A credential that this server has stays as it is.
async fn add_registries(context: &Context, arrivals: &[Arrival]) -> Result<(), ApiError> {
    let stored = context.store.registries().await?;
    let mut known: Vec<_> = stored.into_iter().map(|(credential, _)| credential.registry).collect();
    for arrival in arrivals {
        for auth in &arrival.handover.state.registry.auth {
            if known.contains(&auth.registry) || !hosting_model::service::is_registry(&auth.registry) {
                continue;
            }
            known.push(auth.registry.clone());
            let sealed =
                context.sealer.seal(&registry_sealed_as(&auth.registry), auth.password.expose().as_bytes());
            let sealed = sealed.map_err(|error| ApiError::internal(&error))?;
            let credential = RegistryCredential {
                registry: auth.registry.clone(),
                username: auth.username.clone(),
                created_by: AUTHOR.to_owned(),
                created_at: clock::now(),
            };
            let entry = audit_entry("registry.set", format!("registry/{}", auth.registry));
            context.store.put_registry(credential, sealed, entry).await?;
        }
    }
    Ok(())
}

/// Gives a host the settings that its state shows, and the labels of the lost server's backup.
async fn configure_host(
    context: &Context,
    arrival: &Arrival,
    all: &[Arrival],
    opened: &Opened,
) -> Result<(), StoreError> {
    let Arrival { host, handover: Handover { state, .. } } = arrival;
    let mut labels = opened.labels.get(&host.id).cloned().unwrap_or_default();
    labels.extend(host.labels.clone());
    if state.ingress.is_none() && all.iter().any(|other| other.handover.state.ingress.is_some()) {
        labels.insert(scheduler::ingress::LABEL.to_owned(), "false".to_owned());
    }
    let mut allowed_paths = host.allowed_paths.clone();
    for mount in state.replicas.iter().filter(|spec| !spec.host_access).flat_map(|spec| &spec.mounts) {
        if let MountSource::HostPath { path } = &mount.source
            && !host_proto::desired::is_time_zone_mount(path, mount.read_only)
            && !allowed_paths.contains(path)
        {
            allowed_paths.push(path.clone());
        }
    }
    let mode = match state.mode {
        Mode::Normal | Mode::Unknown => HostMode::Normal,
        // A drain would move containers.
        Mode::Cordoned | Mode::Draining => HostMode::Cordoned,
        Mode::Maintenance => HostMode::Maintenance,
    };
    let change = HostChange {
        labels: Some(labels),
        mode: Some(mode),
        allowed_paths: Some(allowed_paths),
        ..HostChange::default()
    };
    let entry = audit_entry("host.change", format!("host/{}", host.name));
    context.store.change_host(host.id.clone(), change, Expected::Any, entry).await?;
    context.services.ingress.hosts_changed();
    Ok(())
}

pub(super) struct Takeover<'a>(pub(super) &'a Context);

impl Workflow for Takeover<'_> {
    const NAME: &'static str = "the takeover of hosts";

    async fn step(&mut self, _: &mut Runner) -> Result<Wake, ApiError> {
        let context = self.0;
        if context.store.recovery_progress().await?.taking_over.is_empty() {
            return Ok(Wake::OnTrigger);
        }
        let _one_at_a_time = context.recovery.importing.lock().await;
        // The removal of a host may have ended the wait.
        import_if_complete(context).await?;
        finish_if_reported(context).await?;
        Ok(Wake::Exactly(POLL_INTERVAL))
    }
}

fn has_settled(context: &Context, host: &HostId) -> bool {
    let live = &context.services.live;
    let connected_at = live.status(host).connected_at;
    live.is_compared(host) && connected_at.is_some_and(|at| clock::now().since(at) >= SETTLE_TIME)
}

async fn finish_if_reported(context: &Context) -> Result<(), StoreError> {
    let stages = context.store.recovery_progress().await?.taking_over;
    let mut hosts = context.store.hosts().await?;
    hosts.retain(|host| stages.contains_key(&host.id));
    let is_ready = |host: &Host| {
        let is_imported =
            matches!(stages.get(&host.id), Some(TakeoverStage::Imported | TakeoverStage::PartlyImported));
        is_imported && has_settled(context, &host.id)
    };
    if !hosts.iter().all(is_ready) {
        return Ok(());
    }
    for host in &hosts {
        if stages.get(&host.id) == Some(&TakeoverStage::PartlyImported) {
            // It keeps the containers that are unknown, until a person answers.
            context.store.hold_hosts(Some(host.id.clone()), clock::now()).await?;
            continue;
        }
        let change = HostChange { adopting: Some(false), ..HostChange::default() };
        let entry = audit_entry("host.change", format!("host/{}", host.name));
        context.store.change_host(host.id.clone(), change, Expected::Any, entry).await?;
    }
    let finished: Vec<HostId> = stages.keys().cloned().collect();
    let finish =
        move |progress: &mut RecoveryProgress| progress.taking_over.retain(|id, _| !finished.contains(id));
    context.store.change_recovery_progress(finish).await?;
    for id in stages.keys() {
        context.store.delete_secret(sealed_as(id)).await?;
    }
    for host in &hosts {
        context.notify_host_changed(&host.id).await?;
    }
    context.services.records_due.notify_one();
    Ok(())
}

/// The hosts that a takeover waits for, and the projects that have no Compose files since.
pub(super) async fn subjects(context: &Context) -> Result<Vec<Subject>, StoreError> {
    let progress = context.store.recovery_progress().await?;
    let mut subjects = Vec::new();
    if !progress.taking_over.is_empty() {
        subjects.extend(
            awaited(&context.store.hosts().await?, &progress).iter().map(|name| awaited_subject(name)),
        );
    }
    for id in &progress.rebuilt {
        if context.store.project_source(id.clone(), None).await?.is_some() {
            continue;
        }
        let Some(snapshot) = context.store.project(id.as_str()).await? else { continue };
        let name = &snapshot.project.name;
        let message =
            format!("Project {name} was rebuilt from its containers. Deploy its Compose files again.");
        let condition = Condition::unmet(Rule::BackupOverdue, "rebuilt", message)
            .notice()
            .detail(format!("Until then it lacks {}.", projects::ONLY_IN_RECORDS))
            .next_step(format!("muster deploy --project {name}"));
        let owner = Owner::Project(name.clone());
        subjects.push(Subject::new(format!("takeover of {name}"), owner, "/services", vec![condition]));
    }
    Ok(subjects)
}

fn awaited_subject(name: &str) -> Subject {
    let message = format!("The hosts of the lost server take no changes until {name} is taken over too.");
    let condition = Condition::unmet(Rule::VolumeMissing, "takeover_awaited", message)
        .detail(format!("If that machine is gone, run muster hosts rm {name}."))
        .next_step("muster hosts add --take-over");
    Subject::new(format!("takeover of {name}"), Owner::Server, "/hosts", vec![condition])
}
