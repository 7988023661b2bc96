-- The changes that scoped operators made to a host's labels, as a JSON `model::scope::ScopedLabels`.
ALTER TABLE host ADD COLUMN scoped_labels TEXT NOT NULL DEFAULT '{}';
