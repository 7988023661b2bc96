//! The mesh: hosts' endpoints and settings, and alias subnets.

use std::collections::BTreeMap;
use std::net::IpAddr;

use host_proto::id::{HostId, NetworkId};
use hosting_model::hosting::{MeshHost, MeshSettings, NetworkPlacement, Segment, Subnet};
use store::audit::{AuditEntry, record};
use store::error::StoreError;
use store::sql::Row;
use store::writer::Durability;

use super::loads::NETWORKS;
use super::{hosts, json};
use crate::Store;

impl Store {
    /// Every host's [profile](Store::host_profiles) with its networks, by name.
    pub async fn mesh_hosts(&self) -> Result<Vec<MeshHost>, StoreError> {
        self.read_cached(|view| {
            let sql = "SELECT id, mesh_alias FROM network_place WHERE mesh_alias IS NOT NULL";
            let row =
                |row: &Row<'_>| Ok((json::parsed(row, 0, "network id")?, json::parsed(row, 1, "subnet")?));
            let aliases: BTreeMap<NetworkId, Subnet> =
                json::rows(&mut view.conn.prepare_cached(sql)?, [], row)?.into_iter().collect();
            let segment = |(name, network): (String, NetworkPlacement)| Segment {
                name,
                alias: aliases.get(&network.id).copied(),
                network,
            };
            let mut found = hosts::all_with(view, "mesh_observed_ip, mesh_settings", |host, row| {
                Ok(MeshHost {
                    host,
                    observed_ip: json::parsed_optional(row, 0, "address")?,
                    settings: json::read(row, 1, "mesh settings")?,
                    segments: Vec::new(),
                })
            })?;
            for member in &mut found {
                let networks = view.get(&NETWORKS, member.host.id.as_str())?.unwrap_or_default();
                member.segments = networks.iter().cloned().map(segment).collect();
            }
            Ok(found)
        })
        .await
    }

    /// Stores alias subnets. Durable.
    pub async fn set_mesh_aliases(&self, aliases: Vec<(NetworkId, Subnet)>) -> Result<(), StoreError> {
        self.write(Durability::Durable, aliases.len(), move |db| {
            let mut update =
                db.conn.prepare_cached("UPDATE network_place SET mesh_alias = ?2 WHERE id = ?1")?;
            for (id, alias) in &aliases {
                update.execute((id.as_str(), alias.to_string()))?;
            }
            Ok(())
        })
        .await
    }

    /// Stores the address that a host connected from.
    pub async fn set_observed_ip(&self, id: HostId, ip: IpAddr) -> Result<(), StoreError> {
        self.write(Durability::Durable, 1, move |db| {
            db.conn.execute(
                "UPDATE host SET mesh_observed_ip = ?2 WHERE id = ?1",
                (id.as_str(), ip.to_string()),
            )?;
            Ok(())
        })
        .await
    }

    /// Replaces a host's overrides and records `entry`. Durable.
    pub async fn set_mesh_settings(
        &self,
        id: HostId,
        settings: MeshSettings,
        entry: AuditEntry,
    ) -> Result<(), StoreError> {
        self.write(Durability::Durable, 1, move |db| {
            let mut select = db.conn.prepare_cached("SELECT mesh_settings FROM host WHERE id = ?1")?;
            let before = json::first(&mut select, [id.as_str()], |row| json::read(row, 0, "mesh settings"))?;
            let before = before.ok_or(StoreError::Missing("host"))?;
            let text = json::encode(&settings, "mesh settings")?;
            db.conn.execute("UPDATE host SET mesh_settings = ?2 WHERE id = ?1", (id.as_str(), text))?;
            record(db, &entry.with(Some(before), serde_json::to_value(settings).ok()))
        })
        .await
    }
}
