-- Packages and connection profiles are rows of `config`, named package/NAME and connection/NAME, so that they share
-- revisions, assignments and grants with configurations. A package's version is the message of its revision.
ALTER TABLE config ADD COLUMN kind TEXT NOT NULL DEFAULT 'config';

-- The content is a file in the blob store.
CREATE TABLE package_file (
    revision_id BIGINT  NOT NULL REFERENCES config_revision (id) ON DELETE CASCADE,
    platform    TEXT    NOT NULL,
    addon       BOOLEAN NOT NULL,
    sha256      TEXT    NOT NULL,
    size        BIGINT  NOT NULL,
    signature   BYTEA   NOT NULL,
    PRIMARY KEY (revision_id, platform)
);

-- Like agent_config, for the slots other than the configuration.
CREATE TABLE agent_slot (
    agent_id      BIGINT  NOT NULL REFERENCES agent (id) ON DELETE CASCADE,
    slot          TEXT    NOT NULL,
    state         INTEGER NOT NULL,
    assignment_id BIGINT  NOT NULL REFERENCES assignment (id) ON DELETE CASCADE,
    revision_id   BIGINT,
    reason        TEXT    NOT NULL,
    PRIMARY KEY (agent_id, slot)
);

CREATE INDEX agent_slot_by_assignment ON agent_slot (assignment_id);

-- The new token stays sealed here, to be offered to agents, until either token is revoked.
CREATE TABLE token_rotation (
    new_id     BIGINT PRIMARY KEY REFERENCES credential (id),
    old_id     BIGINT NOT NULL REFERENCES credential (id),
    key_id     TEXT   NOT NULL,
    ciphertext BYTEA
);
