//! Makes the values of the `MUSTER_GENERATED_…` variables that a request uses and its project lacks, and the passwords of
//! new databases. They are project variables from then on, so each project, staging and preview has its own, and keeps it.

use compose::variables::GENERATED_PREFIX;
use hosting_api::services::Deploy;
use hosting_model::database::AppDatabase;
use hosting_model::hosting::{ProjectKind, ProjectSnapshot};
use store::StoreError;

use super::intent::Variables;
use super::validate::apply_variable_changes;
use super::{DeployError, ProjectIntent, ValidatedDeployment, is_removed};

pub(crate) type Random = fn() -> Result<[u8; 32], StoreError>;

/// Whether the request's files refer to the password of a database that Muster defines, and it has no value for that.
pub(super) fn needs_password(request: &Deploy, database: AppDatabase) -> bool {
    let reference = database.password_reference();
    !request.variables.contains_key(&database.password_variable())
        && request.files.iter().any(|file| file.text.contains(&reference))
}

/// The databases that get a random password. One that the project has, or had a password for, would refuse it.
pub(super) fn new_databases(
    request: &Deploy,
    previous: &Deploy,
    saved: &Variables,
    snapshot: Option<&ProjectSnapshot>,
) -> Vec<AppDatabase> {
    let is_new = |database: &AppDatabase| {
        let name = database.password_variable();
        let runs = snapshot
            .is_some_and(|snapshot| !is_removed(snapshot) && snapshot.service(database.name()).is_some());
        !runs && !saved.contains_key(&name) && !previous.variables.contains_key(&name)
    };
    AppDatabase::all().filter(|database| needs_password(request, *database)).filter(is_new).collect()
}

pub(super) fn add_passwords(
    intent: &mut ProjectIntent,
    databases: &[AppDatabase],
    random: Option<Random>,
) -> Result<(), DeployError> {
    for database in databases {
        let random = random.ok_or(StoreError::Missing("source of randomness"))?;
        let (name, password) = (database.password_variable(), hex::encode(random()?));
        intent.project_variables.insert(name.clone(), password.clone());
        intent.generated.insert(name.clone(), Some(password.clone()));
        intent.variable_changes.insert(name, Some(password));
    }
    Ok(())
}

/// `saved` are the project's variables, including those that a rollback holds back.
pub(super) fn fill(
    kind: ProjectKind,
    project: &str,
    intent: &mut ProjectIntent,
    saved: &Variables,
    random: Option<Random>,
) -> Result<(), DeployError> {
    // Most projects have none, and need no further parse.
    if !intent.mentions(GENERATED_PREFIX) {
        return Ok(());
    }
    // The parse that follows reports the errors.
    let Ok(parsed) = ValidatedDeployment::parse_as(kind, project, &intent.effective()) else { return Ok(()) };
    for name in lacking(&parsed) {
        // Data may have been encrypted with it.
        if let Some(value) = saved.get(name) {
            intent.project_variables.insert(name.clone(), value.clone());
            continue;
        }
        let random = random.ok_or(StoreError::Missing("source of randomness"))?;
        intent.generated.insert(name.clone(), Some(hex::encode(random()?)));
    }
    let variables = std::mem::take(&mut intent.project_variables);
    intent.project_variables = apply_variable_changes(variables, &intent.generated)?;
    intent.variable_changes.extend(intent.generated.clone());
    Ok(())
}

/// The generated variables that were parsed as a placeholder.
pub(super) fn lacking(parsed: &ValidatedDeployment) -> impl Iterator<Item = &String> {
    parsed.absent.variables.iter().filter(|name| name.starts_with(GENERATED_PREFIX))
}
