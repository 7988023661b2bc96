//! Moves services with their volumes to another host. The volumes are copied in passes while the services run. Their
//! containers are then removed, a last pass copies the rest, and the services start on the verified copy.
//!
//! Until that switch, a failure restarts the services on the original. From then on the new copy may have acknowledged
//! writes, so the way back is another move, in the opposite direction.
//!
//! Reading order: [`records`], [`plan`], [`change`], [`steps`], [`relay`], [`routes`].

mod change;
mod plan;
mod records;
mod relay;
mod routes;
mod steps;

use std::time::Duration;

use hosting_store::backups::Filter;
use records::{MoveRecord, MoveState};
pub(crate) use relay::endpoint;
pub(crate) use routes::router;
use server_base::http::problem::ApiError;
use tokio::sync::Mutex;

use crate::Context;

/// Short, because the services are down meanwhile.
const FINISHING_POLL_INTERVAL: Duration = Duration::from_millis(100);
const BUSY_POLL_INTERVAL: Duration = Duration::from_millis(500);
const IDLE_POLL_INTERVAL: Duration = Duration::from_secs(5);

/// The state of moves in one server process.
#[derive(Debug, Default)]
pub(crate) struct Moves {
    /// Held while a record is read, changed and written.
    changes: Mutex<()>,
    relays: relay::Relays,
}

/// Advances the moves. Every change of a move, and every result of a task, wakes it.
pub(crate) async fn run(context: Context) {
    let mut changed = context.services.tasks.changed.subscribe();
    loop {
        let interval = advance(&context).await.unwrap_or_else(|error| {
            tracing::warn!("cannot advance moves: {}", error.detail());
            IDLE_POLL_INTERVAL
        });
        let _ = tokio::time::timeout(interval, changed.changed()).await;
    }
}

/// Returns when to advance again.
async fn advance(context: &Context) -> Result<Duration, ApiError> {
    let _changes = context.moves.changes.lock().await;
    let moves: Vec<MoveRecord> = context.store.records(Filter::Active).await?;
    context.moves.relays.retain(|stream| moves.iter().any(|it| it.stream_id() == Some(stream)));
    let interval = match () {
        () if moves.is_empty() || context.history.state().held_loss().is_some() => IDLE_POLL_INTERVAL,
        () if moves.iter().any(|it| it.state == MoveState::Finishing) => FINISHING_POLL_INTERVAL,
        () => BUSY_POLL_INTERVAL,
    };
    for record in moves {
        let id = record.id.clone();
        if let Err(error) = steps::advance(context, record).await {
            tracing::warn!("cannot advance move {id}: {}", error.detail());
        }
    }
    Ok(interval)
}
