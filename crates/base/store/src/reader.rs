//! Reader threads. Each has a read-only connection; in WAL mode they never wait for the writer.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use rusqlite::OpenFlags;

use crate::error::StoreError;
use crate::queue::Queue;
use crate::sql::Connection;

pub struct Reader {
    pub conn: Connection,
}

pub type ReadQueue = Arc<Queue<Box<dyn FnOnce(&Reader) + Send>>>;

pub fn open(path: &Path, busy_timeout: Duration) -> Result<Connection, StoreError> {
    let flags = OpenFlags::SQLITE_OPEN_READ_ONLY | OpenFlags::SQLITE_OPEN_NO_MUTEX;
    let conn = rusqlite::Connection::open_with_flags(path, flags)?;
    conn.busy_timeout(busy_timeout)?;
    conn.execute_batch("PRAGMA query_only = ON; PRAGMA cache_size = -1024; PRAGMA temp_store = MEMORY;")?;
    crate::open::reuse_statements(&conn)?;
    Ok(Connection::Sqlite(conn))
}

pub fn run(reader: &Reader, queue: &ReadQueue) {
    while let Some(job) = queue.pop() {
        job(reader);
        reader.conn.clear_prefetched();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bound_value_does_not_recompile_a_statement() {
        let Ok(Connection::Sqlite(conn)) = open(Path::new(":memory:"), Duration::ZERO) else { panic!() };
        let mut statement = conn.prepare_cached("SELECT name FROM sqlite_schema LIMIT ?1").unwrap();
        for limit in 1..4 {
            statement.exists([limit]).unwrap();
        }
        assert_eq!(statement.get_status(rusqlite::StatementStatus::RePrepare), 0);
    }
}
