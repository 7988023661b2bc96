-- The versions of the record that hosts keep of each project. A row outlives its project, so that a stale copy
-- cannot bring that back.
CREATE TABLE project_record (
    project_id TEXT PRIMARY KEY,
    lineage    TEXT NOT NULL
);
