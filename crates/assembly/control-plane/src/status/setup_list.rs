//! The set-up list: what only the user can supply. An open item is a notice in the status, and a warning once the server
//! has run for a day.

use std::time::Duration;

use api_base::status::{SetupChange, SetupItem, SetupList};
use axum::Json;
use axum::extract::State;
use model::alert::channel::Namespace;
use model::alert::{Owner, Rule};
use model::condition::{Condition, Subject};
use model::{Role, RunningTime};
use server_base::http::caller::Caller;
use server_base::http::problem::ApiError;
use server_base::http::request::{Body, PathParam};
use server_base::{clock, routes};
use store::{Store, StoreError};
use utoipa_axum::router::OpenApiRouter;

use crate::http::Context;

/// The setting with the running time at which the first day began.
const BEGAN_AT: &str = "setup_began_at";
const FIRST_DAY: Duration = Duration::from_hours(24);

model::states! {
    /// An item of the list.
    pub enum Item {
        Bucket = "bucket",
        RecoveryFile = "recovery-file",
        AlertChannel = "alert-channel",
    }
}

/// What the list is computed from.
#[derive(Debug, Clone, Copy)]
struct Facts {
    /// Whether the server has a host, an agent or a configuration.
    is_in_use: bool,
    recovery: hosting_data::recovery::Preparation,
    has_channel: bool,
}

impl Item {
    /// `None` if it cannot matter yet.
    fn is_done(self, facts: Facts) -> Option<bool> {
        match self {
            // Every server has a backup, which nobody can open without it.
            Self::RecoveryFile => Some(facts.recovery.is_file_saved),
            Self::Bucket => facts.is_in_use.then_some(facts.recovery.has_bucket),
            Self::AlertChannel => facts.is_in_use.then_some(facts.has_channel),
        }
    }

    const fn reason(self) -> &'static str {
        match self {
            Self::Bucket => "no_bucket",
            Self::RecoveryFile => "recovery_file_not_saved",
            Self::AlertChannel => "no_alert_channel",
        }
    }

    fn view(self, done: bool, dismissed: bool) -> SetupItem {
        let (message, next_step, path) = match self {
            Self::Bucket => (
                "There is no off-site bucket. Backups on the server's disk would be lost with it.",
                "muster backups targets set --help",
                "/backups",
            ),
            Self::RecoveryFile => (
                "Nobody has saved the current recovery file. If the server is lost, no backup can be opened without it.",
                "muster backups recovery-file > muster-recovery.txt",
                "/backups",
            ),
            Self::AlertChannel => (
                "There is no alert channel, so nobody is notified of failures.",
                "muster alerts channels create --help",
                "/alerts/channels",
            ),
        };
        SetupItem {
            name: self.into(),
            done,
            dismissed,
            message: message.to_owned(),
            next_step: next_step.to_owned(),
            path: path.to_owned(),
        }
    }

    /// The setting that is `true` while it is dismissed.
    fn setting(self) -> String {
        format!("setup_dismissed/{}", self.as_str())
    }
}

/// Begins the first day, unless an earlier start has.
pub(crate) async fn begin(store: &Store) -> Result<(), StoreError> {
    store.swap_setting(BEGAN_AT, None, clock::now().0.to_string(), None).await.map(drop)
}

async fn facts(context: &Context, hosting: &hosting_data::Runtime) -> Result<Facts, StoreError> {
    let channels = context.base.store.channels().await?;
    Ok(Facts {
        is_in_use: context.base.store.is_in_use().await?,
        recovery: hosting_data::recovery::preparation(&hosting.data_context(context.base.clone())).await?,
        has_channel: channels.iter().any(|channel| channel.namespace == Namespace::Channel),
    })
}

async fn load(context: &Context) -> Result<SetupList, StoreError> {
    let store = &context.base.store;
    let mut list = SetupList { items: Vec::new(), overdue: false };
    // A demo and a drill are thrown away.
    let is_lasting = !context.base.info.development && !context.base.history.is_drill();
    let Some(hosting) = context.hosting.as_ref().filter(|_| is_lasting) else { return Ok(list) };
    let facts = facts(context, hosting).await?;
    for item in Item::ALL {
        let Some(done) = item.is_done(facts) else { continue };
        let dismissed = store.setting(item.setting()).await?.is_some_and(|value| value == "true");
        list.items.push(item.view(done, dismissed));
    }
    let began_at = store.setting(BEGAN_AT).await?.and_then(|text| text.parse().ok()).map(RunningTime);
    list.overdue = began_at.is_some_and(|began_at| clock::now().since(began_at) >= FIRST_DAY);
    Ok(list)
}

/// One subject for each open item.
pub(super) async fn subjects(context: &Context) -> Result<Vec<Subject>, StoreError> {
    let SetupList { items, overdue } = load(context).await?;
    let subject = |item: SetupItem| {
        let condition = Condition::unmet(Rule::SetupIncomplete, Item::of(&item.name)?.reason(), item.message)
            .detail(format!("To do without it: muster status --dismiss {}", item.name))
            .next_step(item.next_step);
        let condition = if overdue { condition } else { condition.notice() };
        Some(Subject::new(item.name, Owner::Server, item.path, vec![condition]))
    };
    Ok(items.into_iter().filter(|item| !item.done && !item.dismissed).filter_map(subject).collect())
}

pub(crate) fn router() -> OpenApiRouter<Context> {
    OpenApiRouter::new().routes(routes!(show)).routes(routes!(change))
}

/// Lists what only the user can supply. Requires the admin role.
#[utoipa::path(get, path = "/setup", operation_id = "get_setup", tag = "server",
    responses((status = OK, description = "The set-up list.", body = SetupList)))]
async fn show(State(context): State<Context>, caller: Caller) -> Result<Json<SetupList>, ApiError> {
    caller.require(Role::Admin)?;
    Ok(Json(load(&context).await?))
}

/// Dismisses an item of the set-up list, or puts it back. Requires the admin role.
#[utoipa::path(put, path = "/setup/{name}", operation_id = "change_setup_item", tag = "server",
    params(("name" = String, Path, description = "`bucket`, `recovery-file` or `alert-channel`.")),
    request_body = SetupChange, responses((status = OK, description = "The set-up list.", body = SetupList)))]
async fn change(
    State(context): State<Context>,
    caller: Caller,
    PathParam(name): PathParam,
    Body(SetupChange { dismissed }): Body<SetupChange>,
) -> Result<Json<SetupList>, ApiError> {
    caller.require(Role::Admin)?;
    let item = Item::of(&name).ok_or_else(|| {
        let names = Item::ALL.map(Item::as_str).join(", ");
        ApiError::not_found(format!("set-up item {name:?} not found; choose from {names}"))
    })?;
    let action = if dismissed { "setup.dismiss" } else { "setup.undismiss" };
    context.base.store.record_action(caller.entry(action, format!("setup/{name}"))).await?;
    context.base.store.put_setting(item.setting(), dismissed.to_string()).await?;
    context.base.hub.alerts_changed();
    Ok(Json(load(&context).await?))
}
