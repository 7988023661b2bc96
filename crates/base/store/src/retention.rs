//! Deletes history that is older than its retention period, except rows that are in use or needed for a rollback.

use std::time::Duration;

use model::RunningTime;

use crate::error::StoreError;
use crate::store::Store;
use crate::writer::Durability;

/// How long history is kept; `None` is forever.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Retention {
    /// Audit entries.
    pub audit: Option<Duration>,
    /// Service releases, measured from their last use.
    pub releases: Option<Duration>,
    /// Deployments, measured from when they finished.
    pub deployments: Option<Duration>,
    /// Revisions of configurations and connection profiles, from their last use.
    pub revisions: Option<Duration>,
}

// Each statement deletes one batch older than `?1`, so that other writes do not wait long.

/// Deletes old audit entries, except those about access and those covered by `PRUNE_ASSIGNMENT_AUDIT`.
const PRUNE_AUDIT: &str = "DELETE FROM audit WHERE id IN (SELECT id FROM audit WHERE at < ?1
    AND action NOT LIKE 'user.%' AND action NOT LIKE 'token.%' AND action NOT LIKE 'webhook.%'
    AND action NOT LIKE 'approval-rule.%' AND action NOT LIKE 'backup-target.%' AND action NOT LIKE 'alert-channel.%'
    AND action NOT IN ('assignment.set-revision', 'assignment.done') LIMIT 2000)";

/// Deletes the audit entries that `PRUNE_REVISIONS` uses to find when a revision was last assigned.
const PRUNE_ASSIGNMENT_AUDIT: &str = "DELETE FROM audit WHERE id IN (SELECT id FROM audit WHERE at < ?1
    AND action IN ('assignment.set-revision', 'assignment.done') LIMIT 2000)";

// `undoable.since` is a project's oldest deployment that still has a backup. An undo of it reads all later ones.

/// Keeps the newest release, so that numbers are never reused, those that an undo returns to, and those of a project in
/// the trash. A Git source compares its last release with the running one to detect an override. The last condition
/// keeps the default rollback target.
const PRUNE_RELEASES: &str = "DELETE FROM service_release WHERE id IN (
    WITH undoable AS (SELECT project_id, min(id) AS since FROM deployment
        WHERE id IN (SELECT CAST(json_extract(document, '$.deployment') AS BIGINT) FROM volume_backup) GROUP BY project_id)
    SELECT l.id FROM service_release l
    WHERE EXISTS (SELECT 1 FROM service_release n
        WHERE n.service_id = l.service_id AND n.number > l.number AND n.created_at < ?1)
    AND l.id NOT IN (
        SELECT coalesce(s.current, '') FROM service s
        UNION SELECT release_id FROM replica
        UNION SELECT coalesce(json_extract(details, '$.release_id'), '') FROM task WHERE finished_at IS NULL
        UNION SELECT coalesce(i.from_release, '') FROM deployment_item i JOIN deployment d ON d.id = i.deployment_id
            WHERE d.finished_at >= ?1
        UNION SELECT coalesce(i.to_release, '') FROM deployment_item i JOIN deployment d ON d.id = i.deployment_id
            WHERE d.finished_at >= ?1
        UNION SELECT coalesce(i.from_release, '') FROM deployment_item i JOIN deployment d ON d.id = i.deployment_id
            JOIN undoable u ON u.project_id = d.project_id WHERE d.id >= u.since)
    AND (l.service_id, l.number) NOT IN (
        SELECT service_id, max(number) FROM service_release WHERE author LIKE 'source/%' GROUP BY service_id)
    AND l.service_id NOT IN (
        SELECT i.service_id FROM deployment_item i JOIN deployment d ON d.id = i.deployment_id WHERE d.finished_at IS NULL)
    AND l.service_id NOT IN (SELECT s.id FROM service s JOIN trash t ON t.id = s.project_id)
    AND (l.service_id, l.number) NOT IN (
        SELECT g.service_id, max(g.number) FROM service_release g JOIN service s ON s.id = g.service_id
        LEFT JOIN service_release c ON c.id = s.current
        WHERE (c.id IS NULL OR g.number < c.number)
            AND coalesce(CAST(json_extract(g.spec, '$.scale.count') AS BIGINT), 1) > 0
            AND g.id IN (SELECT i.to_release FROM deployment_item i JOIN deployment d ON d.id = i.deployment_id
                WHERE d.state = 'done')
        GROUP BY g.service_id)
    LIMIT 500)";

/// A removed service is kept only for a rollback. Its releases go with it.
const PRUNE_SERVICES: &str =
    "DELETE FROM service WHERE id IN (SELECT id FROM service WHERE removed_at < ?1 LIMIT 20)";

/// Keeps each release's first successful deployment, which marks it as a rollback target, for as long as the release
/// exists. Also keeps the deployments that hold a project's current source, those that an undo reverts, and the one
/// whose source it returns to.
const PRUNE_DEPLOYMENTS: &str = "DELETE FROM deployment WHERE id IN (
    WITH undoable AS (SELECT project_id, min(id) AS since FROM deployment
        WHERE id IN (SELECT CAST(json_extract(document, '$.deployment') AS BIGINT) FROM volume_backup) GROUP BY project_id)
    SELECT id FROM deployment WHERE finished_at < ?1
    AND id NOT IN (
        SELECT max(id) FROM deployment GROUP BY project_id
        UNION SELECT max(d.id) FROM deployment d JOIN project_source s ON s.deployment_id = d.id
            WHERE d.state IN ('done', 'failed') GROUP BY d.project_id
        UNION SELECT d.id FROM deployment d
            JOIN undoable u ON u.project_id = d.project_id WHERE d.id >= u.since
        UNION SELECT max(d.id) FROM deployment d JOIN project_source s ON s.deployment_id = d.id
            JOIN undoable u ON u.project_id = d.project_id WHERE d.id < u.since AND d.state IN ('done', 'failed') GROUP BY d.project_id
        UNION SELECT min(d.id) FROM deployment d JOIN deployment_item i ON i.deployment_id = d.id
            JOIN service_release l ON l.id = i.to_release WHERE d.state = 'done' GROUP BY l.id)
    LIMIT 500)";

/// Keeps each assignment's rollback target, the revision before the assigned one, and the revisions of a configuration
/// that is paired with builds. Package versions are only removed manually.
const PRUNE_REVISIONS: &str = "DELETE FROM config_revision WHERE id IN (
    SELECT r.id FROM config_revision r JOIN config c ON c.id = r.config_id WHERE c.kind <> 'package'
    AND c.id NOT IN (SELECT config_id FROM assignment WHERE pairing IS NOT NULL)
    AND EXISTS (SELECT 1 FROM config_revision n WHERE n.config_id = r.config_id AND n.number > r.number AND n.created_at < ?1)
    AND r.id NOT IN (
        SELECT p.id FROM assignment a JOIN config_revision u ON u.id IN (a.settled_revision, a.target_revision)
            JOIN config_revision p ON p.config_id = u.config_id AND p.number IN (u.number, u.number - 1)
        UNION SELECT max(h.revision_id) FROM assignment_history h JOIN assignment a ON a.id = h.assignment_id
            WHERE h.revision_id < coalesce(a.target_revision, a.settled_revision) GROUP BY a.id
        UNION SELECT revision_id FROM assignment_grant
        UNION SELECT coalesce(previous_revision, 0) FROM assignment_grant
        UNION SELECT revision_id FROM agent_override
        UNION SELECT revision_id FROM agent_baseline
        UNION SELECT coalesce(revision_id, 0) FROM agent_config
        UNION SELECT coalesce(revision_id, 0) FROM agent_slot
        UNION SELECT p.id FROM assignment a JOIN audit e ON e.object = 'assignment/' || CAST(a.id AS TEXT)
            JOIN config_revision p ON p.config_id = a.config_id AND p.number IN (
                CAST(json_extract(e.before, '$.revision') AS BIGINT), CAST(json_extract(e.before, '$.settled_revision') AS BIGINT))
            WHERE e.at >= ?1 AND e.action IN ('assignment.set-revision', 'assignment.done'))
    AND r.hash NOT IN (SELECT remote_config_hash FROM agent WHERE remote_config_hash IS NOT NULL)
    LIMIT 100)";

impl Store {
    /// Deletes history that is older than its retention period.
    pub async fn prune_history(&self, retention: Retention, now: RunningTime) -> Result<(), StoreError> {
        let Retention { audit, releases, deployments, revisions } = retention;
        let assignment_audit = audit.and(audit.max(revisions));
        let all = [
            (PRUNE_SERVICES, releases),
            (PRUNE_RELEASES, releases),
            (PRUNE_DEPLOYMENTS, deployments),
            (PRUNE_REVISIONS, revisions),
            (PRUNE_AUDIT, audit),
            (PRUNE_ASSIGNMENT_AUDIT, assignment_audit),
        ];
        for (sql, period) in all {
            let Some(before) = period.map(|it| now.before(it).0) else { continue };
            while self
                .write(Durability::WriteBehind, 1, move |db| Ok(db.conn.execute(sql, [before])?))
                .await?
                > 0
            {}
        }
        Ok(())
    }
}
