//! Gives a database its password in the edit that adds it to a project, so that both are stored or neither.

use compose::app::OVERRIDE_FILE;
use hosting_api::services::{Deploy, TextFile};
use hosting_model::database::AppDatabase;
use store::StoreError;

use super::intent::{Variables, is_edit};

/// The request with the passwords that it lacks; `None` if it adds no database. `current` is the stored request.
pub(super) fn with_passwords(
    body: &Deploy,
    current: &Deploy,
    saved: &Variables,
    random: impl Fn() -> Result<[u8; 24], StoreError>,
) -> Result<Option<Deploy>, StoreError> {
    let Some(redeploy) = body.redeploy.as_ref().filter(|_| is_edit(body)) else { return Ok(None) };
    let mut redeploy = redeploy.clone();
    let asked = redeploy.variables.len();
    for database in AppDatabase::all() {
        if !has_database(&body.files, database) || has_database(&current.files, database) {
            continue;
        }
        let name = database.password_variable();
        let password = match saved.get(&name) {
            // A volume may have been set up with it. Naming it keeps an earlier rollback from holding it back.
            Some(password) => password.clone(),
            None if body.variables.contains_key(&name) || current.variables.contains_key(&name) => continue,
            None => hex::encode(random()?),
        };
        redeploy.variables.entry(name).or_insert(Some(password));
    }
    Ok((redeploy.variables.len() > asked).then(|| Deploy { redeploy: Some(redeploy), ..body.clone() }))
}

fn has_database(files: &[TextFile], database: AppDatabase) -> bool {
    files.iter().any(|file| file.name == OVERRIDE_FILE && file.text.contains(&database.connection()))
}
