//! Cancels a restore. The request is stored, and the restore's next step gives it up.

use hosting_api::services::Plan;
use hosting_model::hosting::RiskKind;
use hosting_store::backups::Record;
use serde_json::json;
use server_base::clock;
use server_base::http::problem::ApiError;
use store::AuditEntry;

use crate::Context;
use crate::volumes::notify_changed;
use crate::volumes::records::RestoreRecord;
use crate::volumes::routes::find;

#[derive(Debug, thiserror::Error)]
enum Refusal {
    #[error("restore {id} has ended; to return to the previous data, run muster backups undo {id}")]
    Switched { id: String },
    #[error("restore {id} has ended")]
    Ended { id: String },
    #[error("restore {id} is part of deployment {deployment}; abort that deployment")]
    OfDeployment { id: String, deployment: i64 },
    #[error("restore {id} is exchanging files, which must not stop halfway; try again shortly")]
    Swapping { id: String },
}

/// Stores the cancellation unless it is a dry run. Also returns its plan.
pub(crate) async fn cancel(
    context: &Context,
    id: &str,
    dry_run: bool,
    entry: AuditEntry,
) -> Result<(RestoreRecord, Plan), ApiError> {
    let _steps = context.backups.restores.steps.lock().await;
    let mut restore: RestoreRecord = find(context, "restore", id).await?;
    let is_in_doubt = context.history.lost_at() != restore.lost_at;
    let plan = plan(&restore, is_in_doubt).map_err(|refusal| ApiError::conflict(refusal.to_string()))?;
    if !dry_run {
        restore.is_cancelled = true;
        let entry = entry.with_object(format!("project/{}", restore.project));
        let entry = entry.with(None, Some(json!({ "restore": id })));
        context.store.put_record(restore.clone(), Vec::new(), Some(entry), clock::now()).await?;
        notify_changed(context, &restore.project);
    }
    Ok((restore, plan))
}

fn plan(restore: &RestoreRecord, is_in_doubt: bool) -> Result<Plan, Refusal> {
    let id = restore.id.clone();
    if restore.can_be_undone() {
        return Err(Refusal::Switched { id });
    }
    if !restore.is_active() {
        return Err(Refusal::Ended { id });
    }
    if let Some(deployment) = restore.deployment {
        return Err(Refusal::OfDeployment { id, deployment });
    }
    if restore.is_swapping {
        return Err(Refusal::Swapping { id });
    }
    let project = restore.project.clone();
    let mut risks = Vec::new();
    let line = if restore.is_loaded {
        let text = "its services have switched, and may return to the previous data, without later writes";
        risks.push(RiskKind::EarlierData.to(&[&id], text.to_owned()));
        format!("= all volumes are kept; if the restored data stays in use, run muster backups undo {id}")
    } else if is_in_doubt {
        let host = &restore.host;
        let text = format!(
            "if {host} has switched and does not say so, the old volumes are used, without later writes"
        );
        risks.push(RiskKind::EarlierData.to(&[&id], text));
        "= all volumes are kept".to_owned()
    } else if restore.has_swapped {
        format!("~ its directories stay restored, until muster backups undo {id}")
    } else {
        "= its services keep their previous data".to_owned()
    };
    let summary = format!("Cancel restore {id} of {project}.");
    Ok(Plan { project, ..Plan::new(summary, risks, [line]) })
}
