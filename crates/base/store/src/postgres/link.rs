//! One established connection, with its prepared statements and the writes whose results are outstanding.

use std::collections::HashMap;
use std::sync::Arc;
use std::task::Poll;

use futures_util::future::BoxFuture;
use rusqlite::types::Value;
use tokio::task::JoinHandle;
use tokio_postgres::types::{ToSql, Type};
use tokio_postgres::{Client, Statement};

use super::value::{arrays, cells};
use super::{PostgresError, dialect};

/// Maximum number of prepared statements per connection.
const MAX_STATEMENTS: usize = 512;
/// Maximum number of pipelined statements with outstanding results.
const MAX_PIPELINE: usize = 512;
/// Batches are sent when they hold about this many bytes together.
const MAX_BATCHED_BYTES: usize = 1 << 20;

type Result<T, E = PostgresError> = std::result::Result<T, E>;

pub(super) struct PipelinedConnection {
    client: Arc<Client>,
    driver: JoinHandle<()>,
    statements: HashMap<String, Statement>,
    pipeline: Vec<BoxFuture<'static, Result<u64, tokio_postgres::Error>>>,
    /// Unsent rows by statement, in the order of each statement's first use.
    batches: Vec<(String, Vec<Vec<Value>>)>,
    batched_bytes: usize,
}

impl PipelinedConnection {
    pub(super) fn new(client: Client, driver: JoinHandle<()>) -> Self {
        let (statements, pipeline, batches) = Default::default();
        Self { client: Arc::new(client), driver, statements, pipeline, batches, batched_bytes: 0 }
    }

    /// Drops the client. The task that is returned then closes the connection.
    pub(super) fn into_driver(self) -> JoinHandle<()> {
        self.driver
    }

    /// Waits for every submitted statement to succeed, then returns the client.
    pub(super) async fn drained(&mut self) -> Result<&Client> {
        self.send_batches().await?;
        self.await_pipeline().await?;
        Ok(&self.client)
    }

    pub(super) fn discard_pending(&mut self) {
        self.pipeline.clear();
        self.batches.clear();
        self.batched_bytes = 0;
    }

    pub(super) async fn prepare(&mut self, sql: &str) -> Result<Statement> {
        if let Some(statement) = self.statements.get(sql) {
            return Ok(statement.clone());
        }
        self.await_pipeline().await?;
        let statement = self.client.prepare(&dialect::statement(sql)).await?;
        if self.statements.len() >= MAX_STATEMENTS {
            self.statements.clear();
        }
        self.statements.insert(sql.to_owned(), statement.clone());
        Ok(statement)
    }

    /// Prepares the form of a statement that takes an array for each parameter.
    pub(super) async fn prepare_batched(&mut self, sql: &str) -> Result<Statement> {
        let single = self.prepare(sql).await?;
        let types: Vec<_> = single.params().iter().map(Type::name).collect();
        self.prepare(&dialect::batched(sql, &types)).await
    }

    pub(super) async fn submit(&mut self, sql: &str, params: &[Value]) -> Result<()> {
        self.send_batches().await?;
        let statement = self.prepare(sql).await?;
        self.send(statement, cells(params)).await
    }

    pub(super) async fn submit_batched(&mut self, sql: &str, row: Vec<Value>) -> Result<()> {
        let size = |value: &Value| match value {
            Value::Text(text) => text.len(),
            Value::Blob(bytes) => bytes.len(),
            _ => 0,
        };
        self.batched_bytes += size_of_val(&row[..]) + row.iter().map(size).sum::<usize>();
        match self.batches.iter_mut().find(|(known, _)| known == sql) {
            Some((_, rows)) => rows.push(row),
            None => self.batches.push((sql.to_owned(), vec![row])),
        }
        if self.batched_bytes >= MAX_BATCHED_BYTES {
            self.drained().await?;
        }
        Ok(())
    }

    async fn send_batches(&mut self) -> Result<()> {
        self.batched_bytes = 0;
        for (sql, rows) in std::mem::take(&mut self.batches) {
            let statement = self.prepare_batched(&sql).await?;
            self.send(statement, arrays(rows)).await?;
        }
        Ok(())
    }

    async fn send<P: ToSql + Send + Sync + 'static>(
        &mut self,
        statement: Statement,
        params: Vec<P>,
    ) -> Result<()> {
        if self.pipeline.len() >= MAX_PIPELINE {
            self.await_pipeline().await?;
        }
        let client = Arc::clone(&self.client);
        let mut result = Box::pin(async move { client.execute_raw(&statement, params).await });
        // The first poll queues the request, which fixes its place in the order.
        match std::future::poll_fn(|cx| Poll::Ready(result.as_mut().poll(cx))).await {
            Poll::Ready(result) => drop(result?),
            Poll::Pending => self.pipeline.push(result),
        }
        Ok(())
    }

    async fn await_pipeline(&mut self) -> Result<()> {
        for result in self.pipeline.drain(..) {
            result.await?;
        }
        Ok(())
    }
}
