-- The URL and the signing secret are sealed in `secret`, as `webhook/NAME`. Empty `events` means all.
CREATE TABLE webhook (
    name       TEXT   PRIMARY KEY,
    origin     TEXT   NOT NULL,
    events     TEXT   NOT NULL,
    created_by TEXT   NOT NULL,
    created_at BIGINT NOT NULL
);

-- The outbox and its history. A delivery is pending while `due_at` is set.
CREATE TABLE webhook_delivery (
    webhook      TEXT    NOT NULL REFERENCES webhook (name) ON DELETE CASCADE,
    number       BIGINT  NOT NULL,
    event        TEXT    NOT NULL,
    summary      TEXT    NOT NULL,
    data         TEXT    NOT NULL,
    created_at   BIGINT  NOT NULL,
    due_at       BIGINT,
    attempts     INTEGER NOT NULL,
    attempted_at BIGINT,
    status       INTEGER,
    error        TEXT,
    PRIMARY KEY (webhook, number)
);

CREATE INDEX webhook_delivery_due ON webhook_delivery (due_at) WHERE due_at IS NOT NULL;
