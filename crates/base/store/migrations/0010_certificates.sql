-- Schema 10: approvals, per-agent credentials, client CAs, restarts and the cache of available components.

-- No foreign key to agent: a revocation or a valid credential outlives a forgotten agent.
CREATE TABLE agent_trust (
    uid          BLOB    PRIMARY KEY,
    approval     TEXT    NOT NULL,
    origin       TEXT    NOT NULL,
    since        INTEGER NOT NULL,
    decided_by   TEXT,
    predecessor  BLOB,
    csr_key      BLOB,
    csr_approved INTEGER,
    serial       INTEGER NOT NULL
);

CREATE INDEX agent_trust_by_approval ON agent_trust (approval, origin);

-- The private key is the row 'client-ca/<id>' of secret. The highest id signs.
CREATE TABLE client_ca (
    id          INTEGER PRIMARY KEY,
    certificate TEXT    NOT NULL,
    created_at  INTEGER NOT NULL
);

-- A certificate or token authenticates only while it has a row here.
CREATE TABLE agent_credential (
    uid         BLOB    NOT NULL REFERENCES agent_trust (uid) ON DELETE CASCADE,
    serial      INTEGER NOT NULL,
    sha256      BLOB    NOT NULL UNIQUE,
    issued_at   INTEGER NOT NULL,
    expires_at  INTEGER NOT NULL,
    in_use      INTEGER NOT NULL,
    is_old      INTEGER NOT NULL,
    ca_id       INTEGER,
    certificate TEXT,
    csr_key     BLOB,
    sealed      BLOB,
    PRIMARY KEY (uid, serial)
);

CREATE TABLE restart (
    id           INTEGER PRIMARY KEY,
    requested_at INTEGER NOT NULL,
    deadline     INTEGER NOT NULL
);

CREATE TABLE restart_agent (
    restart_id     INTEGER NOT NULL REFERENCES restart (id) ON DELETE CASCADE,
    uid            BLOB    NOT NULL,
    state          TEXT    NOT NULL,
    started_before INTEGER NOT NULL,
    PRIMARY KEY (restart_id, uid)
);

-- Encoded AvailableComponents messages, by the hash that agents report.
CREATE TABLE component_set (
    id      INTEGER PRIMARY KEY,
    hash    BLOB NOT NULL UNIQUE,
    content BLOB NOT NULL
);
