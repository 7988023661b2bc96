//! The risk that a generated Compose file stands in for files that the project runs from. Those may have been deleted or
//! left behind by mistake, and their settings would end without any other effect.

use compose::app::GENERATED_FILE;
use hosting_model::hosting::RiskKind;

use crate::services::deploy::{DeploymentPlan, ProjectIntent};

pub(crate) fn may_replace(plan: &DeploymentPlan, next: &ProjectIntent) -> bool {
    if !next.has_file(GENERATED_FILE) || plan.is_noop() {
        return false;
    }
    plan.planned.iter().any(|planned| !planned.is_new_service)
}

pub(super) fn check(plan: &mut DeploymentPlan, next: &ProjectIntent, stored: Option<&ProjectIntent>) {
    let Some(stored) = stored else { return };
    let names = stored.request.files.iter().map(|file| file.name.as_str());
    let lost: Vec<&str> = names.filter(|name| !next.has_file(name)).collect();
    if lost.is_empty() || !may_replace(plan, next) {
        return;
    }
    let lost = lost.join(", ");
    let text = format!(
        "{} was deployed from {lost}, whose settings end; {GENERATED_FILE} only runs the Dockerfile",
        plan.project.name
    );
    plan.destructive.push(RiskKind::ReplacedFiles.to(&[&lost], text));
}
