-- Uploaded agent binaries. Their content is in the file blob store.
CREATE TABLE agent_binary (
    sha256      TEXT   PRIMARY KEY,
    size        BIGINT NOT NULL,
    uploaded_at BIGINT NOT NULL
);

-- Agent upgrades. `plan` is JSON: the binaries, the options and each host's progress.
CREATE TABLE host_upgrade (
    id          BIGINT PRIMARY KEY,
    plan        TEXT   NOT NULL,
    cancelled   BOOLEAN NOT NULL,
    created_by  TEXT   NOT NULL,
    created_at  BIGINT NOT NULL,
    finished_at BIGINT
);
