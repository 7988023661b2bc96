-- Schema 33: what hosts were last sent, and the effects that people have confirmed. Nothing here references a project,
-- because these rows must outlive one that is deleted by mistake.

-- A project's part of the last desired state of a host, as sealed JSON.
CREATE TABLE sent_project (
    project_id TEXT NOT NULL,
    host_id    TEXT NOT NULL REFERENCES host (id) ON DELETE CASCADE,
    key_id     TEXT NOT NULL,
    ciphertext BLOB NOT NULL,
    PRIMARY KEY (project_id, host_id)
);

-- Copies of the rows of project_file that sent_project refers to.
CREATE TABLE sent_file (
    id         TEXT   PRIMARY KEY,
    project_id TEXT   NOT NULL,
    kind       TEXT   NOT NULL,
    name       TEXT   NOT NULL,
    number     BIGINT NOT NULL,
    sha256     BLOB   NOT NULL,
    size_bytes BIGINT NOT NULL,
    key_id     TEXT   NOT NULL,
    ciphertext BLOB   NOT NULL,
    created_by TEXT   NOT NULL,
    created_at BIGINT NOT NULL
);

-- A row is deleted once every host has been sent its effect.
CREATE TABLE confirmed_effect (
    project_id TEXT NOT NULL,
    effect     TEXT NOT NULL,
    PRIMARY KEY (project_id, effect)
);

INSERT INTO confirmed_effect (project_id, effect)
SELECT DISTINCT project_id, '"any"' FROM deployment WHERE state = 'running';

-- A host that is ahead of the database.
CREATE TABLE host_hold (
    host_id     TEXT   PRIMARY KEY REFERENCES host (id) ON DELETE CASCADE,
    since       BIGINT NOT NULL,
    discarded   BIGINT NOT NULL,
    -- JSON: the IDs of the replicas and unfinished deployments that the database had on the host at that time.
    replicas    TEXT   NOT NULL,
    deployments TEXT   NOT NULL
);
