//! Rules that trust the tokens of a CI system, and the API tokens that they issue.

use std::collections::BTreeMap;
use std::time::Duration;

use model::{Role, Scope, TokenHash};
use serde_json::json;

use crate::accounts::{parse_role, parse_scope, scope_text};
use crate::audit::{self, AuditEntry};
use crate::clock::calendar;
use crate::error::StoreError;
use crate::sql::OptionalExtension;
use crate::store::Store;
use crate::value;
use crate::writer::Durability;

/// How long an issued token stays in the list after it has expired.
const EXPIRED_TOKEN_RETENTION: Duration = Duration::from_secs(7 * 86_400);

/// Which CI jobs get a token, and what it allows.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CiRule {
    /// The rule name that CI jobs request.
    pub name: String,
    /// The CI system's issuer URL.
    pub issuer: String,
    /// The audience that a job's token must have.
    pub audience: String,
    /// A pattern for each claim that must match.
    pub claims: BTreeMap<String, String>,
    /// The role of issued tokens.
    pub role: Role,
    /// The scope of issued tokens.
    pub scope: Option<Scope>,
    /// The lifetime of issued tokens.
    pub lifetime: Duration,
    /// The user who owns issued tokens.
    pub owner: String,
}

impl Store {
    /// All rules, by name.
    pub async fn ci_rules(&self) -> Result<Vec<CiRule>, StoreError> {
        self.read(|reader| {
            let mut select = reader.conn.prepare_cached(
                "SELECT r.name, r.issuer, r.audience, r.claims, r.role, r.scope, r.lifetime, a.name
                 FROM ci_rule r JOIN account a ON a.id = r.account_id ORDER BY r.name",
            )?;
            let rows = select.query_and_then([], |row| {
                let claims = serde_json::from_str(&row.get::<_, String>(3)?);
                Ok(CiRule {
                    name: row.get(0)?,
                    issuer: row.get(1)?,
                    audience: row.get(2)?,
                    claims: claims.map_err(|_| StoreError::Corrupt("CI rule"))?,
                    role: parse_role(&row.get::<_, String>(4)?)?,
                    scope: parse_scope(row.get(5)?)?,
                    lifetime: Duration::from_secs(value::unsigned(row.get(6)?)),
                    owner: row.get(7)?,
                })
            })?;
            rows.collect()
        })
        .await
    }

    /// Creates a rule. Durable. [`StoreError::Exists`] if the name is taken.
    pub async fn create_ci_rule(&self, rule: CiRule, entry: AuditEntry) -> Result<(), StoreError> {
        self.write(Durability::Durable, 1, move |db| {
            let CiRule { name, issuer, audience, claims, role, scope, lifetime, owner } = &rule;
            let (claims, scope) = (json!(claims).to_string(), scope_text(scope.as_ref()));
            let created = db.conn.execute(
                "INSERT INTO ci_rule (name, issuer, audience, claims, role, scope, lifetime, account_id)
                 VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, (SELECT id FROM account WHERE name = ?8)) ON CONFLICT DO NOTHING",
                (name, issuer, audience, claims, role.as_str(), scope, value::signed(lifetime.as_secs()), owner),
            )?;
            if created == 0 {
                return Err(StoreError::Exists("a CI rule with this name"));
            }
            audit::record(db, &entry)
        })
        .await
    }

    /// Removes a rule and revokes its tokens. Durable.
    pub async fn delete_ci_rule(&self, name: String, entry: AuditEntry) -> Result<(), StoreError> {
        self.write(Durability::Durable, 1, move |db| {
            if db.conn.execute("DELETE FROM ci_rule WHERE name = ?1", [&name])? == 0 {
                return Err(StoreError::Missing("the CI rule"));
            }
            db.conn.execute(
                "UPDATE api_token SET revoked_at = ?2 WHERE ci_rule = ?1 AND revoked_at IS NULL AND expires_at > ?3",
                (&name, entry.at.0, calendar(db.conn)?.to_wall(entry.at).0),
            )?;
            audit::record(db, &entry)
        })
        .await
    }

    /// Issues an API token under a rule. Returns false if the rule has changed or its owner has no access. Durable.
    pub async fn issue_ci_token(
        &self,
        rule: CiRule,
        hash: TokenHash,
        entry: AuditEntry,
    ) -> Result<bool, StoreError> {
        self.write(Durability::Durable, 1, move |db| {
            let (now, claims) = (calendar(db.conn)?.to_wall(entry.at), json!(rule.claims).to_string());
let until = now.after(rule.lifetime);
            let id = db.conn.query_row(
                "INSERT INTO api_token (label, role, scope, sha256, created_by, created_at, expires_at, ci_rule)
                 SELECT 'ci:' || r.name, r.role, r.scope, ?2, a.name, ?3, ?4, r.name
                 FROM ci_rule r JOIN account a ON a.id = r.account_id
                 WHERE r.name = ?1 AND r.issuer = ?5 AND r.audience = ?6 AND r.claims = ?7 AND a.disabled_at IS NULL
                     AND (a.access_until IS NULL OR a.access_until > ?8)
                 RETURNING id",
                (&rule.name, hash.0, entry.at.0, until.0, &rule.issuer, &rule.audience, claims, now.0),
                |row| row.get::<_, i64>(0),
            );
            let Some(id) = id.optional()? else { return Ok(false) };
            // After the insert, so that SQLite never reuses an ID that the audit log names.
            let sql = "DELETE FROM api_token WHERE ci_rule IS NOT NULL AND expires_at < ?1";
            db.conn.execute(sql, [now.before(EXPIRED_TOKEN_RETENTION).0])?;
            audit::record(db, &entry.with_object(format!("api-token/{id}")))?;
            Ok(true)
        })
        .await
    }
}
