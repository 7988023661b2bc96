//! Makes the values of the `MUSTER_GENERATED_…` variables that a request uses and its project lacks. They are project
//! variables from then on, so each project, staging and preview has its own, and keeps it.

use compose::variables::GENERATED_PREFIX;
use hosting_model::hosting::ProjectKind;
use store::StoreError;

use super::intent::Variables;
use super::validate::apply_variable_changes;
use super::{DeployError, ProjectIntent, ValidatedDeployment};

pub(crate) type Random = fn() -> Result<[u8; 32], StoreError>;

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
