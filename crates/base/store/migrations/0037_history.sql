-- The number of durable transactions that this server has committed, on PostgreSQL. A running server that finds a
-- lower count than it has seen knows that the database has lost commits.
ALTER TABLE server_start ADD COLUMN commits INTEGER NOT NULL DEFAULT 0;
