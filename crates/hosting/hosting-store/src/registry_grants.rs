//! Which hosts and projects get each registry credential, and which hosts an admin added.

use std::collections::{BTreeMap, BTreeSet};

use host_proto::id::HostId;
use hosting_model::hosting::RegistryGrant;
use model::Scope;
use store::audit;
use store::audit::AuditEntry;
use store::error::StoreError;
use store::sql::{Connection, Row};
use store::writer::Durability;

use super::json;
use crate::Store;

/// The grants of all credentials.
#[derive(Debug, Clone, Default)]
pub struct RegistryGrants {
    /// By registry. Every credential has an entry.
    pub grants: BTreeMap<String, RegistryGrant>,
    admin_hosts: BTreeSet<HostId>,
    /// Loaded only if a grant depends on them.
    scopes: Vec<Scope>,
}

impl RegistryGrants {
    /// Whether `host` gets the credential stored for `registry` on behalf of `project`.
    pub fn allows(&self, registry: &str, host: &HostId, project: &str) -> bool {
        self.grants
            .get(registry)
            .is_some_and(|grant| grant.allows(host, self.admin_hosts.contains(host), project, &self.scopes))
    }
}

impl Store {
    /// The grants of all credentials.
    pub async fn registry_grants(&self) -> Result<RegistryGrants, StoreError> {
        self.read_registry_grants(None).await
    }

    /// Like `registry_grants`, for decisions about one host only.
    pub async fn registry_grants_for(&self, host: HostId) -> Result<RegistryGrants, StoreError> {
        self.read_registry_grants(Some(host)).await
    }

    async fn read_registry_grants(&self, host: Option<HostId>) -> Result<RegistryGrants, StoreError> {
        let mut all = self.read_grants_and_hosts(host).await?;
        if all.grants.values().any(|grant| grant.projects.contains(RegistryGrant::UNSCOPED)) {
            all.scopes = self.scopes().await?;
        }
        Ok(all)
    }

    /// The projects that a new credential is granted to. Once there are teams, an admin must say which of them it is for.
    pub(super) async fn default_grantees(&self) -> Result<&'static str, StoreError> {
        let has_teams = self.scopes().await?.iter().any(|scope| !scope.projects.is_empty());
        Ok(if has_teams { RegistryGrant::UNSCOPED } else { RegistryGrant::ALL })
    }

    async fn read_grants_and_hosts(&self, host: Option<HostId>) -> Result<RegistryGrants, StoreError> {
        self.read_snapshot(move |reader| {
            let mut all = RegistryGrants::default();
            let sql = "SELECT c.registry, g.kind, g.subject FROM registry_credential c
                       LEFT JOIN registry_grant g ON g.registry = c.registry";
            json::rows(&mut reader.conn.prepare_cached(sql)?, [], |row| {
                let grant = all.grants.entry(row.get(0)?).or_default();
                let is_host = row.get::<_, Option<String>>(1)?.is_some_and(|kind| kind == "host");
                let subjects = if is_host { &mut grant.hosts } else { &mut grant.projects };
                subjects.extend(row.get::<_, Option<String>>(2)?);
                Ok(())
            })?;
            let id = |row: &Row<'_>| json::parsed::<HostId>(row, 0, "host id");
            all.admin_hosts.extend(match &host {
                Some(host) => {
                    let sql = "SELECT host_id FROM admin_host WHERE host_id = ?1";
                    json::rows(&mut reader.conn.prepare_cached(sql)?, [host.as_str()], id)?
                }
                None => {
                    json::rows(&mut reader.conn.prepare_cached("SELECT host_id FROM admin_host")?, [], id)?
                }
            });
            Ok(all)
        })
        .await
    }

    /// Replaces the hosts of a grant, its projects, or both. Returns whether the credential exists. Durable.
    pub async fn set_registry_grant(
        &self,
        registry: String,
        hosts: Option<BTreeSet<String>>,
        projects: Option<BTreeSet<String>>,
        entry: AuditEntry,
    ) -> Result<bool, StoreError> {
        self.write(Durability::Durable, 1, move |db| {
            if !has_credential(db.conn, &registry)? {
                return Ok(false);
            }
            for (kind, subjects) in [("host", &hosts), ("project", &projects)] {
                let Some(subjects) = subjects else { continue };
                db.conn.execute(
                    "DELETE FROM registry_grant WHERE registry = ?1 AND kind = ?2",
                    (&registry, kind),
                )?;
                for subject in subjects {
                    db.conn.execute(INSERT, (&registry, kind, subject))?;
                }
            }
            audit::record(db, &entry).map(|()| true)
        })
        .await
    }
}

const INSERT: &str = "INSERT INTO registry_grant (registry, kind, subject) VALUES (?1, ?2, ?3)";

pub(super) fn has_credential(conn: &Connection, registry: &str) -> Result<bool, StoreError> {
    Ok(conn.prepare_cached("SELECT 1 FROM registry_credential WHERE registry = ?1")?.exists([registry])?)
}

/// Grants a new credential to `projects`, on the hosts that an admin added.
pub(super) fn grant_default(conn: &Connection, registry: &str, projects: &str) -> Result<(), StoreError> {
    conn.execute(INSERT, (registry, "host", RegistryGrant::ADMIN))?;
    conn.execute(INSERT, (registry, "project", projects))?;
    Ok(())
}

/// Records whether a machine joined with an admin's token. A machine that replaces a host with an operator's token
/// loses that host's grants.
pub(super) fn record_join(conn: &Connection, host: &HostId, created_by: &str) -> Result<(), StoreError> {
    let sql = "SELECT 1 FROM account a WHERE a.role = 'admin' AND (a.name = ?1 OR a.name IN (
                   SELECT created_by FROM api_token WHERE role = 'admin' AND label || '#' || id = ?1))";
    let by_admin = conn.prepare_cached(sql)?.exists([created_by])?;
    conn.execute("DELETE FROM admin_host WHERE host_id = ?1", [host.as_str()])?;
    let sql = match by_admin {
        true => "INSERT INTO admin_host (host_id) VALUES (?1)",
        false => "DELETE FROM registry_grant WHERE kind = 'host' AND subject = ?1",
    };
    Ok(conn.execute(sql, [host.as_str()]).map(drop)?)
}
