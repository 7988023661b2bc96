//! Refuses a project variable that puts a detected app's SQLite file into its container. The migration's job would fill
//! a copy of its own, and each deployment would lose the data.

use compose::app::{Record, SqliteAddress};

use super::{DeployError, ProjectIntent};

pub(super) fn require_kept(intent: &ProjectIntent, compose: &compose::Project) -> Result<(), DeployError> {
    for service in compose.services.iter().filter(|service| service.project_variables) {
        let container = &service.spec.container;
        for (name, value) in
            container.env.iter().filter(|(name, _)| intent.project_variables.contains_key(*name))
        {
            let Some(address) = SqliteAddress::of(name, value) else { continue };
            let is_kept = container.mounts.iter().any(|mount| address.is_in(&mount.target));
            if is_kept || !address.is_written(name) || !has_generated_image(intent) {
                continue;
            }
            let (project, volume) = (&compose.name, SqliteAddress::VOLUME);
            let mut fix = format!("set it to {}", address.on_volume());
            if container.mounts.iter().all(|mount| mount.target != volume) {
                fix += &format!(
                    ", and if the project runs already, first run muster projects add {project} --volume {volume}"
                );
            }
            return Err(DeployError::Input(format!(
                "{name} names a SQLite file outside any volume, which each deployment would lose; {fix}"
            )));
        }
    }
    Ok(())
}

/// Any other image may have a volume or a link of its own there.
fn has_generated_image(intent: &ProjectIntent) -> bool {
    let record = intent.request.proposal.as_deref().and_then(|text| Record::parse(text).ok());
    record.is_some_and(|record| record.proposed.is_generated)
}
