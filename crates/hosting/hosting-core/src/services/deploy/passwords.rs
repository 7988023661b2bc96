//! A database image reads its accounts from the environment only when it creates its data. A later change reaches the
//! app but not the database, which locks the app out.

use host_proto::id::FileId;
use hosting_model::hosting::{FileKind, ProjectSnapshot, Release, Risk, RiskKind};
use hosting_model::service::MountSource;
use scheduler::storage::Database;

use super::ServicePlan;

const READ_ONCE: &str = "POSTGRES_USER POSTGRES_PASSWORD POSTGRESQL_USERNAME POSTGRESQL_PASSWORD MYSQL_USER MYSQL_PASSWORD \
    MYSQL_ROOT_PASSWORD MARIADB_USER MARIADB_PASSWORD MARIADB_ROOT_PASSWORD MONGO_INITDB_ROOT_USERNAME \
    MONGO_INITDB_ROOT_PASSWORD MONGODB_PASSWORD MONGODB_ROOT_PASSWORD";

pub(super) fn changed(snapshot: &ProjectSnapshot, planned: &ServicePlan) -> Option<Risk> {
    let current = snapshot.releases.get(planned.service.current.as_ref()?)?;
    let next = planned.release.as_ref().filter(|it| Database::of(&it.spec.container).is_some())?;
    let differs = |name: &&str| {
        let [old, new] = [current, next].map(|it| it.spec.container.env.get(*name));
        old.zip(new).is_some_and(|(old, new)| old != new)
            || secret(current, name).zip(secret(next, name)).is_some_and(|(old, new)| old != new)
    };
    let names = READ_ONCE.split(' ').filter(differs).collect::<Vec<_>>().join(", ");
    let service = &planned.service.name;
    let text = format!(
        "{service}: a database reads {names} only when it is created, so clients with the new value are locked out \
         unless you also change it inside the database"
    );
    (!names.is_empty()).then(|| RiskKind::Credentials.to(&[service, &names], text))
}

/// The version of the secret that `NAME_FILE` points to.
fn secret<'a>(release: &'a Release, name: &str) -> Option<&'a FileId> {
    let container = &release.spec.container;
    let path = container.env.get(&format!("{name}_FILE"))?;
    match &container.mounts.iter().find(|it| it.target == *path)?.source {
        MountSource::Secret { secret, .. } => release.files.get(&(FileKind::Secret, secret.clone())),
        _ => None,
    }
}
