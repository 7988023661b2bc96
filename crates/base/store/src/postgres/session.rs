//! A blocking connection that reconnects automatically and tracks its transaction.

use std::cell::{RefCell, RefMut};
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::TryStreamExt;
use rusqlite::types::Value;
use tokio::runtime::Runtime;
use tokio::time::timeout;

use super::commits::Commits;
use super::connect::{self, SessionRole};
use super::link::PipelinedConnection;
use super::prefetch::Prefetched;
use super::value::cells;
use super::{ErrorKind, PostgresError, Table, Target};
use crate::sql::Connection;

/// Maximum age of the writer's query plans. A plan made for a tiny table can be quadratic, and an enrolling fleet grows
/// the tables long before autovacuum analyses them.
const MAX_PLAN_AGE: Duration = Duration::from_secs(1);
/// After a slow connection attempt fails, calls fail fast for up to this long, which drains the queues.
const MAX_BACKOFF: Duration = Duration::from_secs(1);

type Result<T, E = PostgresError> = std::result::Result<T, E>;

pub struct Session {
    target: Arc<Target>,
    role: SessionRole,
    state: RefCell<State>,
    prefetched: RefCell<Prefetched>,
    runtime: Runtime,
}

#[derive(Default)]
struct State {
    link: Option<PipelinedConnection>,
    in_transaction: bool,
    /// The error that aborted the open transaction. PostgreSQL would respond to its COMMIT with a rollback and no
    /// error.
    aborted: Option<PostgresError>,
    backoff: Option<(Instant, PostgresError)>,
    planned_at: Option<Instant>,
}

impl Session {
    /// Connects on first use.
    pub(crate) fn new(target: &Arc<Target>, role: SessionRole) -> Result<Self> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_io().enable_time().build();
        let runtime = runtime.map_err(|error| PostgresError::new(ErrorKind::Unavailable, error))?;
        let (state, prefetched) = Default::default();
        Ok(Self { target: Arc::clone(target), role, state, prefetched, runtime })
    }

    pub(crate) fn connection(
        target: &Arc<Target>,
        role: SessionRole,
    ) -> Result<Connection, crate::StoreError> {
        Ok(Connection::Postgres(Box::new(Self::new(target, role)?)))
    }

    pub(crate) fn prefetched(&self) -> RefMut<'_, Prefetched> {
        self.prefetched.borrow_mut()
    }

    pub(crate) fn commits(&self) -> &Commits {
        &self.target.commits
    }

    /// Learns the commit counts of the other servers, and fails if the database has lost any. Call it outside a
    /// transaction.
    pub(crate) fn verify_commits(&self) -> Result<()> {
        self.run(async |link| self.commits().verify(link.drained().await?).await)
    }

    pub(crate) fn execute_batch(&self, sql: &str) -> Result<()> {
        self.run(async |link| Ok(link.drained().await?.batch_execute(sql).await?))
    }

    pub(crate) fn execute(&self, sql: &str, params: &[Value]) -> Result<usize> {
        self.run(async |link| {
            let statement = link.prepare(sql).await?;
            let changed = link.drained().await?.execute_raw(&statement, cells(params)).await?;
            Ok(usize::try_from(changed).unwrap_or(usize::MAX))
        })
    }

    pub(crate) fn submit(&self, sql: &str, params: &[Value]) -> Result<()> {
        self.run(async |link| link.submit(sql, params).await)
    }

    pub(crate) fn submit_batched(&self, sql: &str, mut params: Vec<Value>) -> Result<()> {
        self.run(async |link| link.submit_batched(sql, std::mem::take(&mut params)).await)
    }

    pub(crate) fn query(&self, sql: &str, params: &[Value]) -> Result<Arc<Table>> {
        if let Some(table) = self.prefetched().get(sql, params) {
            return Ok(table);
        }
        self.run(async |link| {
            let statement = link.prepare(sql).await?;
            let mut rows = std::pin::pin!(link.drained().await?.query_raw(&statement, cells(params)).await?);
            let mut table = Table::default();
            while let Some(row) = rows.try_next().await? {
                table.push(&row, row.len())?;
            }
            Ok(Arc::new(table))
        })
    }

    pub(crate) fn begin(&self, sql: &str) -> Result<()> {
        let replan = matches!(self.role, SessionRole::Write(_))
            && self.state.borrow().planned_at.is_none_or(|at| at.elapsed() >= MAX_PLAN_AGE);
        let result = self.execute_batch(&format!("{sql}{}", if replan { "; DISCARD PLANS" } else { "" }));
        let state = &mut *self.state.borrow_mut();
        if replan {
            state.planned_at = Some(Instant::now());
        }
        state.in_transaction = result.is_ok();
        if result.is_err() {
            self.disconnect(state);
        }
        result
    }

    /// If the connection is lost here, the transaction may or may not have committed.
    pub(crate) fn commit(&self) -> Result<()> {
        self.execute_batch("COMMIT")?;
        self.state.borrow_mut().in_transaction = false;
        self.prefetched().clear();
        Ok(())
    }

    pub(crate) fn rollback(&self) {
        self.prefetched().clear();
        let state = &mut *self.state.borrow_mut();
        state.aborted = None;
        if std::mem::take(&mut state.in_transaction)
            && let Some(link) = &mut state.link
        {
            link.discard_pending();
            let mut rollback = async |link: &mut PipelinedConnection| {
                Ok(link.drained().await?.batch_execute("ROLLBACK").await?)
            };
            if self.attempt(state, &mut rollback).is_err() {
                self.disconnect(state);
            }
        }
    }

    /// Receives notifications until `until` resolves or `max_wait` elapses. Returns whether it resolved.
    pub(crate) fn idle(&self, max_wait: Duration, until: impl Future<Output = ()>) -> bool {
        self.runtime.block_on(async { timeout(max_wait, until).await.is_ok() })
    }

    /// Outside a transaction, `work` runs again on a new connection if the old one turns out to be closed. Statements
    /// there are therefore reads or idempotent.
    pub(super) fn run<T>(
        &self,
        mut work: impl AsyncFnMut(&mut PipelinedConnection) -> Result<T>,
    ) -> Result<T> {
        let state = &mut *self.state.borrow_mut();
        if let Some(error) = &state.aborted {
            return Err(error.clone());
        }
        let may_retry = !state.in_transaction && state.link.is_some();
        match self.attempt(state, &mut work) {
            Err(error) if may_retry && error.kind == ErrorKind::Disconnected => {
                self.attempt(state, &mut work)
            }
            Err(error) if state.in_transaction => Err(state.aborted.insert(error).clone()),
            outcome => outcome,
        }
    }

    fn attempt<T>(
        &self,
        state: &mut State,
        work: &mut impl AsyncFnMut(&mut PipelinedConnection) -> Result<T>,
    ) -> Result<T> {
        self.commits().require_intact()?;
        let is_new = state.link.is_none();
        let link = match &mut state.link {
            Some(link) => link,
            none => none.insert(self.connect(&mut state.backoff)?),
        };
        let limit = self.role.timeout();
        let verified_work = async {
            if is_new {
                self.commits().verify(link.drained().await?).await?;
            }
            work(link).await
        };
        let outcome =
            self.runtime.block_on(async { timeout(limit, verified_work).await }).unwrap_or_else(|_| {
                Err(PostgresError::new(
                    ErrorKind::Unavailable,
                    format!("no response within {} s", limit.as_secs()),
                ))
            });
        if outcome.as_ref().is_err_and(PostgresError::is_transient) {
            self.disconnect(state);
        }
        outcome
    }

    fn connect(&self, backoff: &mut Option<(Instant, PostgresError)>) -> Result<PipelinedConnection> {
        let started = Instant::now();
        if let Some((_, error)) = backoff.as_ref().filter(|(until, _)| started < *until) {
            return Err(error.clone());
        }
        match self.runtime.block_on(connect::connect(&self.target, &self.role)) {
            Ok((client, driver)) => Ok(PipelinedConnection::new(client, driver)),
            Err(error) => {
                *backoff = Some((Instant::now() + (started.elapsed() / 4).min(MAX_BACKOFF), error.clone()));
                Err(error)
            }
        }
    }

    /// Closes the socket, so that PostgreSQL releases the connection's locks.
    fn disconnect(&self, state: &mut State) {
        if let Some(driver) = state.link.take().map(PipelinedConnection::into_driver) {
            driver.abort();
            let _ = self.runtime.block_on(driver);
        }
    }
}

impl Drop for Session {
    /// Lets the driver close the connection cleanly, which keeps an unexpected EOF out of PostgreSQL's log.
    fn drop(&mut self) {
        let driver = self.state.get_mut().link.take().map(PipelinedConnection::into_driver);
        if let Some(driver) = driver {
            self.idle(Duration::from_millis(200), async { drop(driver.await) });
        }
    }
}
