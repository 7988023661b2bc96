-- The revisions that an assignment has run and has not been rolled back from.
CREATE TABLE assignment_history (
    assignment_id BIGINT NOT NULL REFERENCES assignment (id) ON DELETE CASCADE,
    revision_id   BIGINT NOT NULL REFERENCES config_revision (id) ON DELETE CASCADE,
    PRIMARY KEY (assignment_id, revision_id)
);

-- The audit log is the only evidence of earlier rollouts. An assignment without any has no default rollback target.
INSERT INTO assignment_history (assignment_id, revision_id)
SELECT DISTINCT a.id, r.id FROM assignment a
JOIN audit e ON e.object = 'assignment/' || a.id AND e.action = 'assignment.done'
    AND json_extract(e.after, '$.revision') = json_extract(e.after, '$.settled_revision')
JOIN config_revision r ON r.config_id = a.config_id AND r.number = CAST(json_extract(e.after, '$.revision') AS BIGINT)
WHERE NOT EXISTS (
    SELECT 1 FROM audit l WHERE l.object = e.object AND l.id > e.id AND l.action = 'assignment.set-revision'
        AND CAST(json_extract(l.after, '$.revision') AS BIGINT) < r.number);
