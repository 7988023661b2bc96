-- As JSON, the revisions that go with the builds of a package.
ALTER TABLE assignment ADD COLUMN pairing TEXT;
