//! /api/v1/holds: the changes of every product that wait for a person, and the alert about them. Each product derives
//! its holds and carries out decisions; this module checks the caller and writes the audit entry.

use std::convert::Infallible;
use std::sync::Mutex;
use std::time::Duration;

use api_base::holds::{self as json, HoldAnswer, HoldList};
use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use hosting::holds::ListedEffects;
use model::Role;
use model::alert::{Owner, Rule};
use model::condition::{Condition, ObjectKind, Subject};
use model::hold::{Decision, Hold, HoldKind};
use server_base::clock::rfc3339;
use server_base::http::caller::Caller;
use server_base::http::problem::ApiError;
use server_base::http::request::{Body, PathParam};
use server_base::lock;
use server_base::routes;
use server_base::tasks::Writes;
use store::history::HistoryState;
use utoipa_axum::router::OpenApiRouter;

use crate::http::Context;

/// How often the leader looks for holds that began or ended.
const POLL_INTERVAL: Duration = Duration::from_secs(5);

/// What the leader keeps in memory about holds.
#[derive(Debug, Default)]
pub(crate) struct Holds {
    /// The result of the last poll, for alerts and metrics.
    latest: Mutex<Vec<Hold>>,
    /// Held during a decision, so that two people cannot answer one hold.
    deciding: tokio::sync::Mutex<()>,
}

impl Holds {
    /// The kind of each open hold.
    pub(crate) fn kinds(&self) -> Vec<HoldKind> {
        lock(&self.latest).iter().map(|hold| hold.kind).collect()
    }

    fn subjects(&self) -> Vec<Subject> {
        let subject = |hold: &Hold| {
            let condition = Condition::unmet(Rule::ChangeHeld, "held", &hold.summary)
                .next_step(format!("muster approve {}", hold.id()));
            Subject::new(hold.id(), hold.owner.clone(), "/alerts/holds", vec![condition])
        };
        lock(&self.latest).iter().map(subject).collect()
    }
}

pub(crate) fn router() -> OpenApiRouter<Context> {
    OpenApiRouter::new().routes(routes!(list)).routes(routes!(release)).routes(routes!(discard))
}

/// Starts watching for holds. Call it on the leader.
pub(crate) fn start(context: &Context) {
    context.base.supervise("holds", context, poll);
    let holds = context.holds.clone();
    server_base::status::watch(&context.base, &[ObjectKind::Hold], move || {
        std::future::ready(Ok::<_, Infallible>(holds.subjects()))
    });
}

async fn poll(context: Context) {
    let mut writes = Writes::of(&context.base.store);
    loop {
        match refresh(&context).await {
            Ok(listing) if listing.holds.is_empty() => writes.next().await,
            Ok(_) => {}
            Err(error) => tracing::warn!("cannot list the holds: {}", error.detail()),
        }
        // A hold can begin shortly after the write that causes it.
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// The holds of all products at one moment.
struct Listing {
    holds: Vec<Hold>,
    project_effects: ListedEffects,
}

/// Collects the holds of all products, and notifies consoles of a change.
async fn refresh(context: &Context) -> Result<Listing, ApiError> {
    let mut holds = Vec::from_iter(history_hold(&context.base.history.state()));
    let hosting = hosting::holds::list(&hosting_context(context)?).await?;
    holds.extend(hosting.holds);
    holds.extend(fleet::holds::list(&fleet::Context::new(&context.fleet, context.base.clone())).await?);
    holds.extend(git_sources::list(&context.sources).await?);
    if std::mem::replace(&mut *lock(&context.holds.latest), holds.clone()) != holds {
        context.base.hub.holds_changed();
    }
    Ok(Listing { holds, project_effects: hosting.effects })
}

fn hosting_context(context: &Context) -> Result<hosting::Context, ApiError> {
    let hosting = context.hosting.as_ref().map(|hosting| hosting.context(context.base.clone()));
    hosting.ok_or_else(|| ApiError::unavailable("the cluster is changing its leader", POLL_INTERVAL))
}

/// Lists the changes that wait for a person.
#[utoipa::path(get, path = "/holds", operation_id = "list_holds", tag = "server",
    responses((status = OK, description = "The holds in the caller's scope.", body = HoldList)))]
async fn list(State(context): State<Context>, caller: Caller) -> Result<Json<HoldList>, ApiError> {
    let holds = refresh(&context).await?.holds.into_iter().filter_map(|hold| as_seen_by(&caller, hold));
    Ok(Json(HoldList { items: holds.map(hold_json).collect() }))
}

/// A team is told of the holds that delay its work, without the names of what other teams run.
fn as_seen_by(caller: &Caller, hold: Hold) -> Option<Hold> {
    match hold.kind {
        _ if caller.scope().is_none() => Some(hold),
        HoldKind::History => {
            let summary = "Unattended changes are on hold until an admin resumes them.".to_owned();
            Some(Hold { summary, ..hold })
        }
        _ if !hold.owner.is_in(caller.scope()) => None,
        HoldKind::Host => {
            let effects = vec!["only an operator without a scope can see and answer them".to_owned()];
            Some(Hold { effects, ..hold })
        }
        HoldKind::Project | HoldKind::Agents | HoldKind::Source | HoldKind::Exposure => Some(hold),
    }
}

/// Lets a held change go ahead. Requires the operator role, or the admin role for the `history` hold.
#[utoipa::path(post, path = "/holds/{id}/release", operation_id = "release_hold", tag = "server",
    params(("id" = String, Path, description = "The hold's ID, such as `project:shop`.")), request_body = HoldAnswer,
    responses((status = NO_CONTENT, description = "Released.")))]
async fn release(
    State(context): State<Context>,
    caller: Caller,
    PathParam(id): PathParam,
    Body(answer): Body<HoldAnswer>,
) -> Result<StatusCode, ApiError> {
    decide(&context, &caller, &id, &answer, Decision::Release).await
}

/// Drops a held change and keeps what runs. Requires the operator role.
#[utoipa::path(post, path = "/holds/{id}/discard", operation_id = "discard_hold", tag = "server",
    params(("id" = String, Path, description = "The hold's ID, such as `project:shop`.")), request_body = HoldAnswer,
    responses((status = NO_CONTENT, description = "Discarded.")))]
async fn discard(
    State(context): State<Context>,
    caller: Caller,
    PathParam(id): PathParam,
    Body(answer): Body<HoldAnswer>,
) -> Result<StatusCode, ApiError> {
    decide(&context, &caller, &id, &answer, Decision::Discard).await
}

async fn decide(
    context: &Context,
    caller: &Caller,
    id: &str,
    answer: &HoldAnswer,
    decision: Decision,
) -> Result<StatusCode, ApiError> {
    caller.require(Role::Operator)?;
    let _deciding = context.holds.deciding.lock().await;
    let Listing { holds, project_effects } = refresh(context).await?;
    let hold = holds.into_iter().find(|hold| hold.id() == id).and_then(|hold| as_seen_by(caller, hold));
    let hold =
        hold.ok_or_else(|| ApiError::not_found(format!("hold {id:?} not found; see `muster approve`")))?;
    if hold.kind == HoldKind::History {
        caller.require(Role::Admin)?;
        caller.require_unscoped("resuming unattended changes")?;
        if context.base.history.is_drill() {
            return Err(ApiError::conflict(
                "a drill makes no unattended changes; to replace a lost server, run muster recover without --drill",
            ));
        }
    }
    if decision == Decision::Discard && hold.on_discard.is_none() {
        return Err(ApiError::conflict(format!(
            "hold {id} cannot be discarded; release it, or leave it open"
        )));
    }
    // The API has a client repeat what it showed, so that nobody answers for an effect that arose since.
    if hold.effects.iter().any(|effect| !answer.effects.contains(effect)) {
        return Err(ApiError::conflict(format!(
            "hold {id} has effects that the request does not list; review them with `muster approve {id}`"
        )));
    }
    match hold.kind {
        HoldKind::Project | HoldKind::Host | HoldKind::Exposure => {
            hosting::holds::decide(&hosting_context(context)?, caller, &hold, &project_effects, decision)
                .await?;
        }
        HoldKind::Agents => {
            let fleet = fleet::Context::new(&context.fleet, context.base.clone());
            fleet::holds::decide(&fleet, caller, &hold, decision).await?;
        }
        HoldKind::Source => git_sources::decide(&context.sources, caller, &hold, decision).await?,
        HoldKind::History => context.base.history.release().await?,
    }
    context.base.hub.holds_changed();
    let action = match decision {
        Decision::Release => "hold.release",
        Decision::Discard => "hold.discard",
    };
    let details = serde_json::json!({ "summary": hold.summary, "effects": hold.effects });
    context
        .base
        .store
        .record_action(caller.entry(action, format!("hold/{id}")).with(Some(details), None))
        .await?;
    Ok(StatusCode::NO_CONTENT)
}

fn history_hold(state: &HistoryState) -> Option<Hold> {
    let effects = [
        "Retention periods and expiries delete old backups, files, images, history and agents",
        "Git sources and image updates deploy again, and rollouts continue",
        "Cron jobs also run for hosts that are held or have not reconnected, as the database defines them",
        "Replicas of offline hosts start on other hosts",
    ];
    let evidence = &state.held_loss()?.evidence;
    let summary = if state.is_drill {
        "This server is a drill: it writes to no bucket, sends no alerts and runs no cron jobs.".to_owned()
    } else {
        format!(
            "Unattended changes are on hold, because {evidence}. Users, tokens and agents that were removed or revoked \
             in the lost changes have access again."
        )
    };
    Some(Hold {
        kind: HoldKind::History,
        subject: "server".to_owned(),
        owner: Owner::Server,
        summary,
        effects: effects.into_iter().map(str::to_owned).collect(),
        since: state.frozen_since(),
        on_release: "Unattended changes resume. Hosts and agents have their own holds.".to_owned(),
        on_discard: None,
    })
}

fn hold_json(hold: Hold) -> json::Hold {
    json::Hold {
        id: hold.id(),
        kind: hold.kind.into(),
        subject: hold.subject,
        summary: hold.summary,
        effects: hold.effects,
        since: hold.since.map(rfc3339),
        on_release: hold.on_release,
        on_discard: hold.on_discard,
    }
}
