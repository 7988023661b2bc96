//! Finds the containers that a request for logs reads: services' replicas, and the removed ones whose logs hosts keep.

use std::collections::{BTreeMap, BTreeSet};

use host_proto::id::{HostId, ReplicaId};
use host_proto::message::{LOG_ARCHIVE, LOG_ARCHIVE_PERIOD};
use hosting_api::services::LogsEnd;
use hosting_core::services::logs::{Gap, LogSelection, ReplicaNames};
use hosting_core::services::secret_values::SecretValues;
use hosting_model::hosting::{Deployment, DeploymentId, ProjectSnapshot, Replica};
use hosting_store::past_replicas::PastReplica;
use model::{Role, RunningTime};
use server_base::clock;
use server_base::http::caller::Caller;
use server_base::http::problem::ApiError;
use server_base::http::request::Parameters;

use crate::context::Context;
use crate::services::{find, service_json};

pub(super) struct Selection {
    pub(super) all: LogSelection,
    /// The selected replicas that have not been removed, by host.
    pub(super) existing: BTreeMap<HostId, Vec<ReplicaId>>,
    /// Why logs that were asked for cannot be read.
    unreadable: BTreeSet<String>,
    /// Why there are no logs to read.
    absent: Vec<String>,
}

impl Selection {
    /// What is missing from a read with these gaps.
    pub(super) fn end(&self, gaps: &[Gap]) -> LogsEnd {
        let known = self.absent.iter().chain(&self.unreadable).cloned();
        LogsEnd {
            missing: known.chain(gaps.iter().map(Gap::to_string)).collect(),
            incomplete: !self.unreadable.is_empty() || !gaps.is_empty(),
        }
    }
}

/// Selects the containers of a service. Without one, it takes the services of the requested deployment, or all.
pub(super) async fn select(
    context: &Context,
    caller: &Caller,
    project: &str,
    service: Option<&str>,
    parameters: &Parameters,
) -> Result<Selection, ApiError> {
    let snapshot = find(context, project).await?;
    let filter = ReplicaFilter::parse(context, &snapshot, parameters).await?;
    let services: Vec<String> = match (service, &filter.deployment) {
        (Some(name), _) => vec![name.to_owned()],
        (None, Some(deployment)) => deployment.items.iter().map(|item| item.service_name.clone()).collect(),
        (None, None) => project_services(context, &snapshot, parameters).await?,
    };
    let mut replicas = Vec::new();
    let mut absent = Vec::new();
    for name in services {
        let mut own = replicas_with_logs(context, &snapshot, &name).await?;
        if service.is_some() && own.is_empty() && snapshot.service(&name).is_none() {
            return Err(ApiError::not_found(format!("there is no service {project}/{name}")));
        }
        own.retain(|replica| filter.matches(&name, replica));
        if let Some(release) = filter.release.filter(|_| own.is_empty()) {
            absent.push(format!("no container has run release {release} of {name} in the last seven days"));
        }
        replicas.extend(own.into_iter().map(|replica| (name.clone(), replica)));
    }
    let since = parameters.parse("since", "an RFC 3339 timestamp", clock::parse)?;
    // An operator can read the values anyway, in the project's variables or in a container.
    let mut masked = SecretValues::default();
    if caller.role() < Role::Operator {
        // A service can also print what it was sent by another.
        let mut releases = BTreeSet::from_iter(snapshot.releases.keys().cloned());
        releases.extend(replicas.iter().map(|(_, replica)| replica.release_id.clone()));
        masked = context.services.secret_values(&snapshot.project.name, releases).await?;
    }
    let mut all = LogSelection {
        masked,
        replicas: BTreeMap::new(),
        names: BTreeMap::new(),
        since_us: since.map(|at| u64::try_from(at.0).unwrap_or(0).saturating_mul(1000)),
        until_us: parameters.parse("until", "an RFC 3339 timestamp", clock::parse_micros)?,
        contains: parameters.get("contains").map(str::to_owned),
        limit: parameters.limit()?,
    };
    let hosts = service_json::hosts(context).await?;
    let is_explicit = filter.release.is_some() || filter.deployment.is_some();
    let (mut existing, mut unreadable) = (BTreeMap::<_, Vec<_>>::new(), BTreeSet::new());
    for (service, replica) in replicas {
        let (id, host) = (replica.id, service_json::host_name(&hosts, &replica.host_id));
        if all.names.contains_key(id.as_str()) {
            continue;
        }
        let current = snapshot.replica(&id);
        match context.services.live.has_feature(&replica.host_id, LOG_ARCHIVE) {
            _ if current.is_some() => existing.entry(replica.host_id.clone()).or_default().push(id.clone()),
            Some(true) => {}
            // A host that the service has left is mentioned only to someone who asks for an earlier release.
            _ if !is_explicit => continue,
            None => {}
            Some(false) => {
                unreadable.insert(format!(
                    "the agent on {host} keeps no logs of removed containers; see muster hosts upgrade"
                ));
                continue;
            }
        }
        let report = current.and_then(|current| current.report.as_ref());
        let has_container = report.is_some_and(|report| report.container_id.is_some());
        let (label, release) = (format!("{service}-{}", replica.number), Some(replica.release_number));
        all.names
            .insert(id.to_string(), ReplicaNames { replica: label, host, release, service, has_container });
        all.replicas.entry(replica.host_id).or_default().push(id);
    }
    Ok(Selection { all, existing, unreadable, absent })
}

/// The names of a project's services. A period also has those that were renamed or removed.
async fn project_services(
    context: &Context,
    snapshot: &ProjectSnapshot,
    parameters: &Parameters,
) -> Result<Vec<String>, ApiError> {
    let mut names: Vec<String> = snapshot.services.iter().map(|service| service.name.clone()).collect();
    if parameters.get("since").is_some() || parameters.get("until").is_some() {
        let past = context.store.past_services(snapshot.project.id.clone()).await?;
        names.extend(past.into_iter().filter(|name| snapshot.service(name).is_none()));
    }
    Ok(names)
}

/// A service's replicas, and then the removed ones whose logs have not expired.
async fn replicas_with_logs(
    context: &Context,
    snapshot: &ProjectSnapshot,
    name: &str,
) -> Result<Vec<PastReplica>, ApiError> {
    let mut replicas = existing(snapshot, name);
    let past = context.store.past_replicas(snapshot.project.id.clone(), name.to_owned()).await?;
    let oldest = clock::now().before(LOG_ARCHIVE_PERIOD);
    replicas.extend(
        past.into_iter()
            .filter(|replica| replica.ended_at > oldest || snapshot.replica(&replica.id).is_some()),
    );
    Ok(replicas)
}

/// A service's replicas, in the form of past ones that have not ended.
fn existing(snapshot: &ProjectSnapshot, name: &str) -> Vec<PastReplica> {
    let replicas = snapshot.service(name).into_iter().flat_map(|service| snapshot.replicas_of(&service.id));
    let convert = |replica: &Replica| PastReplica {
        id: replica.id.clone(),
        host_id: replica.host_id.clone(),
        number: replica.number,
        release_id: replica.release_id.clone(),
        release_number: snapshot.release_of(replica).map_or(0, |release| release.number),
        ended_at: RunningTime(i64::MAX),
    };
    replicas.map(convert).collect()
}

struct ReplicaFilter {
    number: Option<u32>,
    release: Option<u32>,
    deployment: Option<Deployment>,
}

impl ReplicaFilter {
    async fn parse(
        context: &Context,
        snapshot: &ProjectSnapshot,
        parameters: &Parameters,
    ) -> Result<Self, ApiError> {
        let number: Option<u32> = parameters.parse("replica", "a number", |text| text.parse().ok())?;
        let release: Option<u32> = parameters.parse("release", "a number", |text| text.parse().ok())?;
        let Some(id) =
            parameters.parse("deployment", "a deployment number", |text| text.parse::<i64>().ok())?
        else {
            return Ok(Self { number, release, deployment: None });
        };
        let found = context
            .store
            .deployment(DeploymentId(id))
            .await?
            .filter(|deployment| deployment.project_id == snapshot.project.id);
        let missing = || ApiError::not_found(format!("{} has no deployment {id}", snapshot.project.name));
        Ok(Self { number, release, deployment: Some(found.ok_or_else(missing)?) })
    }

    fn matches(&self, service: &str, replica: &PastReplica) -> bool {
        let is_of = |deployment: &Deployment| {
            let item = deployment.items.iter().find(|item| item.service_name == service);
            item.and_then(|item| item.to.as_ref()) == Some(&replica.release_id)
                && replica.ended_at >= deployment.created_at
        };
        self.number.is_none_or(|number| replica.number == number)
            && self.release.is_none_or(|release| replica.release_number == release)
            && self.deployment.as_ref().is_none_or(is_of)
    }
}
