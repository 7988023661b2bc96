-- Alerts, silences and notification channels.

-- `body` is a JSON `model::alert::Alert`.
CREATE TABLE alert (
    id          INTEGER PRIMARY KEY AUTOINCREMENT,
    resolved_at BIGINT,
    body        TEXT NOT NULL
);

CREATE INDEX alert_by_resolution ON alert (resolved_at);

-- Only the rules that an operator has changed.
CREATE TABLE alert_rule (
    name     TEXT PRIMARY KEY,
    settings TEXT NOT NULL
);

CREATE TABLE alert_silence (
    id      INTEGER PRIMARY KEY AUTOINCREMENT,
    ends_at BIGINT NOT NULL,
    body    TEXT   NOT NULL
);

-- A channel is a webhook with a kind and a route, as JSON. It shares the outbox and receives no events.
ALTER TABLE webhook ADD COLUMN channel TEXT;

-- The alerts that a channel knows as firing.
CREATE TABLE alert_sent (
    webhook  TEXT   NOT NULL REFERENCES webhook (name) ON DELETE CASCADE,
    alert_id BIGINT NOT NULL REFERENCES alert (id),
    thread   TEXT   NOT NULL,
    quantity BIGINT NOT NULL,
    PRIMARY KEY (webhook, alert_id)
);

-- Whether the agent's last session ended with a disconnect message. That is unknown for existing agents, which
-- therefore raise no alert until they have connected again.
ALTER TABLE agent ADD COLUMN departed INTEGER NOT NULL DEFAULT 1;
