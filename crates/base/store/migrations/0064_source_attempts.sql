-- The attempts of a Git source, as JSON. The highest number is the current one.
CREATE TABLE source_attempt (
    source   TEXT    NOT NULL REFERENCES git_source (name) ON DELETE CASCADE,
    number   INTEGER NOT NULL,
    document TEXT    NOT NULL,
    PRIMARY KEY (source, number)
) WITHOUT ROWID;

-- The sources that deploy a preview, and what is known about each, as JSON.
CREATE TABLE preview (
    source   TEXT PRIMARY KEY REFERENCES git_source (name) ON DELETE CASCADE,
    document TEXT NOT NULL
) WITHOUT ROWID;

INSERT INTO preview SELECT name, json_extract(settings, '$.preview') FROM git_source
WHERE json_extract(settings, '$.preview') IS NOT NULL;

-- The commit that counts again if the deployment of the synced one fails late.
INSERT INTO source_attempt
SELECT name, 0, '{"stage":"synced","has_run":true,"commit":"' || json_extract(status, '$.replaced_commit') || '"}'
FROM git_source WHERE json_extract(status, '$.replaced_commit') IS NOT NULL AND json_extract(status, '$.synced_commit') IS NOT NULL;

-- The synced commit, with the deployment that it depends on.
INSERT INTO source_attempt
SELECT name, 1, '{"stage":"synced","has_run":true,"commit":"' || json_extract(status, '$.synced_commit') || '"'
    || coalesce(',"deployment":"' || CASE
        WHEN json_extract(status, '$.state') = 'synced'
            THEN coalesce(json_extract(status, '$.deployment'), json_extract(status, '$.services.deployment'))
        WHEN json_extract(status, '$.deployment') IS NULL
            AND json_extract(status, '$.services.commit') = json_extract(status, '$.synced_commit')
            THEN json_extract(status, '$.services.deployment')
    END || '"', '') || '}'
FROM git_source WHERE json_extract(status, '$.synced_commit') IS NOT NULL;

-- The status becomes the current attempt, whose fields have the same names. A commit that waits with only the sentences
-- of its risks is planned again. SQLite extracts a boolean as a number, and PostgreSQL as a word.
INSERT INTO source_attempt
SELECT name, 2, '{"stage":"' || CASE
        WHEN state = 'waiting' AND json_extract(status, '$.ci.state') <> 'cleared' THEN 'awaiting_ci'
        WHEN state = 'waiting' AND json_extract(status, '$.risks') <> '[]' THEN 'held'
        WHEN state = 'failed' AND ('' || json_extract(status, '$.retry')) IN ('1', 'true') THEN 'refused'
        WHEN state = 'failed' AND json_extract(status, '$.deployment') IS NULL
            AND coalesce(json_extract(status, '$.assignments'), '[]') = '[]' THEN 'refused'
        WHEN state IN ('deploying', 'synced', 'failed', 'superseded') THEN state
        ELSE 'preparing'
    END
    || '","is_rolled_back":' || CASE WHEN json_extract(status, '$.step') = 'rolled back' THEN 'true' ELSE 'false' END
    || ',"approved":' || coalesce(json_extract(status, '$.approved_secrets'), '[]') || ',' || substr(status, 2)
FROM (SELECT name, status, json_extract(status, '$.state') AS state FROM git_source WHERE status <> '{}') stored;
