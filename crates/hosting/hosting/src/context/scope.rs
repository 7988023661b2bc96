//! Prevents a scoped caller from reaching another scope through a host, network, volume, image or domain. A project may
//! keep what it already has, because an unscoped operator granted it.

use host_proto::desired::{Domain, VolumeKind, VolumeOrigin, host_capabilities};
use host_proto::task::BUILT_IN_REGISTRY;
use hosting_core::services::deploy::{DeploymentPlan, PlanRefusal, ScopeRefusal};
use hosting_model::hosting::ingress::Claim;
use hosting_model::hosting::{Host, ProjectSnapshot, Release};
use hosting_model::hosting::{Risk, RiskKind};
use hosting_model::service::{ServiceSpec, VolumeSpec};
use hosting_store::Store;
use model::scope::LabelSet;
use model::{Role, Scope};
use scheduler::desired::engine_volume_name;
use server_base::http::caller::Caller;
use server_base::http::problem::ApiError;
use store::StoreError;

use crate::{Context, Runtime};

const UNSCOPED_ONLY: &str = "only an operator without a scope can";
/// Host labels that decide where every project's domains and certificate keys, and its builds, go.
const SERVER_WIDE_LABELS: [&str; 2] = ["ingress", "builder"];

/// Whether exec into a release's containers gives access to their host.
pub fn has_host_access(release: &Release) -> bool {
    release.spec.host_access || !host_capabilities(&release.spec.container.security.cap_add).is_empty()
}

/// Denies a scoped caller any way to run commands in a project that has host access.
pub async fn require_no_host_access(store: &Store, caller: &Caller, project: &str) -> Result<(), ApiError> {
    if caller.scope().is_none() {
        return Ok(());
    }
    require_project(caller, project)?;
    if store.project(project).await?.is_some_and(|snapshot| snapshot.releases.values().any(has_host_access)) {
        return Err(ApiError::forbidden(format!(
            "{project} has host access; {UNSCOPED_ONLY} run commands in it"
        )));
    }
    Ok(())
}

/// Returns "not found" for a project outside the caller's scope.
pub fn require_project(caller: &Caller, project: &str) -> Result<(), ApiError> {
    let missing = || ApiError::not_found(format!("there is no project {project:.64} in your scope"));
    caller.can_access_project(project).then_some(()).ok_or_else(missing)
}

/// Whether the caller may place containers on a host.
pub fn may_place(caller: &Caller, host: &Host) -> bool {
    caller.scope().is_none_or(|scope| scope.allows_placement(&host.labels))
}

/// Returns why the scope may not add a domain, if it may not. A name and all its paths belong to the scope that uses
/// it, and a wildcard reserves the names that it covers.
pub fn domain_refusal(scope: &Scope, claims: &[Claim<'_>], new: &Domain) -> Option<ScopeRefusal> {
    let is_own = |claim: &Claim<'_>| scope.allows_project(&claim.project.project.name);
    if claims.iter().any(|claim| is_own(claim) && claim.domain.key() == new.key()) {
        return None;
    }
    if new.name.starts_with('*') {
        return Some(ScopeRefusal::WildcardDomain(new.clone()));
    }
    if !scope.allows_domain(&new.name) {
        return Some(ScopeRefusal::DomainNotGranted { name: new.name.clone() });
    }
    let covers = |name: &str| {
        name == new.name || name.strip_prefix('*').is_some_and(|suffix| new.name.ends_with(suffix))
    };
    let is_taken = claims.iter().any(|claim| !is_own(claim) && covers(&claim.domain.name));
    is_taken.then(|| ScopeRefusal::ForeignDomain { name: new.name.clone() })
}

/// Checks the domains of a plan that restores earlier releases, which may no longer be the scope's to claim.
pub async fn check_planned_domains(
    context: &Context,
    caller: &Caller,
    plan: &DeploymentPlan,
) -> Result<(), ApiError> {
    let Some(scope) = caller.scope() else { return Ok(()) };
    let snapshot = context.services.ingress.snapshot().await?;
    let claims = snapshot.rows.domains.claims();
    match plan.domains().find_map(|domain| domain_refusal(scope, &claims, domain)) {
        Some(refusal) => Err(ApiError::conflict(refusal.to_string())),
        None => Ok(()),
    }
}

/// Returns the refusals for network volumes that the project does not have yet. The host's kernel mounts them, from any
/// address that the host can reach, so a scoped operator cannot add one, and a Git source needs approval.
pub async fn network_volume_refusals(
    store: &Store,
    caller: &Caller,
    project: &str,
    compose: &compose::Project,
    allow_host_access: bool,
) -> Result<Vec<PlanRefusal>, StoreError> {
    let is_allowed = if caller.is_unattended() { allow_host_access } else { caller.scope().is_none() };
    let new = if is_allowed { Vec::new() } else { new_network_volumes(store, project, compose).await? };
    Ok(new.into_iter().map(|risk| PlanRefusal::Scope(ScopeRefusal::NetworkVolume(risk))).collect())
}

pub(crate) async fn new_network_volumes(
    store: &Store,
    project: &str,
    compose: &compose::Project,
) -> Result<Vec<Risk>, StoreError> {
    let volumes = compose
        .services
        .iter()
        .flat_map(|service| service.spec.shared.volumes.iter().map(move |volume| (&service.name, volume)));
    let remote: Vec<_> = volumes.filter(|(_, volume)| volume.kind() == VolumeKind::Remote).collect();
    if remote.is_empty() {
        return Ok(Vec::new());
    }
    let snapshot = store.project(project).await?;
    let mut risks = Vec::new();
    for (service, volume) in remote {
        if snapshot.as_ref().is_some_and(|snapshot| already_mounts(snapshot, volume)) {
            continue;
        }
        let name = &volume.name.base;
        let text = format!("{service}: the network volume {name} needs host access");
        risks.push(RiskKind::HostAccess.to(&[service, name], text));
    }
    Ok(risks)
}

/// Whether a project has a volume with the same mount options, under any name.
fn already_mounts(snapshot: &ProjectSnapshot, new: &VolumeSpec) -> bool {
    let released = snapshot.releases.values().flat_map(|release| &release.spec.shared.volumes);
    let placed = snapshot.volumes.iter().map(|placement| &placement.spec);
    released.chain(placed).any(|known| known.options == new.options)
}

/// Network and volume names, as they appear on a host.
#[derive(Default)]
struct ResourceNames {
    networks: Vec<String>,
    volumes: Vec<String>,
}

impl ResourceNames {
    fn requested(project: &str, compose: &compose::Project) -> Self {
        let services = &compose.services;
        let mut names = Self::default();
        let attached = services.iter().flat_map(|service| &service.spec.shared.networks);
        for network in compose.networks.iter().chain(attached) {
            names.networks.push(network.global_name(project));
        }
        let mounted = services.iter().flat_map(|service| &service.spec.shared.volumes);
        for volume in compose.volumes.iter().chain(mounted) {
            if let Some((origin, name)) = &volume.engine_name
                && *origin != VolumeOrigin::Anonymous
            {
                names.volumes.push(name.clone());
            }
        }
        names
    }

    fn add(&mut self, snapshot: &ProjectSnapshot) {
        let project = &snapshot.project;
        let networks =
            project.networks.iter().chain(snapshot.networks.iter().map(|placement| &placement.spec));
        self.networks.extend(networks.map(|network| network.global_name(&project.name)));
        self.volumes.extend(project.volumes.iter().filter_map(|volume| Some(volume.engine_name.clone()?.1)));
        self.volumes.extend(snapshot.volumes.iter().map(|volume| engine_volume_name(snapshot, volume)));
    }
}

/// Whether a name is `PROJECT_NAME` for a project of the scope, and cannot be another project's default network.
fn is_name_in_scope(scope: &Scope, name: &str) -> bool {
    match name.strip_suffix("_default") {
        Some(project) => scope.allows_project(project),
        None => name.match_indices('_').any(|(at, _)| scope.allows_project(&name[..at])),
    }
}

/// Returns the reasons why a scope may not deploy this project, and restricts its services to the scope's hosts.
pub async fn enforce_scope(
    context: &Context,
    scope: &Scope,
    is_unattended: bool,
    project: &str,
    compose: &mut compose::Project,
) -> Result<Vec<PlanRefusal>, StoreError> {
    let placement = scope.placement();
    if placement.is_empty() {
        return Ok(vec![PlanRefusal::Scope(ScopeRefusal::NoHosts)]);
    }
    let mut refusals = shared_refusals(&context.store, scope, project, compose).await?;
    let snapshot = context.services.ingress.snapshot().await?;
    let claims = snapshot.rows.domains.claims();
    for service in &mut compose.services {
        let spec = &mut service.spec;
        let mut reasons = service_refusals(context, scope, spec, is_unattended);
        reasons.extend(spec.domains.iter().filter_map(|domain| domain_refusal(scope, &claims, domain)));
        for reason in reasons {
            refusals.push(PlanRefusal::ServiceScope { service: service.name.clone(), reason });
        }
        if !scope.allows_placement(&model::Labels::new()) {
            spec.placement.scope = placement.iter().cloned().collect();
        }
    }
    Ok(refusals)
}

async fn shared_refusals(
    store: &Store,
    scope: &Scope,
    project: &str,
    compose: &compose::Project,
) -> Result<Vec<PlanRefusal>, StoreError> {
    let mut own = ResourceNames::default();
    let mut foreign = ResourceNames::default();
    for other in store.projects().await? {
        let is_own = other.name == project;
        if !is_own && scope.allows_project(&other.name) {
            continue;
        }
        let Some(snapshot) = store.project(other.id.as_str()).await? else { continue };
        let names = if is_own { &mut own } else { &mut foreign };
        names.add(&snapshot);
    }
    let requested = ResourceNames::requested(project, compose);
    let mut refusals = Vec::new();
    for name in names_outside(scope, requested.networks, &own.networks, &foreign.networks) {
        refusals.push(PlanRefusal::Scope(ScopeRefusal::ForeignNetwork { project: project.to_owned(), name }));
    }
    for name in names_outside(scope, requested.volumes, &own.volumes, &foreign.volumes) {
        refusals.push(PlanRefusal::Scope(ScopeRefusal::ForeignVolume { project: project.to_owned(), name }));
    }
    Ok(refusals)
}

/// The distinct requested names that the project does not have yet, and that may belong to another scope.
fn names_outside(scope: &Scope, requested: Vec<String>, own: &[String], foreign: &[String]) -> Vec<String> {
    let mut outside = Vec::new();
    for name in requested {
        if own.contains(&name) || outside.contains(&name) {
            continue;
        }
        if foreign.contains(&name) || !is_name_in_scope(scope, &name) {
            outside.push(name);
        }
    }
    outside
}

fn service_refusals(
    context: &Context,
    scope: &Scope,
    spec: &ServiceSpec,
    is_unattended: bool,
) -> Vec<ScopeRefusal> {
    let mut refusals = host_access_refusals(spec, is_unattended);
    for image in spec.container.images() {
        if is_foreign_image(context, scope, image.registry(), image.repository()) {
            refusals.push(ScopeRefusal::ForeignImage { repository: image.repository().to_owned() });
        }
    }
    refusals
}

fn host_access_refusals(spec: &ServiceSpec, is_unattended: bool) -> Vec<ScopeRefusal> {
    // A Git source has host access only if an operator without a scope approved it.
    if is_unattended && spec.host_access {
        return Vec::new();
    }
    let needs = spec.needed_host_access();
    if needs.is_empty() && spec.host_access {
        return vec![ScopeRefusal::AllowsHostAccess];
    }
    needs.into_iter().map(ScopeRefusal::NeedsHostAccess).collect()
}

/// Whether an image is in the built-in registry, under another scope's project.
pub fn is_foreign_image(context: &Context, scope: &Scope, registry: &str, repository: &str) -> bool {
    let address = context.public_authority();
    let is_built_in =
        [BUILT_IN_REGISTRY, address.trim_end_matches(":443")].contains(&registry.trim_end_matches(":443"));
    is_built_in && !scope.allows_repository(repository)
}

/// Rejects a scoped caller's removal of a designated ingress host, whose domains would move to other hosts.
pub fn check_host_removal(caller: &Caller, host: &Host) -> Result<(), ApiError> {
    match host.labels.get("ingress") {
        Some(value) if value == "true" => caller.require_unscoped("removing a host with ingress=true"),
        _ => Ok(()),
    }
}

/// Rejects label changes that concern every project, or that move a host out of the scope, or into or out of another.
pub async fn check_host_labels(
    store: &Store,
    scope: &Scope,
    host: &Host,
    labels: &model::Labels,
) -> Result<(), ApiError> {
    if let Some(key) = SERVER_WIDE_LABELS.iter().find(|key| host.labels.get(**key) != labels.get(**key)) {
        return Err(ApiError::forbidden(format!(
            "the label {key} affects every project; {UNSCOPED_ONLY} change it"
        )));
    }
    let scopes = store.scopes().await?;
    let crosses =
        |set: &LabelSet| !scope.allows_host(set.labels()) && set.matches(&host.labels) != set.matches(labels);
    if !scope.allows_host(labels) || scopes.iter().flat_map(|other| &other.hosts).any(crosses) {
        return Err(ApiError::forbidden(format!("{UNSCOPED_ONLY} move a host into or out of a scope")));
    }
    // Other projects do not see the change, but the host would look eligible to their operators.
    for project in store.projects().await?.iter().filter(|project| !scope.allows_project(&project.name)) {
        let releases =
            store.project(project.id.as_str()).await?.map(|snapshot| snapshot.releases).unwrap_or_default();
        let relabelled = Host { labels: labels.clone(), ..host.clone() };
        let admits = |release: &Release, host: &Host| scheduler::place::admits(&release.spec.placement, host);
        if releases.values().any(|release| admits(release, &relabelled) && !admits(release, host)) {
            return Err(ApiError::forbidden(format!(
                "a service outside your scope selects these labels; {UNSCOPED_ONLY} set them"
            )));
        }
    }
    Ok(())
}

async fn owns_host(store: &Store, scope: &Scope, host: &Host) -> Result<bool, StoreError> {
    let projects = store.shared_projects_on(host.id.clone()).await?;
    Ok(projects.iter().all(|snapshot| scope.allows_project(&snapshot.project.name)))
}

/// Whether the caller's role and scope allow changes to a host that it can see.
pub(crate) async fn may_change_host(store: &Store, caller: &Caller, host: &Host) -> Result<bool, StoreError> {
    if caller.role() < Role::Operator {
        return Ok(false);
    }
    match caller.scope() {
        Some(scope) => owns_host(store, scope, host).await,
        None => Ok(true),
    }
}

impl Runtime {
    /// Whether every project on a host is in the scope.
    pub async fn scope_owns_host(&self, scope: &Scope, host: &Host) -> Result<bool, StoreError> {
        owns_host(&self.services.store, scope, host).await
    }

    /// Whether a DNS name is used, and only by projects of the scope.
    pub async fn scope_owns_domain(&self, scope: &Scope, name: &str) -> Result<bool, StoreError> {
        let Ok(domain) = hosting_model::service::domain::parse(name) else { return Ok(false) };
        let snapshot = self.services.ingress.snapshot().await?;
        let mut claims = snapshot.rows.domains.claims();
        claims.retain(|claim| claim.domain.name == domain.name);
        Ok(!claims.is_empty() && claims.iter().all(|claim| scope.allows_project(&claim.project.project.name)))
    }
}
