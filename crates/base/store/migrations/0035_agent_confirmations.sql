-- Schema 35: the structure of what each agent runs, and the losses that operators confirmed.

CREATE TABLE config_outline (
    digest  BIGINT NOT NULL PRIMARY KEY,
    -- JSON: pipelines, layers and component names, without settings.
    outline TEXT   NOT NULL
);

-- The last configuration that an agent applied from this server.
CREATE TABLE agent_outline (
    agent_id BIGINT NOT NULL PRIMARY KEY REFERENCES agent (id) ON DELETE CASCADE,
    digest   BIGINT NOT NULL,
    -- JSON: the queues that its next offer waits for.
    queues   TEXT   NOT NULL
);

-- An effect, as JSON, that one agent may suffer once.
CREATE TABLE agent_confirmation (
    agent_id BIGINT NOT NULL REFERENCES agent (id) ON DELETE CASCADE,
    effect   TEXT   NOT NULL,
    PRIMARY KEY (agent_id, effect)
);

-- An effect, as JSON, that a revision may have on any agent of an assignment. null stands for every loss.
CREATE TABLE assignment_confirmation (
    assignment_id BIGINT NOT NULL REFERENCES assignment (id) ON DELETE CASCADE,
    revision_id   BIGINT NOT NULL,
    effect        TEXT   NOT NULL,
    PRIMARY KEY (assignment_id, revision_id, effect)
);

-- Changes in progress were confirmed before effects were recorded.
INSERT INTO assignment_confirmation (assignment_id, revision_id, effect)
SELECT id, coalesce(target_revision, settled_revision), 'null' FROM assignment
WHERE state IN ('rolling', 'paused', 'clearing') AND coalesce(target_revision, settled_revision) IS NOT NULL;
