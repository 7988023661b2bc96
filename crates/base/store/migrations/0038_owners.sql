-- Who answers for each object that keeps acting or granting access.
CREATE TABLE ownership (
    kind       TEXT NOT NULL,
    name       TEXT NOT NULL,
    -- The user who made it or took it over. The name outlives the account.
    created_by TEXT NOT NULL,
    account_id BIGINT REFERENCES account (id) ON DELETE SET NULL,
    PRIMARY KEY (kind, name)
);

INSERT INTO ownership (kind, name, created_by)
SELECT latest.kind, latest.name, coalesce(t.created_by, a.actor) FROM (
    SELECT kind, name, max(id) AS id FROM (
        SELECT id, substr(action, 1, instr(action, '.') - 1) AS kind, substr(object, instr(object, '/') + 1) AS name
        FROM audit
        WHERE (action = 'user.change' AND after LIKE '%"password"%') OR action IN (
            'user.create', 'user.change-password', 'user.delete', 'token.create', 'approval-rule.create',
            'approval-rule.delete', 'alert-channel.create', 'alert-channel.delete', 'backup-schedule.set',
            'backup-schedule.delete', 'backup-target.set', 'backup-target.delete', 'registry.set', 'registry.remove',
            'silence.create', 'silence.delete', 'source.set', 'source.remove', 'sso-group.set', 'sso-group.delete',
            'sso-provider.set', 'sso-provider.delete', 'webhook.create', 'webhook.delete')
    ) events GROUP BY kind, name
) latest
JOIN audit a ON a.id = latest.id
LEFT JOIN api_token t ON a.actor_kind = 'token' AND t.label || '#' || t.id = a.actor
WHERE a.actor_kind <> 'system' AND a.action NOT LIKE '%.delete' AND a.action NOT LIKE '%.remove';

-- The audit entries of these may have expired.
INSERT INTO ownership (kind, name, created_by)
SELECT kind, name, '' FROM (
    SELECT 'source' AS kind, name FROM git_source
    UNION ALL SELECT 'sso-group', name FROM sso_group
    UNION ALL SELECT 'backup-schedule', id FROM backup_schedule
    UNION ALL SELECT 'registry', registry FROM registry_credential
) stored WHERE NOT EXISTS (SELECT 1 FROM ownership o WHERE o.kind = stored.kind AND o.name = stored.name);

-- An upgrade suspends nothing: the oldest local admin inherits from users who have lost the role, and inherits the
-- sources of users whose session at the identity provider may have ended unnoticed.
UPDATE ownership SET account_id = coalesce(
    (SELECT a.id FROM account a
     WHERE a.name = ownership.created_by AND a.disabled_at IS NULL AND coalesce(a.access_until, 1) > 0
         AND (a.access_until IS NULL OR ownership.kind <> 'source')
         AND (a.role = 'admin' OR (a.role = 'operator' AND ownership.kind IN ('token', 'silence', 'backup-schedule')))),
    (SELECT min(a.id) FROM account a WHERE a.role = 'admin' AND a.disabled_at IS NULL AND a.access_until IS NULL));

UPDATE ownership SET created_by = (SELECT a.name FROM account a WHERE a.id = ownership.account_id)
WHERE created_by = '' AND account_id IS NOT NULL;

-- What a source may deploy, as JSON. NULL: everything.
ALTER TABLE git_source ADD COLUMN scope TEXT;
