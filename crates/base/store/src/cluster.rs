//! Cluster membership. A server epoch is live while it has a lease. Eviction removes the lease under the write lock, and
//! every write transaction checks its own epoch under that lock, so an evicted server can commit nothing.

mod notices;

use std::fmt;
use std::time::Duration;

use model::{RunningTime, WallTime};
pub use notices::Notices;
pub(crate) use notices::listen;

use crate::error::StoreError;
use crate::postgres::{self, SessionRole};
use crate::sql::{Connection, OptionalExtension};
use crate::store::Store;
use crate::value::{self, signed, unsigned};
use crate::writer::{Db, Durability};

/// The live epochs as a subquery.
pub const LIVE_EPOCHS_SQL: &str = "(SELECT epoch FROM server_lease)";

/// A server that has not been evicted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Member {
    /// Its server epoch.
    pub epoch: u64,
    /// Where other servers reach it; empty until its first renewal.
    pub address: String,
    /// When it started.
    pub started_at: RunningTime,
    /// Time since its last renewal by the database's clock, or since PostgreSQL started if that was later: no server
    /// could renew while it was down.
    pub lease_age: Duration,
}

/// The live epochs. Displays as a SQL list, which is faster in a scan than the `LIVE_EPOCHS_SQL` subquery.
#[derive(Debug, Clone, Default)]
pub struct LiveEpochs(std::sync::Arc<[u64]>);

impl LiveEpochs {
    pub fn load(conn: &Connection) -> Result<Self, StoreError> {
        let mut select = conn.prepare_cached("SELECT epoch FROM server_lease ORDER BY epoch")?;
        Ok(Self(select.query_map([], |row| row.get(0).map(unsigned))?.collect::<Result<_, _>>()?))
    }

    pub fn contains(&self, epoch: u64) -> bool {
        self.0.contains(&epoch)
    }
}

impl fmt::Display for LiveEpochs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let epochs: Vec<_> = self.0.iter().map(u64::to_string).collect();
        if epochs.is_empty() { f.write_str("(-1)") } else { write!(f, "({})", epochs.join(", ")) }
    }
}

impl Store {
    /// Renews this server's lease and returns the members. Fails with `StoreError::Evicted` after eviction. On
    /// PostgreSQL it bypasses the write lock and the regular queues.
    pub async fn renew_lease(&self, address: &str) -> Result<Vec<Member>, StoreError> {
        let (epoch, address) = (signed(self.server_epoch().0), address.to_owned());
        let renew = move |conn: &Connection| {
            verify_commits(conn)?;
            let sql = format!(
                "UPDATE server_lease SET address = ?2, renewed_at = {} WHERE epoch = ?1",
                now_sql(conn)
            );
            if conn.execute(&sql, (epoch, &address))? == 0 { Err(StoreError::Evicted) } else { members(conn) }
        };
        match self.is_shared() {
            true => self.run_urgent(renew).await,
            false => self.write(Durability::WriteBehind, 1, move |db| renew(db.conn)).await,
        }
    }

    /// The live members, by ascending epoch.
    pub async fn members(&self) -> Result<Vec<Member>, StoreError> {
        self.run_urgent(members).await
    }

    /// Evicts a member if its lease is at least this old. Returns whether it did.
    pub async fn evict(&self, epoch: u64, older_than: Duration) -> Result<bool, StoreError> {
        let age = i64::try_from(older_than.as_millis()).unwrap_or(i64::MAX);
        if self.is_shared() && epoch != self.server_epoch().0 {
            self.run_urgent(move |conn| terminate_writer(conn, epoch, age)).await?;
        }
        self.write(Durability::Durable, 1, move |db| evict(db, epoch, age)).await
    }

    /// Evicts this server, so that others need not wait for its lease to expire. Later writes fail.
    pub async fn leave(&self) -> Result<(), StoreError> {
        match self.write(Durability::Durable, 1, |db| evict(db, db.epoch, i64::MIN)).await {
            Ok(_) | Err(StoreError::Evicted) => Ok(()),
            Err(error) => Err(error),
        }
    }
}

/// Allocates the next epoch within a write transaction. SQLite supports only one server, so on SQLite this also evicts
/// all earlier epochs.
pub(crate) fn join(conn: &Connection, started_at: RunningTime) -> Result<u64, StoreError> {
    let epoch: i64 = conn.query_row(
        "INSERT INTO server_start (epoch, started_at, alive_at)
         SELECT coalesce(max(epoch), 0) + 1, ?1, ?1 FROM server_start RETURNING epoch",
        [started_at.0],
        |row| row.get(0),
    )?;
    if !conn.is_postgres() {
        conn.execute("DELETE FROM server_lease", [])?;
    }
    let sql =
        format!("INSERT INTO server_lease (epoch, address, renewed_at) VALUES (?1, '', {})", now_sql(conn));
    conn.execute(&sql, [epoch])?;
    Ok(unsigned(epoch))
}

/// Keeps up with the commits of the other servers, so that this one notices their loss too.
fn verify_commits(conn: &Connection) -> Result<(), StoreError> {
    match conn {
        Connection::Postgres(session) => Ok(session.verify_commits()?),
        Connection::Sqlite(_) => Ok(()),
    }
}

fn now_sql(conn: &Connection) -> &'static str {
    conn.dialect("CAST(unixepoch('subsec') * 1000 AS INTEGER)", postgres::NOW)
}

/// [`Member::lease_age`] in milliseconds, for a row of `server_lease`.
fn lease_age(conn: &Connection) -> String {
    let started = conn.dialect("0", "CAST(extract(epoch FROM pg_postmaster_start_time()) * 1000 AS BIGINT)");
    format!("max({} - max(renewed_at, {started}), 0)", now_sql(conn))
}

fn members(conn: &Connection) -> Result<Vec<Member>, StoreError> {
    let mut select = conn.prepare_cached(&format!(
        "SELECT l.epoch, l.address, s.started_at, {} FROM server_lease l JOIN server_start s ON s.epoch = l.epoch
         ORDER BY l.epoch",
        lease_age(conn)
    ))?;
    let members = select.query_map([], |row| {
        Ok(Member {
            epoch: unsigned(row.get(0)?),
            address: row.get(1)?,
            started_at: value::millis(row, 2)?,
            lease_age: Duration::from_millis(unsigned(row.get(3)?)),
        })
    })?;
    Ok(members.collect::<Result<_, _>>()?)
}

/// Whether a server has renewed its lease recently enough to have stored the time.
pub(crate) fn has_live_member(conn: &Connection) -> Result<bool, StoreError> {
    Ok(members(conn)?.iter().any(|it| it.lease_age < crate::clock::SAVE_INTERVAL))
}

fn evict(db: &mut Db<'_>, epoch: u64, age: i64) -> Result<bool, StoreError> {
    let lease_age = lease_age(db.conn);
    let sql = format!("DELETE FROM server_lease WHERE epoch = ?1 AND {lease_age} >= ?2 RETURNING renewed_at");
    let renewed = db.conn.query_row(&sql, (signed(epoch), age), |row| row.get::<_, i64>(0)).optional()?;
    let Some(renewed) = renewed else { return Ok(false) };
    // The evicted server's agents count as disconnected since its last renewal.
    let sql = "UPDATE server_start SET alive_at = max(alive_at, ?2) WHERE epoch = ?1";
    let latest = crate::history::read::<RunningTime>(db.conn, crate::clock::RUNNING_TIME)?;
    let latest = latest.map_or(RunningTime(i64::MAX), |it| it.after(crate::clock::MAX_GAP));
    let renewed = crate::clock::calendar(db.conn)?.to_running(WallTime(renewed), latest).min(latest);
    db.conn.execute(sql, (signed(epoch), renewed.0))?;
    db.live = LiveEpochs::load(db.conn)?;
    Ok(true)
}

/// Ends an expired member's connection if it holds the write lock. PostgreSQL's idle timeout does not cover a server
/// that froze while it was receiving a result.
fn terminate_writer(conn: &Connection, epoch: u64, age: i64) -> Result<(), StoreError> {
    let sql = format!(
        "SELECT pg_terminate_backend(a.pid) FROM pg_stat_activity a JOIN pg_locks k ON k.pid = a.pid
         WHERE a.datname = current_database() AND a.usename = current_user AND a.application_name = ?3
             AND k.locktype = 'advisory' AND k.granted AND k.objid = CAST(hashtext(current_schema()) AS oid)
             AND EXISTS (SELECT 1 FROM server_lease WHERE epoch = ?1 AND {} >= ?2)",
        lease_age(conn)
    );
    conn.execute(&sql, (signed(epoch), age, SessionRole::writer_name(epoch)))?;
    Ok(())
}
