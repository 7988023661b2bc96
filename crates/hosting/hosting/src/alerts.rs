//! Registers hosts, services, jobs and domains as sources of the status and its alerts.

use model::alert::{Owner, Rule};
use model::condition::Subject;
use scheduler::conditions::replica::Hosts;
use scheduler::conditions::{host, service};
use server_base::status::watch;
use store::StoreError;

use crate::{Context, conditions, domains};

/// Evaluated together, so that a host's alert exists before those that it inhibits.
const RULES: &[Rule] = &[
    Rule::ServiceDown,
    Rule::ServiceDegraded,
    Rule::DeploymentFailed,
    Rule::ImageOutdated,
    Rule::ImageCheckFailed,
    Rule::JobFailed,
    Rule::HostOffline,
    Rule::DiskFilling,
    Rule::HostDegraded,
];

pub(crate) fn start(context: &Context) {
    let source = context.clone();
    watch(context, RULES, move || subjects(source.clone()));
    let source = context.clone();
    watch(context, &[Rule::CertificateExpiring], move || domains::subjects(source.clone()));
}

async fn subjects(context: Context) -> Result<Vec<Subject>, StoreError> {
    let projects = context.store.project_snapshots().await?;
    let upgrade = conditions::recent_upgrade(&context).await?;
    let (mut subjects, mut hosts) = (Vec::new(), Hosts::new());
    let by_host = conditions::by_host(&projects);
    for host in context.store.hosts().await? {
        let facts = conditions::host_facts(&context, &host, &by_host, upgrade.as_ref()).await?;
        // The console's page for adding a host has the path of a host with this name.
        let path = format!("/hosts/{}", if host.name == "add" { host.id.as_str() } else { &host.name });
        let owner = Owner::Host(host.name.clone(), host.labels.clone());
        subjects.push(Subject::new(&host.name, owner, path, host::conditions(&facts)));
        hosts.insert(host.id.clone(), facts.presence);
    }
    let ids = projects.iter().map(|it| it.project.id.clone()).collect();
    let deployments = conditions::recent_deployments(&context, ids).await?;
    for (snapshot, deployments) in projects.iter().zip(&deployments) {
        let project = &snapshot.project.name;
        let owner = || Owner::Project(project.clone());
        for (service, found) in snapshot
            .services
            .iter()
            .zip(conditions::judge_services(&context, snapshot, &hosts, deployments).await?)
        {
            let name = service::subject(snapshot, service);
            subjects.push(Subject::new(&name, owner(), format!("/services/{name}"), found));
            let release = service.current.as_ref().and_then(|id| snapshot.releases.get(id));
            let jobs: Vec<&String> = release.map(|it| it.spec.jobs.keys().collect()).unwrap_or_default();
            for name in jobs {
                let job = conditions::of_job(&context, snapshot, service, name).await?;
                subjects.push(Subject::new(
                    job.subject,
                    owner(),
                    format!("/jobs?project={project}"),
                    vec![job.condition],
                ));
            }
        }
    }
    Ok(subjects)
}
