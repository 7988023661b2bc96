-- The blob store: content by its SHA-256, sealed, in pieces of at most 2 MiB.
CREATE TABLE content_blob (
    sha256     TEXT   PRIMARY KEY,
    key_id     TEXT   NOT NULL,
    created_at BIGINT NOT NULL,
    ciphertext BYTEA  NOT NULL
);

-- The blobs that a release needs. A blob without a reference expires.
CREATE TABLE release_blob (
    release_id TEXT NOT NULL REFERENCES service_release (id) ON DELETE CASCADE,
    sha256     TEXT NOT NULL REFERENCES content_blob (sha256),
    PRIMARY KEY (release_id, sha256)
);

CREATE INDEX release_blob_by_sha256 ON release_blob (sha256);
