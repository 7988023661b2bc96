//! Whether anyone has begun to use an installation.

use crate::error::StoreError;
use crate::store::Store;

impl Store {
    /// Whether there is a host, an agent or a configuration.
    pub async fn is_in_use(&self) -> Result<bool, StoreError> {
        let sql =
            "SELECT EXISTS (SELECT 1 FROM host UNION ALL SELECT 1 FROM agent UNION ALL SELECT 1 FROM config)";
        self.read(move |reader| Ok(reader.conn.prepare_cached(sql)?.query_row([], |row| row.get(0))?)).await
    }
}
