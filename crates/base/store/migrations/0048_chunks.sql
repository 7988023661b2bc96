-- Schema 48: blobs are stored as chunks, which they share. Such a blob's own ciphertext is empty.

CREATE TABLE content_chunk (
    id         INTEGER PRIMARY KEY,
    -- Derived from its content. It is sealed under this name.
    name       TEXT NOT NULL UNIQUE,
    key_id     TEXT NOT NULL,
    ciphertext BLOB NOT NULL
);

CREATE TABLE content_part (
    sha256   TEXT    NOT NULL REFERENCES content_blob (sha256) ON DELETE CASCADE,
    number   INTEGER NOT NULL,
    chunk_id INTEGER NOT NULL REFERENCES content_chunk (id),
    PRIMARY KEY (sha256, number)
) WITHOUT ROWID;

CREATE INDEX content_part_by_chunk ON content_part (chunk_id);
