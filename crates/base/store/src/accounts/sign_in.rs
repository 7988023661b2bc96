//! Sign-in settings and state: the identity provider, group mappings, the password login switch and pending sign-ins.

mod ci;
mod identities;
mod totp;

use std::collections::BTreeMap;
use std::time::Duration;

use model::{Role, RunningTime, Scope, TokenHash};
use serde::{Deserialize, Serialize};
use serde_json::json;

pub use ci::CiRule;
pub use identities::{Identity, IdentityCheck, SignIn};
pub use totp::{Totp, TotpProof, TotpVerdict};

use crate::accounts::{parse_role, parse_scope, scope_text};
use crate::audit::{self, AuditEntry};
use crate::error::StoreError;
use crate::secrets::SealedSecret;
use crate::sql::{Connection, OptionalExtension};
use crate::store::Store;
use crate::writer::{Db, Durability};

/// The name under which the client secret is sealed.
pub const CLIENT_SECRET: &str = "sso/client-secret";
const PROVIDER: &str = "sso_provider";
/// Present while password login is off.
const PASSWORD_LOGIN_OFF: &str = "password_login_off";
/// Present while local users need a second factor.
pub(crate) const TOTP_REQUIRED: &str = "totp_required";
/// Maximum number of pending sign-ins per address, and in total.
const MAX_PENDING: (i64, i64) = (100, 20_000);

/// The OpenID Connect provider.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Provider {
    /// The issuer URL.
    pub issuer: String,
    /// This server's client ID.
    pub client_id: String,
    /// The name on the sign-in button.
    pub label: String,
    /// The OAuth scopes to request.
    pub scopes: Vec<String>,
    /// The claim that lists a user's groups.
    pub groups_claim: String,
    /// Additional parameters of the authorization request.
    pub parameters: BTreeMap<String, String>,
    /// How often each user is checked.
    pub check_every: Duration,
    /// How long access lasts after the provider last confirmed it.
    pub outage_limit: Duration,
}

/// Maps one of the provider's groups to a role and scope.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Group {
    /// The name in the groups claim.
    pub name: String,
    pub role: Role,
    /// `None` means unrestricted.
    pub scope: Option<Scope>,
}

impl Store {
    /// The provider, if single sign-on is configured.
    pub async fn sso_provider(&self) -> Result<Option<Provider>, StoreError> {
        self.read(|reader| provider(&reader.conn)).await
    }

    /// Replaces or removes the provider and its client secret. Users of another issuer lose access. Durable.
    pub async fn put_sso_provider(
        &self,
        new: Option<Provider>,
        secret: Option<SealedSecret>,
        entry: AuditEntry,
    ) -> Result<(), StoreError> {
        self.write(Durability::Durable, 1, move |db| {
            let before = provider(db.conn)?;
            put_setting(db, PROVIDER, new.as_ref().map(|it| json!(it).to_string()))?;
            db.conn.execute("DELETE FROM secret WHERE name = ?1", [CLIENT_SECRET])?;
            if let Some(secret) = &secret {
                db.conn.execute(
                    "INSERT INTO secret (name, key_id, ciphertext, updated_at) VALUES (?1, ?2, ?3, ?4)",
                    (CLIENT_SECRET, &secret.key_id, &secret.ciphertext, entry.at.0),
                )?;
            }
            audit::record(db, &entry.with(before.map(|it| json!(it)), new.as_ref().map(|it| json!(it))))?;
            apply_settings(db, &entry)
        })
        .await
    }

    /// The mapped groups, by name.
    pub async fn sso_groups(&self) -> Result<Vec<Group>, StoreError> {
        self.read(|reader| groups(&reader.conn)).await
    }

    /// Maps a group, or removes its mapping if there is no `grant`, and applies that to its members. Durable.
    pub async fn put_sso_group(
        &self,
        name: String,
        grant: Option<(Role, Option<Scope>)>,
        entry: AuditEntry,
    ) -> Result<(), StoreError> {
        self.write(Durability::Durable, 1, move |db| {
            let before = groups(db.conn)?.into_iter().find(|it| it.name == name);
            db.conn.execute("DELETE FROM sso_group WHERE name = ?1", [&name])?;
            match &grant {
                Some((role, scope)) => db.conn.execute(
                    "INSERT INTO sso_group (name, role, scope) VALUES (?1, ?2, ?3)",
                    (&name, role.as_str(), scope_text(scope.as_ref())),
                )?,
                None if before.is_none() => return Err(StoreError::Missing("the group mapping")),
                None => 0,
            };
            let before = before.map(|it| audit_grant(&(it.role, it.scope)));
            audit::record(db, &entry.with(before, grant.as_ref().map(audit_grant)))?;
            apply_settings(db, &entry)
        })
        .await
    }

    /// Whether local users may log in.
    pub async fn password_login(&self) -> Result<bool, StoreError> {
        Ok(self.setting(PASSWORD_LOGIN_OFF).await?.is_none())
    }

    /// Switches password login. Switching it off ends the sessions of local users. Durable.
    pub async fn set_password_login(&self, enabled: bool, entry: AuditEntry) -> Result<(), StoreError> {
        self.write(Durability::Durable, 1, move |db| {
            put_setting(db, PASSWORD_LOGIN_OFF, (!enabled).then(|| entry.at.0.to_string()))?;
            if !enabled {
                let local = "SELECT id FROM account WHERE access_until IS NULL";
                db.conn.execute(&format!("DELETE FROM session WHERE account_id IN ({local})"), [])?;
            }
            ensure_admin_can_sign_in(db.conn)?;
            audit::record(db, &entry.with(None, Some(json!({ "enabled": enabled }))))
        })
        .await
    }

    /// Records a sign-in in progress. Returns false if there are too many. Durable.
    pub async fn begin_sign_in(
        &self,
        key: TokenHash,
        (address, detail): (String, String),
        now: RunningTime,
        lifetime: Duration,
    ) -> Result<bool, StoreError> {
        self.write(Durability::Durable, 1, move |db| {
            db.conn.execute("DELETE FROM sso_pending WHERE expires_at <= ?1", [now.0])?;
            let (from_address, all): (i64, i64) = db.conn.query_row(
                "SELECT count(CASE WHEN address = ?1 THEN 1 END), count(*) FROM sso_pending",
                [&address],
                |row| Ok((row.get(0)?, row.get(1)?)),
            )?;
            if from_address >= MAX_PENDING.0 || all >= MAX_PENDING.1 {
                return Ok(false);
            }
            db.conn.execute(
                "INSERT INTO sso_pending (sha256, address, detail, expires_at) VALUES (?1, ?2, ?3, ?4)",
                (key.0, &address, &detail, now.after(lifetime).0),
            )?;
            Ok(true)
        })
        .await
    }

    /// Removes a sign-in in progress and returns its detail. Succeeds at most once. Durable.
    pub async fn take_sign_in(&self, key: TokenHash, now: RunningTime) -> Result<Option<String>, StoreError> {
        self.write(Durability::Durable, 1, move |db| {
            let sql = "DELETE FROM sso_pending WHERE sha256 = ?1 AND expires_at > ?2 RETURNING detail";
            Ok(db.conn.query_row(sql, (key.0, now.0), |row| row.get(0)).optional()?)
        })
        .await
    }
}

fn apply_settings(db: &Db<'_>, entry: &AuditEntry) -> Result<(), StoreError> {
    identities::apply_to_all(db, entry)?;
    ensure_admin_can_sign_in(db.conn)
}

/// While password login is off, an SSO admin must remain.
pub(crate) fn ensure_admin_can_sign_in(conn: &Connection) -> Result<(), StoreError> {
    let sql = "SELECT NOT EXISTS (SELECT 1 FROM setting WHERE name = ?1) OR EXISTS (
        SELECT 1 FROM account WHERE role = 'admin' AND disabled_at IS NULL AND access_until > 0)";
    let can_sign_in: bool = conn.query_row(sql, [PASSWORD_LOGIN_OFF], |row| row.get(0))?;
    can_sign_in.then_some(()).ok_or(StoreError::LastAdmin)
}

fn put_setting(db: &Db<'_>, name: &str, value: Option<String>) -> Result<(), StoreError> {
    db.conn.execute("DELETE FROM setting WHERE name = ?1", [name])?;
    if let Some(value) = value {
        db.conn.execute("INSERT INTO setting (name, value) VALUES (?1, ?2)", (name, value))?;
    }
    Ok(())
}

fn provider(conn: &Connection) -> Result<Option<Provider>, StoreError> {
    let sql = "SELECT value FROM setting WHERE name = ?1";
    let text: Option<String> = conn.query_row(sql, [PROVIDER], |row| row.get(0)).optional()?;
    text.map(|text| serde_json::from_str(&text).map_err(|_| StoreError::Corrupt("identity provider")))
        .transpose()
}

fn groups(conn: &Connection) -> Result<Vec<Group>, StoreError> {
    let mut select = conn.prepare_cached("SELECT name, role, scope FROM sso_group ORDER BY name")?;
    let rows = select.query_and_then([], |row| {
        Ok(Group {
            name: row.get(0)?,
            role: parse_role(&row.get::<_, String>(1)?)?,
            scope: parse_scope(row.get(2)?)?,
        })
    })?;
    rows.collect()
}

/// A role and its scope, for the audit log.
fn audit_grant((role, scope): &(Role, Option<Scope>)) -> serde_json::Value {
    json!({ "role": role.as_str(), "scope": scope })
}
