-- As JSON, the revisions that go with the builds of a package.
ALTER TABLE assignment ADD COLUMN pairing TEXT;

-- A restart goes in stages. `requested_at` and `deadline` are those of its latest one.
ALTER TABLE restart ADD COLUMN batch_size INTEGER NOT NULL DEFAULT 1;
ALTER TABLE restart ADD COLUMN keeps_queues INTEGER NOT NULL DEFAULT 0;
