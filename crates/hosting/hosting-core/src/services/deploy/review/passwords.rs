//! A database image reads its accounts from the environment only when it creates its data. A later change reaches the
//! app but not the database, which locks the app out.

use host_proto::id::FileId;
use hosting_model::database::{Database, credential_variables};
use hosting_model::hosting::{FileKind, ProjectSnapshot, Release, RiskKind};
use hosting_model::service::MountSource;

use crate::services::deploy::DeploymentPlan;
use crate::services::deploy::releases::current_release;

pub(super) fn check(plan: &mut DeploymentPlan, snapshot: &ProjectSnapshot) {
    for planned in &plan.planned {
        let Some(current) = current_release(snapshot, &planned.service) else { continue };
        let Some(next) = &planned.release else { continue };
        if Database::of(&next.spec.container).is_none() {
            continue;
        }
        let changed: Vec<&str> = credential_variables().filter(|name| changes(current, next, name)).collect();
        if changed.is_empty() {
            continue;
        }
        let service = &planned.service.name;
        let names = changed.join(", ");
        let text = format!(
            "{service}: a database reads {names} only when it is created, so clients with the new value are \
             locked out unless you also change it inside the database"
        );
        plan.destructive.push(RiskKind::Credentials.to(&[service, &names], text));
    }
}

/// Whether both releases set a variable, directly or through a secret, and to different values.
fn changes(current: &Release, next: &Release, variable: &str) -> bool {
    let values = current.spec.container.env.get(variable).zip(next.spec.container.env.get(variable));
    let secrets = secret(current, variable).zip(secret(next, variable));
    values.is_some_and(|(old, new)| old != new) || secrets.is_some_and(|(old, new)| old != new)
}

/// The version of the secret that `VARIABLE_FILE` points to.
fn secret<'a>(release: &'a Release, variable: &str) -> Option<&'a FileId> {
    let container = &release.spec.container;
    let path = container.env.get(&format!("{variable}_FILE"))?;
    let mount = container.mounts.iter().find(|mount| mount.target == *path)?;
    let MountSource::Secret { secret, .. } = &mount.source else { return None };
    release.files.get(&(FileKind::Secret, secret.clone()))
}
