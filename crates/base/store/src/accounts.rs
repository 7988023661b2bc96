//! User accounts. The control plane hashes and verifies passwords; sessions are in `crate::sessions`.

pub mod owners;
pub mod sign_in;

use model::{Role, RunningTime, Scope, TokenHash, User, UserId};
use serde_json::{Value, json};

use crate::audit::{self, AuditEntry};
use crate::error::StoreError;
use crate::sql::{Connection, OptionalExtension, Row};
use crate::store::Store;
use crate::version::Expected;
use crate::writer::{Db, Durability};
use crate::{api_tokens, idempotency, value};

/// A user to create.
#[derive(Clone, PartialEq, Eq)]
pub struct NewUser {
    /// Unique login name.
    pub name: String,
    pub role: Role,
    /// `None` means unrestricted. With a scope, the role is at most operator.
    pub scope: Option<Scope>,
    /// The password's hash in PHC form.
    pub password_hash: String,
    pub created_at: RunningTime,
}

/// A partial update of a user; `None` leaves a field unchanged.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct UserChange {
    pub role: Option<Role>,
    /// `Some(None)` means unrestricted. With a scope, the role is at most operator.
    pub scope: Option<Option<Scope>>,
    /// Disabling a user ends their sessions.
    pub disabled: Option<bool>,
    /// The password's hash in PHC form. The user's sessions end.
    pub password_hash: Option<String>,
    /// The session that changed the password, which stays valid.
    pub keep_session: Option<TokenHash>,
}

const COLUMNS: &str = "id, name, role, password_hash, created_at, disabled_at, version, scope";

/// Matches the name under which the user `?1`, or one of the user's API tokens, is recorded as an author.
const BY_USER: &str =
    "IN (SELECT CAST(?1 AS TEXT) UNION SELECT label || '#' || id FROM api_token WHERE created_by = ?1)";

impl Store {
    /// Creates a user. Durable. Returns `StoreError::Exists` if the name is taken.
    pub async fn create_user(&self, new: NewUser, entry: AuditEntry) -> Result<User, StoreError> {
        self.write(Durability::Durable, 1, move |db| {
            let (role, scope) = (Scope::cap(new.role, new.scope.as_ref()), scope_text(new.scope.as_ref()));
            let created = db
                .conn
                .query_row(
                    &format!(
                        "INSERT INTO account (name, role, password_hash, created_at, scope)
                         VALUES (?1, ?2, ?3, ?4, ?5) ON CONFLICT DO NOTHING RETURNING {COLUMNS}"
                    ),
                    (&new.name, role.as_str(), &new.password_hash, new.created_at.0, scope),
                    |row| Ok(user_from_row(row)),
                )
                .optional()?
                .ok_or(StoreError::Exists("a user with this name"))??;
            audit::record(db, &entry.with(None, Some(audit_state(&created))))?;
            Ok(created)
        })
        .await
    }

    pub async fn user_by_name(&self, name: impl Into<String>) -> Result<Option<User>, StoreError> {
        let name = name.into();
        self.read(move |reader| get(&reader.conn, &name)).await
    }

    /// Returns all users, sorted by name.
    pub async fn users(&self) -> Result<Vec<User>, StoreError> {
        self.read(move |reader| {
            let sql = format!("SELECT {COLUMNS} FROM account ORDER BY name");
            let mut statement = reader.conn.prepare_cached(&sql)?;
            let rows = statement.query_map([], |row| Ok(user_from_row(row)))?;
            rows.collect::<Result<Vec<_>, _>>()?.into_iter().collect()
        })
        .await
    }

    /// Updates a user. Durable. Returns `StoreError::Missing` for an unknown user, `StoreError::Changed` on a version
    /// conflict, and `StoreError::LastAdmin` if no admin would remain.
    pub async fn change_user(
        &self,
        name: impl Into<String>,
        change: UserChange,
        expected: Expected,
        entry: AuditEntry,
    ) -> Result<User, StoreError> {
        let name = name.into();
        self.write(Durability::Durable, 1, move |db| {
            let before = get(db.conn, &name)?.ok_or(StoreError::Missing("the user"))?;
            expected.check(before.version, "the user")?;
            let after = apply(db, &before, &change, entry.at)?;
            end_sessions(db, &after, &change)?;
            if after.disabled_at.is_some() || after.role < Role::Operator || after.scope.is_some() {
                revoke_join_tokens(db, &name, &entry)?;
            }
            let mut audit_after = audit_state(&after);
            if change.password_hash.is_some() {
                audit_after["password"] = "changed".into();
            }
            audit::record(db, &entry.with(Some(audit_state(&before)), Some(audit_after)))?;
            Ok(after)
        })
        .await
    }

    /// Deletes a user with their sessions and stored idempotent responses, and revokes their API tokens and unused join
    /// tokens. Durable. Errors as for `change_user`.
    pub async fn delete_user(
        &self,
        name: impl Into<String>,
        expected: Expected,
        entry: AuditEntry,
    ) -> Result<(), StoreError> {
        let name = name.into();
        self.write(Durability::Durable, 1, move |db| {
            let before = get(db.conn, &name)?.ok_or(StoreError::Missing("the user"))?;
            expected.check(before.version, "the user")?;
            api_tokens::revoke_all_for_owner(db, &name, entry.at)?;
            revoke_join_tokens(db, &name, &entry)?;
            idempotency::delete_for_user(db.conn, before.id)?;
            db.conn.execute("DELETE FROM session WHERE account_id = ?1", [before.id.0])?;
            db.conn.execute("DELETE FROM account WHERE id = ?1", [before.id.0])?;
            ensure_admin_remains(db.conn)?;
            audit::record(db, &entry.with(Some(audit_state(&before)), None))
        })
        .await
    }
}

fn apply(db: &Db<'_>, before: &User, change: &UserChange, now: RunningTime) -> Result<User, StoreError> {
    let UserChange { role, scope, disabled, password_hash, keep_session: _ } = change;
    let disabled_at = match disabled {
        Some(true) => before.disabled_at.or(Some(now)),
        Some(false) => None,
        None => before.disabled_at,
    };
    let scope = scope.as_ref().unwrap_or(&before.scope).clone();
    let after = User {
        role: Scope::cap(role.unwrap_or(before.role), scope.as_ref()),
        scope,
        disabled_at,
        password_hash: password_hash.as_ref().unwrap_or(&before.password_hash).clone(),
        version: before.version + 1,
        ..before.clone()
    };
    db.conn.execute(
        "UPDATE account SET role = ?2, disabled_at = ?3, password_hash = ?4, version = ?5, scope = ?6
         WHERE id = ?1",
        (
            after.id.0,
            after.role.as_str(),
            after.disabled_at.map(|at| at.0),
            &after.password_hash,
            value::signed(after.version),
            scope_text(after.scope.as_ref()),
        ),
    )?;
    ensure_admin_remains(db.conn)?;
    Ok(after)
}

fn end_sessions(db: &Db<'_>, user: &User, change: &UserChange) -> Result<(), StoreError> {
    let kept_session = change.keep_session.filter(|_| user.disabled_at.is_none()).map(|hash| hash.0);
    if change.password_hash.is_some() || user.disabled_at.is_some() {
        db.conn.execute(
            "DELETE FROM session WHERE account_id = ?1 AND (sha256 <> ?2 OR ?2 IS NULL)",
            (user.id.0, kept_session),
        )?;
    }
    Ok(())
}

/// Revokes the join tokens of a user that could still add a host, each with an audit entry.
fn revoke_join_tokens(db: &Db<'_>, name: &str, entry: &AuditEntry) -> Result<(), StoreError> {
    let sql = format!(
        "UPDATE join_token SET revoked_at = ?2
         WHERE revoked_at IS NULL AND used_at IS NULL AND expires_at > ?3 AND created_by {BY_USER} RETURNING id"
    );
    let mut update = db.conn.prepare_cached(&sql)?;
    let wall = crate::clock::calendar(db.conn)?.to_wall(entry.at);
    let ids =
        update.query_map((name, entry.at.0, wall.0), |row| row.get(0))?.collect::<Result<Vec<i64>, _>>()?;
    for id in ids {
        audit::record(
            db,
            &AuditEntry { action: "join-token.revoke", ..entry.with_object(format!("join-token/{id}")) },
        )?;
    }
    Ok(())
}

/// Checks the transaction's result. A local admin must remain, for recovery without the identity provider.
fn ensure_admin_remains(conn: &Connection) -> Result<(), StoreError> {
    let sql = "SELECT EXISTS (SELECT 1 FROM account WHERE role = ?1 AND disabled_at IS NULL AND access_until IS NULL)";
    let exists: bool = conn.query_row(sql, [Role::Admin.as_str()], |row| row.get(0))?;
    exists.then_some(()).ok_or(StoreError::LastAdmin)?;
    sign_in::ensure_admin_can_sign_in(conn)
}

/// Returns the user's state for the audit log.
fn audit_state(user: &User) -> Value {
    let mut state = json!({ "role": user.role.as_str(), "disabled": user.disabled_at.is_some() });
    if let Some(scope) = &user.scope {
        state["scope"] = json!(scope);
    }
    state
}

pub(crate) fn scope_text(scope: Option<&Scope>) -> Option<String> {
    scope.map(|scope| json!(scope).to_string())
}

/// Parses a `scope` column. An invalid value is an error, because no scope means unrestricted access.
pub(crate) fn parse_scope(text: Option<String>) -> Result<Option<Scope>, StoreError> {
    text.map(|text| serde_json::from_str(&text).map_err(|_| StoreError::Corrupt("scope"))).transpose()
}

pub(crate) fn parse_role(text: &str) -> Result<Role, StoreError> {
    text.parse().map_err(|_| StoreError::Corrupt("role"))
}

fn get(conn: &Connection, name: &str) -> Result<Option<User>, StoreError> {
    let mut statement = conn.prepare_cached(&format!("SELECT {COLUMNS} FROM account WHERE name = ?1"))?;
    statement.query_row([name], |row| Ok(user_from_row(row))).optional()?.transpose()
}

fn user_from_row(row: &Row<'_>) -> Result<User, StoreError> {
    Ok(User {
        id: UserId(row.get(0)?),
        name: row.get(1)?,
        role: parse_role(&row.get::<_, String>(2)?)?,
        scope: parse_scope(row.get(7)?)?,
        password_hash: row.get(3)?,
        created_at: value::millis(row, 4)?,
        disabled_at: value::optional_millis(row, 5)?,
        version: value::unsigned(row.get(6)?),
    })
}
