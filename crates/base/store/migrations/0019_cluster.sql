-- The live server epochs. Deleting a row evicts its server for good. renewed_at is by the database's clock.
CREATE TABLE server_lease (
    epoch      BIGINT PRIMARY KEY,
    address    TEXT   NOT NULL,
    renewed_at BIGINT NOT NULL
);

INSERT INTO server_lease SELECT epoch, '', alive_at FROM server_start ORDER BY epoch DESC LIMIT 1;

-- The outbox through which servers invalidate each other's caches. Ids have no gaps and commit in order.
CREATE TABLE notice (
    id      INTEGER PRIMARY KEY,
    origin  BIGINT NOT NULL,
    payload TEXT   NOT NULL
);

-- Lists subtract these agents from a selection without reading the table.
CREATE INDEX agent_replaced ON agent (id) WHERE replaced_by IS NOT NULL;
