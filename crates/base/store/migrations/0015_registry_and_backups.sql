-- The built-in registry, and backups of volumes.

-- A layer or image configuration: a file in the blob store. Repositories share them.
CREATE TABLE registry_blob (
    digest     TEXT   PRIMARY KEY,
    size       BIGINT NOT NULL,
    touched_at BIGINT NOT NULL
);

-- children: a JSON array of the digests that it refers to.
CREATE TABLE registry_manifest (
    repository TEXT   NOT NULL,
    digest     TEXT   NOT NULL,
    media_type TEXT   NOT NULL,
    children   TEXT   NOT NULL,
    content    BYTEA  NOT NULL,
    pushed_by  TEXT   NOT NULL,
    pushed_at  BIGINT NOT NULL,
    touched_at BIGINT NOT NULL,
    PRIMARY KEY (repository, digest)
);

CREATE TABLE registry_tag (
    repository TEXT    NOT NULL,
    tag        TEXT    NOT NULL,
    digest     TEXT    NOT NULL,
    by_host    BOOLEAN NOT NULL,
    PRIMARY KEY (repository, tag),
    FOREIGN KEY (repository, digest) REFERENCES registry_manifest (repository, digest) ON DELETE CASCADE
);

CREATE INDEX registry_tag_by_digest ON registry_tag (repository, digest);

-- JSON documents; see hosting/backups.rs. Backups outlive their project and host, so there are no foreign keys.
CREATE TABLE volume_backup (
    id       TEXT    PRIMARY KEY,
    project  TEXT    NOT NULL,
    active   BOOLEAN NOT NULL,
    document TEXT    NOT NULL
);

CREATE TABLE volume_restore (
    id       TEXT    PRIMARY KEY,
    project  TEXT    NOT NULL,
    active   BOOLEAN NOT NULL,
    document TEXT    NOT NULL
);

CREATE TABLE backup_schedule (
    id       TEXT    PRIMARY KEY,
    project  TEXT    NOT NULL,
    active   BOOLEAN NOT NULL,
    document TEXT    NOT NULL
);

CREATE TABLE backup_target (
    id       TEXT    PRIMARY KEY,
    project  TEXT    NOT NULL,
    active   BOOLEAN NOT NULL,
    document TEXT    NOT NULL
);

CREATE INDEX volume_backup_by_project ON volume_backup (project, id);
CREATE INDEX volume_backup_active ON volume_backup (id) WHERE active;
CREATE INDEX volume_restore_active ON volume_restore (id) WHERE active;
