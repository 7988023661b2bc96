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
