//! PostgreSQL health information, for `muster doctor`.

use super::{Session, SessionRole, Target, off_runtime, schema};
use crate::error::StoreError;
use crate::sql::Connection;
use crate::store::Store;
use crate::value::unsigned;

/// The state of a PostgreSQL database.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DatabaseHealth {
    /// PostgreSQL's version.
    pub version: String,
    /// Whether the connection is encrypted.
    pub tls: bool,
    /// Whether the connection uses a Unix socket or a loopback address.
    pub local: bool,
    /// The size of the database in bytes.
    pub size: u64,
    /// The `fsync` setting. Without it, a power cut can corrupt the database.
    pub fsync: bool,
    /// The `max_connections` setting.
    pub max_connections: u32,
    /// Muster's schema version, or 0 in an empty database.
    pub schema: u32,
    /// Muster servers that renewed their lease recently.
    pub servers: u32,
}

impl DatabaseHealth {
    /// Whether opening the database would migrate it.
    pub fn is_outdated(&self) -> bool {
        (1..crate::migrate::supported_version()).contains(&self.schema)
    }
}

/// Connects and reads the database's state without changing it. Blocks.
pub fn inspect(url: &str) -> Result<DatabaseHealth, StoreError> {
    let target = Target::new(url)?;
    off_runtime(|| health(&Session::connection(&target, SessionRole::Maintenance)?, &target.location))
}

impl Store {
    /// The state of the PostgreSQL database; `None` on SQLite.
    pub async fn health(&self) -> Result<Option<DatabaseHealth>, StoreError> {
        if !self.is_shared() {
            return Ok(None);
        }
        let location = self.location();
        self.read(move |reader| health(&reader.conn, &location).map(Some)).await
    }
}

fn health(conn: &Connection, location: &str) -> Result<DatabaseHealth, StoreError> {
    let schema = schema::version(conn, location)?;
    let servers = if schema == 0 { 0 } else { schema::running_servers(conn)? };
    let sql = "SELECT current_setting('server_version'),
            coalesce((SELECT ssl FROM pg_stat_ssl WHERE pid = pg_backend_pid()), FALSE),
            coalesce(inet_server_addr() << '127.0.0.0/8' OR inet_server_addr() = '::1', TRUE),
            pg_database_size(current_database()), current_setting('fsync') = 'on',
            CAST(current_setting('max_connections') AS BIGINT)";
    Ok(conn.query_row(sql, [], |row| {
        Ok(DatabaseHealth {
            version: row.get(0)?,
            tls: row.get(1)?,
            local: row.get(2)?,
            size: unsigned(row.get(3)?),
            fsync: row.get(4)?,
            max_connections: row.get(5)?,
            schema,
            servers,
        })
    })?)
}
