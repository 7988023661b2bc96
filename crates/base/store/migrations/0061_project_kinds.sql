-- What each project is for. One without a row is production, and nobody has stated that.
CREATE TABLE project_kind (
    project_id        TEXT PRIMARY KEY REFERENCES project (id) ON DELETE CASCADE,
    kind              TEXT,
    production        TEXT,
    password_hash     TEXT,
    exemption         TEXT,
    has_unlocked_data INTEGER NOT NULL DEFAULT 0
) WITHOUT ROWID;

CREATE TRIGGER project_kind_inserted AFTER INSERT ON project_kind BEGIN
    INSERT INTO hosting_change (subject) SELECT NEW.project_id; END;
CREATE TRIGGER project_kind_updated AFTER UPDATE ON project_kind BEGIN
    INSERT INTO hosting_change (subject) SELECT OLD.project_id UNION SELECT NEW.project_id; END;
CREATE TRIGGER project_kind_deleted AFTER DELETE ON project_kind BEGIN
    INSERT INTO hosting_change (subject) SELECT OLD.project_id; END;

-- Until this schema, the name was what made a project a copy or a preview.
INSERT INTO project_kind (project_id, kind, production)
SELECT p.id, 'copy', (SELECT max(c.project) FROM project_copy c WHERE json_extract(c.document, '$.layout.name') = p.name)
FROM project p WHERE p.name LIKE '%.copy-%';

-- The infix is in two parts, because two hyphens would begin a comment for PostgreSQL's translation.
INSERT INTO project_kind (project_id, kind, production)
SELECT p.id, 'preview', (
    SELECT max(json_extract(parent.settings, '$.project')) FROM git_source s
    JOIN git_source parent ON parent.name = json_extract(s.settings, '$.preview.parent') WHERE s.name = p.name)
FROM project p WHERE p.name LIKE ('%-' || '-preview-%') AND p.name NOT LIKE ('%-' || '-preview-variables')
ON CONFLICT DO NOTHING;

INSERT INTO project_kind (project_id, kind, production)
SELECT p.id, 'staging', json_extract(parent.settings, '$.project') FROM git_source s
JOIN project p ON p.name = json_extract(s.settings, '$.project')
LEFT JOIN git_source parent ON parent.name = json_extract(s.settings, '$.staging_of')
WHERE json_extract(s.settings, '$.staging_of') IS NOT NULL
ON CONFLICT DO NOTHING;

-- The preview of a staging belongs to that staging's production.
UPDATE project_kind SET production = coalesce((
    SELECT k.production FROM project p JOIN project_kind k ON k.project_id = p.id
    WHERE p.name = project_kind.production AND k.kind = 'staging'), production)
WHERE kind <> 'copy';

-- Beside a production that turns clients away, they go on answering as they do until a person decides.
UPDATE project_kind SET exemption = 'pending' WHERE kind <> 'copy' AND production IN (
    SELECT p.name FROM project p JOIN (
        SELECT project_id, name FROM project_domain UNION
        SELECT s.project_id, m.name FROM manual_domain m JOIN service s ON s.id = m.service_id
    ) d ON d.project_id = p.id
    JOIN domain_rules r ON r.name = d.name OR (r.name LIKE '*.%' AND d.name LIKE ('%' || substr(r.name, 2)))
    WHERE json_extract(r.spec, '$.access.users') <> '{}' OR json_extract(r.spec, '$.access.allow') <> '[]'
        OR json_extract(r.spec, '$.access.forward_auth') IS NOT NULL);

-- So does a staging into which another project's backup was restored.
UPDATE project_kind SET has_unlocked_data = 1 WHERE kind = 'staging' AND project_id IN (
    SELECT p.id FROM project p JOIN volume_restore r ON r.project = p.name,
        json_each(json_extract(r.document, '$.items')) i
    WHERE json_extract(r.document, '$.state') = 'succeeded'
        AND CAST(json_extract(r.document, '$.created_at') AS INTEGER) >= p.created_at
        AND EXISTS (SELECT 1 FROM volume_backup b WHERE b.id = json_extract(i.value, '$.backup') AND b.project <> p.name));
