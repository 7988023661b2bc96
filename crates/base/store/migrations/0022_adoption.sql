-- A host's named volumes and foreign containers as it last reported them, so that they count while it is offline.
CREATE TABLE host_inventory (
    host_id   TEXT PRIMARY KEY REFERENCES host (id) ON DELETE CASCADE,
    inventory TEXT NOT NULL
) WITHOUT ROWID;

-- Projects that were taken over from Docker Compose.
CREATE TABLE adoption (
    project_id TEXT PRIMARY KEY REFERENCES project (id) ON DELETE CASCADE,
    host_id    TEXT NOT NULL REFERENCES host (id) ON DELETE CASCADE,
    spec       TEXT NOT NULL
) WITHOUT ROWID;

CREATE INDEX adoption_by_host ON adoption (host_id);
