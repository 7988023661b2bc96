//! Reviews the plan of a project that is not production: it must not use production's databases, or leave its lock.

use std::collections::BTreeMap;

use host_proto::id::FileId;
use hosting_model::hosting::{Ability, Project, ProjectSnapshot, Release, Risk, RiskKind};
use scheduler::copy::addresses::{self, Address, Settings};
use scheduler::copy::lock;
use store::StoreError;

use crate::services::deploy::review::PlanKind;
use crate::services::deploy::{DeploymentPlan, PlanRefusal, ValidatedDeployment};
use crate::services::{Services, files};

/// Releases with the names of their services.
type Releases<'a> = Vec<(&'a str, &'a Release)>;

impl Services {
    pub(super) async fn review_kind(
        &self,
        plan: &mut DeploymentPlan,
        before: &ProjectSnapshot,
        kind: PlanKind<'_>,
    ) -> Result<(), StoreError> {
        if plan.project.is_locked() {
            refuse_ways_out(plan);
        }
        if let PlanKind::Files(request) = kind {
            let risks = self.shared_with_production(plan, before, request).await?;
            plan.destructive.extend(risks);
        }
        Ok(())
    }

    /// The databases and queues of production that the plan begins to use.
    async fn shared_with_production(
        &self,
        plan: &DeploymentPlan,
        before: &ProjectSnapshot,
        request: &ValidatedDeployment,
    ) -> Result<Vec<Risk>, StoreError> {
        let project = &plan.project;
        let Some(name) = project.production().filter(|_| project.may(Ability::OutboundTraffic)) else {
            return Ok(Vec::new());
        };
        let Some(production) = self.store.project(name).await? else { return Ok(Vec::new()) };
        let theirs = self.addresses(&production.project, releases(&production), None).await?;
        if theirs.is_empty() {
            return Ok(Vec::new());
        }
        // A person has agreed to these.
        let known = self.addresses(project, releases(before), None).await?;
        let planned = plan.planned.iter();
        let planned =
            planned.filter_map(|planned| Some((planned.service.name.as_str(), planned.release.as_ref()?)));
        let mut shared = BTreeMap::new();
        for (service, address) in self.addresses(project, planned.collect(), Some(request)).await? {
            let is_new = known.iter().all(|(_, earlier)| *earlier != address);
            if is_new && theirs.iter().any(|(_, other)| other.overlaps(&address)) {
                shared.entry(address.to_string()).or_insert(service);
            }
        }
        let risk = |(address, service): (String, &str)| {
            let text = format!(
                "{service} would use {address}, as {name} does, so its jobs and services could change production's \
                 data; give it another address with a variable"
            );
            RiskKind::SharedWithProduction.to(&[&address], text)
        };
        Ok(shared.into_iter().map(risk).collect())
    }

    /// The files of a `request` are not stored yet.
    async fn addresses<'a>(
        &self,
        project: &Project,
        releases: Releases<'a>,
        request: Option<&ValidatedDeployment>,
    ) -> Result<Vec<(&'a str, Address)>, StoreError> {
        let ids = releases.iter().flat_map(|(_, release)| release.files.values().cloned()).collect();
        let mut stored = BTreeMap::<FileId, String>::new();
        for (id, _, sealed) in self.store.file_contents(ids).await? {
            let bytes =
                self.sealer.open(&files::sealed_as(&id), &sealed).map_err(|_| StoreError::Corrupt("file"))?;
            stored.insert(id, String::from_utf8_lossy(bytes.as_slice()).into_owned());
        }
        let mut services = Vec::new();
        for (service, release) in releases {
            let mut files = Vec::new();
            for (key, id) in &release.files {
                let supplied = request.and_then(|request| request.supplied(key));
                let supplied = supplied.map(|file| String::from_utf8_lossy(&file.bytes).into_owned());
                files.extend(supplied.or_else(|| stored.get(id).cloned()));
            }
            services.push(Settings { service, spec: &release.spec, files });
        }
        Ok(addresses::of_project(&project.name, &services))
    }
}

/// What a project runs, and what it is deploying.
fn releases(snapshot: &ProjectSnapshot) -> Releases<'_> {
    let mut found = Vec::new();
    for service in &snapshot.services {
        let own = snapshot.releases.values().filter(|release| release.service_id == service.id);
        found.extend(own.map(|release| (service.name.as_str(), release)));
    }
    found
}

fn refuse_ways_out(plan: &mut DeploymentPlan) {
    let project = &plan.project.name;
    for planned in &plan.planned {
        let Some(release) = planned.deployed_release() else { continue };
        if let Some(obstacle) = lock::obstacle(project, &planned.service.name, &release.spec) {
            plan.refusals.push(PlanRefusal::LeavesLock { project: project.clone(), obstacle });
        }
    }
}
