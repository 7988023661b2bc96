//! Plan warnings about traffic that reaches a service unexpectedly: a database's published port, and a name that two
//! projects have on one network.

use std::collections::BTreeSet;

use hosting_model::hosting::{Project, Release};
use scheduler::storage::{is_client, is_database};
use store::StoreError;

use super::{Change, DeploymentPlan, Services};

impl Services {
    pub(super) async fn warn_about_exposure(&self, plan: &mut DeploymentPlan) -> Result<(), StoreError> {
        let mut own_names = BTreeSet::new();
        for planned in plan.planned.iter().filter(|it| it.change != Change::Unchanged) {
            let Some(release) = &planned.release else { continue };
            plan.warnings.extend(open_database_ports(&planned.service.name, release));
            if planned.change == Change::New
                || release.spec.shared.networks.iter().any(|it| it.shared_name.is_some())
            {
                own_names.extend(dns_names(&plan.project, &planned.service.name, release));
            }
        }
        if own_names.is_empty() {
            return Ok(());
        }
        let mut shared = BTreeSet::new();
        for other in self.store.placed_projects().await?.iter().filter(|it| it.project.id != plan.project.id)
        {
            for service in &other.services {
                let Some(release) = other.desired(service).release else { continue };
                shared.extend(
                    dns_names(&other.project, &service.name, release).intersection(&own_names).cloned(),
                );
            }
        }
        // The other project may be another team's, so it is not named.
        plan.warnings.extend(shared.into_iter().map(|(network, name)| {
            format!(
                "another project also has a service named {name} on the network {network}, so connections to {name} \
                 can reach either; rename one, or take it off that network"
            )
        }));
        Ok(())
    }
}

/// Each of a service's short names, with its network.
fn dns_names(project: &Project, service: &str, release: &Release) -> BTreeSet<(String, String)> {
    let mut names = BTreeSet::new();
    for attachment in &release.spec.container.networks {
        let Some(network) = release.spec.shared.network(&attachment.network) else { continue };
        let all = attachment.aliases.iter().map(String::as_str).chain([service]);
        names.extend(all.map(|name| (network.global_name(&project.name), name.to_owned())));
    }
    names
}

fn open_database_ports(service: &str, release: &Release) -> Option<String> {
    let open = release.spec.ports.iter().filter(|port| port.host_ip.is_none_or(|ip| ip.is_unspecified()));
    let ports: Vec<_> = open.map(|it| it.host.to_string()).collect();
    (!ports.is_empty() && is_database(&release.spec.container) && !is_client(&release.spec)).then(|| {
        format!(
            "{service}: port {} opens this database to everyone who can reach its host, even behind ufw or firewalld; \
             services need no published port, so remove it or bind it to 127.0.0.1",
            ports.join(", ")
        )
    })
}
