//! Users of the identity provider. Each has an account whose role and scope follow from the user's groups, and whose
//! sessions and API tokens work only until `access_until`.

use model::{Role, RunningTime, Scope, User, UserId, WallTime};
use serde_json::json;

use super::{Group, Provider, audit_grant, groups, provider};
use crate::accounts;
use crate::audit::{self, AuditEntry};
use crate::error::StoreError;
use crate::sql::{Connection, Params};
use crate::store::Store;
use crate::value;
use crate::writer::{Db, Durability};

/// A user of the provider.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Identity {
    pub user: UserId,
    pub name: String,
    pub issuer: String,
    /// The provider's ID of the user.
    pub subject: String,
    /// The groups at the last confirmation.
    pub groups: Vec<String>,
    /// The sealed refresh token.
    pub refresh_token: Option<Vec<u8>>,
    /// The last sign-in.
    pub signed_in_at: RunningTime,
    /// When the provider last confirmed the user.
    pub confirmed_at: RunningTime,
    /// When access ends without another confirmation; 0 if it was revoked.
    pub access_until: WallTime,
    /// Why access was revoked, or why the last check failed.
    pub error: Option<String>,
}

/// A sign-in that the provider has confirmed.
#[derive(Debug, Clone)]
pub struct SignIn {
    pub issuer: String,
    /// The provider's ID of the user.
    pub subject: String,
    /// Names for a new account; the first free one is used.
    pub names: Vec<String>,
    pub groups: Vec<String>,
    /// The sealed refresh token.
    pub refresh_token: Option<Vec<u8>>,
}

/// The result of checking a user with the provider.
#[derive(Debug, Clone)]
pub enum IdentityCheck {
    /// The provider replaced the refresh token with this sealed one.
    Rotated(Vec<u8>),
    /// The user is active and has these groups.
    Confirmed(Vec<String>),
    /// The provider no longer accepts the user.
    Refused(String),
    /// The provider returned no usable response.
    Failed(String),
}

impl Store {
    /// All users of a provider, by name.
    pub async fn sso_identities(&self) -> Result<Vec<Identity>, StoreError> {
        self.read(|reader| select(&reader.conn, "1 = 1", [])).await
    }

    /// Returns the users last checked before `due` who have a valid session, API token, CI rule or Git source at `now`.
    pub async fn sso_identities_due(
        &self,
        due: RunningTime,
        now: WallTime,
    ) -> Result<Vec<Identity>, StoreError> {
        let condition = "i.checked_at <= ?1 AND i.refresh_token IS NOT NULL
            AND a.disabled_at IS NULL AND (
            a.id IN (SELECT account_id FROM session WHERE expires_at > ?2 UNION SELECT account_id FROM ci_rule
                UNION SELECT account_id FROM ownership WHERE kind = 'source')
            OR a.name IN (SELECT created_by FROM api_token
                WHERE revoked_at IS NULL AND (expires_at IS NULL OR expires_at > ?2)))";
        self.read(move |reader| select(&reader.conn, condition, (due.0, now.0))).await
    }

    /// Creates or updates the account of an issuer and subject. `None` if no group gives access, in which case an
    /// existing account loses it. Durable.
    pub async fn sso_sign_in(&self, new: SignIn, entry: AuditEntry) -> Result<Option<User>, StoreError> {
        self.write(Durability::Durable, 1, move |db| {
            let (provider, mapped) = (provider(db.conn)?, groups(db.conn)?);
            let find = || select(db.conn, "i.issuer = ?1 AND i.subject = ?2", (&new.issuer, &new.subject));
            if find()?.is_empty() {
                let Some(grant) = grant(&mapped, &new.groups) else { return Ok(None) };
                create(db, &new, &grant, &entry)?;
            }
            db.conn.execute(
                "UPDATE sso_identity SET group_names = ?3, refresh_token = coalesce(?4, refresh_token),
                     signed_in_at = ?5, confirmed_at = ?5, checked_at = ?5, error = NULL
                 WHERE issuer = ?1 AND subject = ?2",
                (&new.issuer, &new.subject, json!(new.groups).to_string(), &new.refresh_token, entry.at.0),
            )?;
            let identity = find()?.pop().ok_or(StoreError::Missing("the user"))?;
            match apply(db, &identity, (provider.as_ref(), &mapped), &entry)? {
                true => accounts::get(db.conn, &identity.name),
                false => Ok(None),
            }
        })
        .await
    }

    /// Records a check that began at `entry.at`, unless the user has signed in again or lost access since `checked`
    /// was read. Returns whether the user's rights changed. Durable.
    pub async fn record_sso_check(
        &self,
        checked: &Identity,
        check: IdentityCheck,
        entry: AuditEntry,
    ) -> Result<bool, StoreError> {
        let (id, signed_in_at) = (checked.user.0, checked.signed_in_at.0);
        self.write(Durability::Durable, 1, move |db| {
            let condition = "a.id = ?1 AND i.signed_in_at = ?2 AND a.access_until > 0";
            let Some(identity) = select(db.conn, condition, (id, signed_in_at))?.pop() else {
                return Ok(false);
            };
            let version = || accounts::get(db.conn, &identity.name).map(|it| it.map(|it| it.version));
            let before = version()?;
            let update =
                |set: &str| format!("UPDATE sso_identity SET checked_at = ?2, {set} WHERE account_id = ?1");
            match &check {
                IdentityCheck::Rotated(token) => {
                    db.conn.execute(&update("refresh_token = ?3"), (id, entry.at.0, token))?;
                }
                IdentityCheck::Failed(error) => {
                    db.conn.execute(&update("error = ?3"), (id, entry.at.0, error))?;
                }
                IdentityCheck::Refused(reason) => end_access(db, &identity, reason, &entry)?,
                IdentityCheck::Confirmed(names) => {
                    let sql = update("confirmed_at = ?2, group_names = ?3, error = NULL");
                    db.conn.execute(&sql, (id, entry.at.0, json!(names).to_string()))?;
                    let identity =
                        Identity { groups: names.clone(), confirmed_at: entry.at, ..identity.clone() };
                    apply(db, &identity, (provider(db.conn)?.as_ref(), &groups(db.conn)?), &entry)?;
                }
            }
            Ok(version()? != before)
        })
        .await
    }
}

/// Applies changed settings to all users who have access.
pub(super) fn apply_to_all(db: &Db<'_>, entry: &AuditEntry) -> Result<(), StoreError> {
    let (provider, mapped) = (provider(db.conn)?, groups(db.conn)?);
    for identity in select(db.conn, "a.access_until > 0", [])? {
        apply(db, &identity, (provider.as_ref(), &mapped), entry)?;
    }
    Ok(())
}

/// The highest role among a user's groups, within the scopes of the groups that give it.
fn grant(mapped: &[Group], names: &[String]) -> Option<(Role, Option<Scope>)> {
    let user_groups = || mapped.iter().filter(|group| names.contains(&group.name));
    let role = user_groups().map(|group| group.role).max()?;
    let mut best = user_groups().filter(|group| group.role == role);
    Some((role, best.try_fold(Scope::default(), |all, group| Some(all.union(group.scope.as_ref()?)))))
}

fn create(
    db: &Db<'_>,
    new: &SignIn,
    grant: &(Role, Option<Scope>),
    entry: &AuditEntry,
) -> Result<(), StoreError> {
    for name in &new.names {
        let created = db.conn.execute(
            "INSERT INTO account (name, role, scope, password_hash, created_at, access_until)
             VALUES (?1, ?2, ?3, '', ?4, 0) ON CONFLICT DO NOTHING",
            (name, grant.0.as_str(), accounts::scope_text(grant.1.as_ref()), entry.at.0),
        )?;
        if created > 0 {
            db.conn.execute(
                "INSERT INTO sso_identity (account_id, issuer, subject, group_names, signed_in_at, confirmed_at,
                     checked_at) SELECT id, ?2, ?3, '[]', 0, 0, 0 FROM account WHERE name = ?1",
                (name, &new.issuer, &new.subject),
            )?;
            let mut after = audit_grant(grant);
            after["issuer"] = json!(new.issuer);
            after["subject"] = json!(new.subject);
            let entry = AuditEntry { action: "user.create", ..entry.with_object(format!("user/{name}")) };
            return audit::record(db, &entry.with(None, Some(after)));
        }
    }
    Err(StoreError::Exists("a user with this name"))
}

/// Updates an account's role and scope from its groups. Returns whether it has access.
fn apply(
    db: &Db<'_>,
    identity: &Identity,
    (provider, mapped): (Option<&Provider>, &[Group]),
    entry: &AuditEntry,
) -> Result<bool, StoreError> {
    let Some(provider) = provider.filter(|it| it.issuer == identity.issuer) else {
        return end_access(db, identity, "the user's provider is no longer configured", entry)
            .map(|()| false);
    };
    let Some(after) = grant(mapped, &identity.groups) else {
        return end_access(db, identity, "none of the user's groups gives access", entry).map(|()| false);
    };
    let confirmed_at = crate::clock::calendar(db.conn)?.to_wall(identity.confirmed_at);
    let (id, until) = (identity.user.0, confirmed_at.after(provider.outage_limit));
    db.conn.execute("UPDATE account SET access_until = ?2 WHERE id = ?1", (id, until.0))?;
    let user = accounts::get(db.conn, &identity.name)?.ok_or(StoreError::Missing("the user"))?;
    let before = (user.role, user.scope);
    if before != after {
        db.conn.execute(
            "UPDATE account SET role = ?2, scope = ?3, version = version + 1 WHERE id = ?1",
            (id, after.0.as_str(), accounts::scope_text(after.1.as_ref())),
        )?;
        let entry =
            AuditEntry { action: "user.change", ..entry.with_object(format!("user/{}", identity.name)) };
        if after.0 < Role::Operator || after.1.is_some() {
            accounts::revoke_join_tokens(db, &identity.name, &entry)?;
        }
        audit::record(db, &entry.with(Some(audit_grant(&before)), Some(audit_grant(&after))))?;
    }
    Ok(true)
}

/// Ends the user's sessions, and suspends the user's API tokens until the next sign-in.
fn end_access(db: &Db<'_>, identity: &Identity, reason: &str, entry: &AuditEntry) -> Result<(), StoreError> {
    let id = identity.user.0;
    let sql = "UPDATE sso_identity SET refresh_token = NULL, error = ?2 WHERE account_id = ?1";
    db.conn.execute(sql, (id, reason))?;
    if identity.access_until.0 == 0 {
        return Ok(());
    }
    db.conn.execute("UPDATE account SET access_until = 0, version = version + 1 WHERE id = ?1", [id])?;
    db.conn.execute("DELETE FROM session WHERE account_id = ?1", [id])?;
    let entry =
        AuditEntry { action: "user.end-access", ..entry.with_object(format!("user/{}", identity.name)) };
    accounts::revoke_join_tokens(db, &identity.name, &entry)?;
    audit::record(db, &entry.with(None, Some(json!({ "reason": reason }))))
}

fn select(conn: &Connection, condition: &str, params: impl Params) -> Result<Vec<Identity>, StoreError> {
    let mut select = conn.prepare_cached(&format!(
        "SELECT a.id, a.name, i.issuer, i.subject, i.group_names, i.refresh_token, i.signed_in_at, i.confirmed_at,
             a.access_until, i.error
         FROM sso_identity i JOIN account a ON a.id = i.account_id WHERE {condition} ORDER BY a.name"
    ))?;
    let rows = select.query_and_then(params, |row| {
        Ok(Identity {
            user: UserId(row.get(0)?),
            name: row.get(1)?,
            issuer: row.get(2)?,
            subject: row.get(3)?,
            groups: serde_json::from_str(&row.get::<_, String>(4)?)
                .map_err(|_| StoreError::Corrupt("group list"))?,
            refresh_token: row.get(5)?,
            signed_in_at: value::millis(row, 6)?,
            confirmed_at: value::millis(row, 7)?,
            access_until: value::wall_time(row, 8)?,
            error: row.get(9)?,
        })
    })?;
    rows.collect()
}
