-- The parts of a release that variables end up in. The server moves them out of `spec`, and empties `project.source`,
-- when it starts: sealing needs the master key.
ALTER TABLE service_release ADD COLUMN key_id TEXT;
ALTER TABLE service_release ADD COLUMN ciphertext BLOB;

-- What a project was deployed from, sealed. Files that changed no service have no deployment.
CREATE TABLE project_source (
    id            INTEGER PRIMARY KEY AUTOINCREMENT,
    project_id    TEXT    NOT NULL REFERENCES project (id) ON DELETE CASCADE,
    deployment_id INTEGER REFERENCES deployment (id) ON DELETE CASCADE,
    complete      INTEGER NOT NULL,
    key_id        TEXT    NOT NULL,
    ciphertext    BLOB    NOT NULL
);

CREATE INDEX project_source_by_project ON project_source (project_id, id);
CREATE INDEX project_source_by_deployment ON project_source (deployment_id);

-- Build contexts that a redeployment can need. They do not expire.
CREATE TABLE project_source_blob (
    source_id INTEGER NOT NULL REFERENCES project_source (id) ON DELETE CASCADE,
    sha256    TEXT    NOT NULL,
    PRIMARY KEY (source_id, sha256)
) WITHOUT ROWID;

CREATE INDEX project_source_blob_by_sha256 ON project_source_blob (sha256);

CREATE TABLE project_variable (
    project_id TEXT    NOT NULL REFERENCES project (id) ON DELETE CASCADE,
    name       TEXT    NOT NULL,
    key_id     TEXT    NOT NULL,
    ciphertext BLOB    NOT NULL,
    updated_by TEXT    NOT NULL,
    updated_at INTEGER NOT NULL,
    PRIMARY KEY (project_id, name)
) WITHOUT ROWID;

-- Git repositories that the server follows. `settings` and `status` are JSON; the credentials are sealed.
CREATE TABLE git_source (
    name       TEXT    PRIMARY KEY,
    settings   TEXT    NOT NULL,
    status     TEXT    NOT NULL,
    key_id     TEXT    NOT NULL,
    ciphertext BLOB    NOT NULL,
    version    INTEGER NOT NULL
) WITHOUT ROWID;
