//! A blocking connection that reconnects by itself, tracks its transaction and pipelines writes.

use std::cell::{RefCell, RefMut};
use std::collections::HashMap;
use std::sync::Arc;
use std::task::Poll;
use std::time::{Duration, Instant};

use futures_util::TryStreamExt;
use futures_util::future::BoxFuture;
use rusqlite::types::Value;
use tokio::runtime::Runtime;
use tokio::task::JoinHandle;
use tokio::time::timeout;
use tokio_postgres::{Client, Statement};

use super::connect::{self, Role};
use super::prefetch::Prefetched;
use super::value::Cell;
use super::{ErrorKind, PostgresError, Table, Target, dialect};
use crate::sql::Connection;

/// Prepared statements per connection.
const MAX_STATEMENTS: usize = 512;
/// Pipelined statements whose results are outstanding.
const MAX_PIPELINE: usize = 512;
/// After a slow connection attempt fails, calls fail at once for at most this long, which empties the queues.
const MAX_BACKOFF: Duration = Duration::from_secs(1);

type Result<T, E = PostgresError> = std::result::Result<T, E>;

pub(crate) struct Session {
    target: Arc<Target>,
    role: Role,
    state: RefCell<State>,
    prefetched: RefCell<Prefetched>,
    runtime: Runtime,
}

#[derive(Default)]
struct State {
    link: Option<Link>,
    in_transaction: bool,
    /// What aborted the open transaction. PostgreSQL would answer its COMMIT with a rollback and no error.
    aborted: Option<PostgresError>,
    backoff: Option<(Instant, PostgresError)>,
}

/// One established connection.
pub(super) struct Link {
    client: Arc<Client>,
    driver: JoinHandle<()>,
    statements: HashMap<String, Statement>,
    pipeline: Vec<BoxFuture<'static, Result<u64, tokio_postgres::Error>>>,
}

impl Link {
    /// The client, once every pipelined statement has succeeded.
    pub(super) async fn drained(&mut self) -> Result<&Client> {
        for result in self.pipeline.drain(..) {
            result.await?;
        }
        Ok(&self.client)
    }

    pub(super) async fn prepare(&mut self, sql: &str) -> Result<Statement> {
        if let Some(statement) = self.statements.get(sql) {
            return Ok(statement.clone());
        }
        let statement = self.drained().await?.prepare(&dialect::statement(sql)).await?;
        if self.statements.len() >= MAX_STATEMENTS {
            self.statements.clear();
        }
        self.statements.insert(sql.to_owned(), statement.clone());
        Ok(statement)
    }
}

fn cells(values: &[Value]) -> Vec<Cell> {
    values.iter().cloned().map(Cell).collect()
}

impl Session {
    /// Connects on first use.
    pub(crate) fn new(target: &Arc<Target>, role: Role) -> Result<Self> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_io().enable_time().build();
        let runtime = runtime.map_err(|error| PostgresError::new(ErrorKind::Unavailable, error))?;
        let (state, prefetched) = Default::default();
        Ok(Self { target: Arc::clone(target), role, state, prefetched, runtime })
    }

    pub(crate) fn connection(target: &Arc<Target>, role: Role) -> Result<Connection, crate::StoreError> {
        Ok(Connection::Postgres(Box::new(Self::new(target, role)?)))
    }

    pub(crate) fn prefetched(&self) -> RefMut<'_, Prefetched> {
        self.prefetched.borrow_mut()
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
        self.run(async |link| {
            let statement = link.prepare(sql).await?;
            if link.pipeline.len() >= MAX_PIPELINE {
                link.drained().await?;
            }
            let (client, params) = (Arc::clone(&link.client), cells(params));
            let mut result = Box::pin(async move { client.execute_raw(&statement, params).await });
            // The first poll queues the request, which fixes its place in the order.
            match std::future::poll_fn(|cx| Poll::Ready(result.as_mut().poll(cx))).await {
                Poll::Ready(result) => drop(result?),
                Poll::Pending => link.pipeline.push(result),
            }
            Ok(())
        })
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
        let begun = self.execute_batch(sql);
        let state = &mut *self.state.borrow_mut();
        state.in_transaction = begun.is_ok();
        if begun.is_err() {
            self.disconnect(state);
        }
        begun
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
            link.pipeline.clear();
            let mut rollback = async |link: &mut Link| Ok(link.client.batch_execute("ROLLBACK").await?);
            if self.attempt(state, &mut rollback).is_err() {
                self.disconnect(state);
            }
        }
    }

    /// Receives notifications until `until` resolves or `patience` ends; whether it resolved.
    pub(crate) fn idle(&self, patience: Duration, until: impl Future<Output = ()>) -> bool {
        self.runtime.block_on(async { timeout(patience, until).await.is_ok() })
    }

    /// Outside a transaction, `work` runs again on a new connection if the old one turns out to be closed. Statements
    /// there are therefore reads or idempotent.
    pub(super) fn run<T>(&self, mut work: impl AsyncFnMut(&mut Link) -> Result<T>) -> Result<T> {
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

    fn attempt<T>(&self, state: &mut State, work: &mut impl AsyncFnMut(&mut Link) -> Result<T>) -> Result<T> {
        let link = match &mut state.link {
            Some(link) => link,
            none => none.insert(self.connect(&mut state.backoff)?),
        };
        let limit = self.role.timeout();
        let outcome =
            self.runtime.block_on(async { timeout(limit, work(link)).await }).unwrap_or_else(|_| {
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

    fn connect(&self, backoff: &mut Option<(Instant, PostgresError)>) -> Result<Link> {
        let started = Instant::now();
        if let Some((_, error)) = backoff.as_ref().filter(|(until, _)| started < *until) {
            return Err(error.clone());
        }
        match self.runtime.block_on(connect::connect(&self.target, &self.role)) {
            Ok((client, driver)) => Ok(Link {
                client: Arc::new(client),
                driver,
                statements: HashMap::new(),
                pipeline: Vec::new(),
            }),
            Err(error) => {
                *backoff = Some((Instant::now() + (started.elapsed() / 4).min(MAX_BACKOFF), error.clone()));
                Err(error)
            }
        }
    }

    /// Closes the socket, so that PostgreSQL releases the connection's locks.
    fn disconnect(&self, state: &mut State) {
        if let Some(Link { driver, .. }) = state.link.take() {
            driver.abort();
            let _ = self.runtime.block_on(driver);
        }
    }
}

impl Drop for Session {
    /// Lets the driver say goodbye, which keeps an unexpected EOF out of PostgreSQL's log.
    fn drop(&mut self) {
        let driver = self.state.get_mut().link.take().map(|link| link.driver);
        if let Some(driver) = driver {
            self.idle(Duration::from_millis(200), async { drop(driver.await) });
        }
    }
}
