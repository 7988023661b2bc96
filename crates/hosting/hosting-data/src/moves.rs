//! Moves services with their volumes to another host. The volumes are copied in passes while the services run. Their
//! containers are then removed, a last pass copies the rest, and the services start on the verified copy.
//!
//! Until that switch, a failure restarts the services on the original. From then on the new copy may have acknowledged
//! writes, so the way back is another move, in the opposite direction.
//!
//! Reading order: [`records`], [`plan`], [`steps`], [`observe`], [`change`], [`reasons`], [`relay`], [`routes`].

mod change;
mod observe;
mod plan;
mod reasons;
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
use server_base::tasks::workflow::{Runner, Wake, Workflow};
use tokio::sync::Mutex;

use crate::Context;

/// Short, because the services are down meanwhile.
const FINISHING_POLL_INTERVAL: Duration = Duration::from_millis(100);
const BUSY_POLL_INTERVAL: Duration = Duration::from_millis(500);
const HELD_POLL_INTERVAL: Duration = Duration::from_secs(5);

/// The state of moves in one server process.
#[derive(Debug, Default)]
pub(crate) struct Moves {
    /// Held while a record is read, changed and written.
    changes: Mutex<()>,
    relays: relay::Relays,
}

pub(crate) async fn run(context: Context) {
    context.run_workflow(Mover(&context)).await;
}

struct Mover<'a>(&'a Context);

impl Workflow for Mover<'_> {
    const NAME: &'static str = "moves";

    async fn step(&mut self, _: &mut Runner) -> Result<Wake, ApiError> {
        advance(self.0).await
    }
}

/// Returns when to advance again.
async fn advance(context: &Context) -> Result<Wake, ApiError> {
    let _changes = context.moves.changes.lock().await;
    let moves: Vec<MoveRecord> = context.store.records(Filter::Active).await?;
    context.moves.relays.retain(|stream| moves.iter().any(|record| record.stream_id() == Some(stream)));
    if moves.is_empty() {
        return Ok(Wake::OnWrite);
    }
    let interval = poll_interval(context, &moves);
    for record in moves {
        let id = record.id.clone();
        if let Err(error) = steps::advance(context, record).await {
            tracing::warn!("cannot advance move {id}: {}", error.detail());
        }
    }
    Ok(Wake::After(interval))
}

fn poll_interval(context: &Context, moves: &[MoveRecord]) -> Duration {
    if context.history.state().held_loss().is_some() {
        return HELD_POLL_INTERVAL;
    }
    if moves.iter().any(|record| record.state == MoveState::Finishing) {
        return FINISHING_POLL_INTERVAL;
    }
    BUSY_POLL_INTERVAL
}
