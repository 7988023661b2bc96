//! Host inventories, and the projects that were adopted from Docker Compose.

use host_proto::id::{HostId, ProjectId};
use host_proto::inventory::Inventory;
use hosting_model::hosting::Adoption;
use store::error::StoreError;
use store::sql::Connection;
use store::writer::Durability;

use super::json;
use crate::Store;

impl Store {
    /// Records a host's inventory, or that it has none. A crash may lose it: the host reports it again when it reconnects.
    pub async fn put_inventory(&self, host: HostId, inventory: Option<&Inventory>) -> Result<(), StoreError> {
        let text = inventory.map(|inventory| json::encode(inventory, "inventory")).transpose()?;
        self.write(Durability::WriteBehind, 1, move |db| {
            let Some(text) = &text else {
                db.conn.execute("DELETE FROM host_inventory WHERE host_id = ?1", [host.as_str()])?;
                return Ok(());
            };
            let sql = "INSERT INTO host_inventory (host_id, inventory) SELECT id, ?2 FROM host WHERE id = ?1
                       ON CONFLICT (host_id) DO UPDATE SET inventory = excluded.inventory";
            db.conn.prepare_cached(sql)?.execute((host.as_str(), text))?;
            Ok(())
        })
        .await
    }

    /// Removes abandoned volumes from a host's inventory, so that services no longer wait for that host.
    pub async fn forget_volumes(&self, host: HostId, names: Vec<String>) -> Result<(), StoreError> {
        let load = self.host_loads(Some(vec![host.clone()]), false).await?.pop();
        let Some(mut inventory) = load.and_then(|load| load.inventory) else { return Ok(()) };
        inventory.volumes.retain(|volume| !names.contains(volume));
        self.put_inventory(host, Some(&inventory)).await
    }
}

pub(super) fn get(conn: &Connection, project: &str) -> Result<Option<Adoption>, StoreError> {
    let mut select = conn.prepare_cached("SELECT spec FROM adoption WHERE project_id = ?1")?;
    json::first(&mut select, [project], |row| json::read(row, 0, "adoption"))
}

pub(super) fn put(
    conn: &Connection,
    project: &ProjectId,
    adoption: Option<&Adoption>,
) -> Result<(), StoreError> {
    conn.execute("DELETE FROM adoption WHERE project_id = ?1", [project.as_str()])?;
    if let Some(adoption) = adoption {
        let row = (project.as_str(), adoption.host_id.as_str(), json::encode(adoption, "adoption")?);
        conn.execute("INSERT INTO adoption (project_id, host_id, spec) VALUES (?1, ?2, ?3)", row)?;
    }
    Ok(())
}
