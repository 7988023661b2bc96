//! Describes past changes: a deployment in the words of its plan, and a release by the one before it.

use hosting_api::services::Plan;
use hosting_model::hosting::Release;
use hosting_store::PlanRecord;

use super::releases::{Diff, content_hash};
use super::render::details;
use super::{Change, DeploymentPlan, PlanWarning, ServicePlan};

/// How a release differs from the one that it replaced.
pub fn release_changes(from: &Release, to: &Release) -> Vec<String> {
    let mut lines = Diff::between(Some(from), Some(to)).lines;
    let has_same_content = content_hash(from) == content_hash(to);
    if !has_same_content || from.container_hash == to.container_hash {
        return lines;
    }
    // An image update changes only the digest that the release is pinned to.
    let is_new = |digest: &&String| from.spec.image_pins.values().all(|known| known != *digest);
    let new_digest = to.spec.image_pins.values().find(is_new).filter(|_| to.spec.image_updates.applied);
    lines.push(match new_digest {
        Some(digest) => format!("image {} is now {digest:.19}", to.spec.container.image.short()),
        None => "restart in new containers".to_owned(),
    });
    lines
}

impl DeploymentPlan {
    /// What the history keeps of the plan.
    pub(super) fn to_record(&self) -> PlanRecord {
        let services =
            self.changed().map(|planned| (planned.service.name.clone(), changes(planned))).collect();
        let Plan { summary, mut text, .. } = self.to_api();
        if !summary.is_empty() {
            text.insert(0, summary);
        }
        // A problem in a file can quote the value of a variable.
        let warnings = self.warnings.iter().filter(|warning| !matches!(warning, PlanWarning::Compose(_)));
        text.extend(warnings.map(|warning| format!("warning: {warning}")));
        PlanRecord { services, text }
    }
}

/// A plan has the image and the replicas of a new service only in its heading.
fn changes(planned: &ServicePlan) -> Vec<String> {
    let mut lines = Vec::new();
    if let Some(release) = planned.release.as_ref().filter(|_| planned.change == Change::New) {
        lines.push(format!("image {} added", release.spec.container.image.short()));
        lines.push(format!("replicas {} added", planned.after()));
    }
    lines.extend(details(planned));
    lines
}
