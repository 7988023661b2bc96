//! Registers hosts, services, jobs and domains as sources of the status and its alerts.

use hosting_model::hosting::{ProjectSnapshot, Service};
use model::alert::Owner;
use model::condition::{ObjectKind, Subject};
use scheduler::conditions::replica::Hosts;
use scheduler::conditions::{host, service};
use server_base::status::watch;
use store::StoreError;

use crate::{Context, conditions, domains};

pub(crate) fn start(context: &Context) {
    let source = context.clone();
    // Evaluated together, so that a host's alert exists before those that it inhibits.
    let kinds = [ObjectKind::Service, ObjectKind::Job, ObjectKind::Host];
    watch(context, &kinds, move || subjects(source.clone()));
    let source = context.clone();
    watch(context, &[ObjectKind::Domain], move || domains::subjects(source.clone()));
}

async fn subjects(context: Context) -> Result<Vec<Subject>, StoreError> {
    let projects = context.store.project_snapshots().await?;
    let upgrade = conditions::recent_upgrade(&context).await?;
    let mut subjects = Vec::new();
    let mut hosts = Hosts::new();
    let by_host = conditions::by_host(&projects);
    for host in context.store.hosts().await? {
        let facts = conditions::host_facts(&context, &host, &by_host, upgrade.as_ref()).await?;
        // The console's page for adding a host has the path of a host with this name.
        let path = format!("/hosts/{}", if host.name == "add" { host.id.as_str() } else { &host.name });
        let owner = Owner::Host(host.name.clone(), host.labels.clone());
        subjects.push(Subject::new(&host.name, owner, path, host::conditions(&facts)));
        hosts.insert(host.id.clone(), facts.presence);
    }
    let ids = projects.iter().map(|snapshot| snapshot.project.id.clone()).collect();
    let deployments = conditions::recent_deployments(&context, ids).await?;
    for (snapshot, deployments) in projects.iter().zip(&deployments) {
        let judged = conditions::judge_services(&context, snapshot, &hosts, deployments).await?;
        for (service, found) in snapshot.services.iter().zip(judged) {
            let name = service::subject(snapshot, service);
            let owner = Owner::Project(snapshot.project.name.clone());
            subjects.push(Subject::new(&name, owner, format!("/services/{name}"), found));
            subjects.extend(job_subjects(&context, snapshot, service).await?);
        }
    }
    Ok(subjects)
}

async fn job_subjects(
    context: &Context,
    snapshot: &ProjectSnapshot,
    service: &Service,
) -> Result<Vec<Subject>, StoreError> {
    let Some(release) = service.current.as_ref().and_then(|id| snapshot.releases.get(id)) else {
        return Ok(Vec::new());
    };
    let project = &snapshot.project.name;
    let mut subjects = Vec::new();
    for name in release.spec.jobs.keys() {
        let job = conditions::of_job(context, snapshot, service, name).await?;
        let path = format!("/jobs?project={project}");
        subjects.push(Subject::new(job.subject, Owner::Project(project.clone()), path, vec![job.condition]));
    }
    Ok(subjects)
}
