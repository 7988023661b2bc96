//! Finds the containers that a request for logs reads: a service's replicas, and the removed ones whose logs hosts keep.

use std::collections::{BTreeMap, BTreeSet};

use host_proto::id::{HostId, ReleaseId, ReplicaId};
use host_proto::message::{LOG_ARCHIVE, LOG_ARCHIVE_PERIOD};
use hosting_core::services::logs::{LogSelection, ReplicaNames};
use hosting_core::services::secret_values::SecretValues;
use hosting_model::hosting::{DeploymentId, ProjectSnapshot, Replica};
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
    pub(super) missing: Vec<String>,
}

pub(super) async fn select(
    context: &Context,
    caller: &Caller,
    project: &str,
    name: &str,
    parameters: &Parameters,
) -> Result<Selection, ApiError> {
    let snapshot = find(context, project).await?;
    let mut replicas = existing(&snapshot, name);
    let past = context.store.past_replicas(snapshot.project.id.clone(), name.to_owned()).await?;
    let oldest = clock::now().before(LOG_ARCHIVE_PERIOD);
    replicas.extend(
        past.into_iter()
            .filter(|replica| replica.ended_at > oldest || snapshot.replica(&replica.id).is_some()),
    );
    if replicas.is_empty() && snapshot.service(name).is_none() {
        return Err(ApiError::not_found(format!("there is no service {project}/{name}")));
    }
    let number: Option<u32> = parameters.parse("replica", "a number", |text| text.parse().ok())?;
    let release: Option<u32> = parameters.parse("release", "a number", |text| text.parse().ok())?;
    let deployed = deployed(context, &snapshot, name, parameters).await?;
    replicas.retain(|replica| {
        number.is_none_or(|number| replica.number == number)
            && release.is_none_or(|release| replica.release_number == release)
            && deployed.as_ref().is_none_or(|(id, since)| {
                id.as_ref() == Some(&replica.release_id) && replica.ended_at >= *since
            })
    });
    let since = parameters.parse("since", "an RFC 3339 timestamp", clock::parse)?;
    // An operator can read the values anyway, in the project's variables or in a container.
    let mut masked = SecretValues::default();
    if caller.role() < Role::Operator {
        // A service can also print what it was sent by another.
        let releases = replicas.iter().map(|replica| &replica.release_id).chain(snapshot.releases.keys());
        masked = context.services.secret_values(&snapshot.project.name, releases.cloned().collect()).await?;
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
    let (hosts, is_explicit) = (service_json::hosts(context).await?, release.is_some() || deployed.is_some());
    let (mut existing, mut missing) = (BTreeMap::<_, Vec<_>>::new(), BTreeSet::new());
    if let Some(release) = release.filter(|_| replicas.is_empty()) {
        missing.insert(format!("no container has run release {release} of {name} in the last seven days"));
    }
    for replica in replicas {
        let (id, host) = (replica.id, service_json::host_name(&hosts, &replica.host_id));
        if all.names.contains_key(id.as_str()) {
            continue;
        }
        match context.services.live.has_feature(&replica.host_id, LOG_ARCHIVE) {
            _ if snapshot.replica(&id).is_some() => {
                existing.entry(replica.host_id.clone()).or_default().push(id.clone())
            }
            Some(true) => {}
            // A host that the service has left is mentioned only to someone who asks for an earlier release.
            _ if !is_explicit => continue,
            None => {}
            Some(false) => {
                missing.insert(format!(
                    "the agent on {host} keeps no logs of removed containers; see muster hosts upgrade"
                ));
                continue;
            }
        }
        let (label, release) = (format!("{name}-{}", replica.number), Some(replica.release_number));
        all.names.insert(id.to_string(), ReplicaNames { replica: label, host, release });
        all.replicas.entry(replica.host_id).or_default().push(id);
    }
    Ok(Selection { all, existing, missing: missing.into_iter().collect() })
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

/// The release that the requested deployment gave a service, if it changed it, and when the deployment began.
async fn deployed(
    context: &Context,
    snapshot: &ProjectSnapshot,
    name: &str,
    parameters: &Parameters,
) -> Result<Option<(Option<ReleaseId>, RunningTime)>, ApiError> {
    let Some(id) = parameters.parse("deployment", "a deployment number", |text| text.parse::<i64>().ok())?
    else {
        return Ok(None);
    };
    let found = context
        .store
        .deployment(DeploymentId(id))
        .await?
        .filter(|deployment| deployment.project_id == snapshot.project.id);
    let missing = || ApiError::not_found(format!("{} has no deployment {id}", snapshot.project.name));
    let deployment = found.ok_or_else(missing)?;
    let item = deployment.items.into_iter().find(|item| item.service_name == name);
    Ok(Some((item.and_then(|item| item.to), deployment.created_at)))
}
