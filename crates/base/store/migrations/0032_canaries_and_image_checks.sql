-- Schema 32: the stages of canary releases, and where image tags point.

ALTER TABLE deployment_item ADD COLUMN canary TEXT;

-- The latest lookup of a tag that a project uses. It has either a digest or an error.
CREATE TABLE image_check (
    project_id TEXT   NOT NULL REFERENCES project (id) ON DELETE CASCADE,
    image      TEXT   NOT NULL,
    digest     TEXT,
    error      TEXT,
    checked_at BIGINT NOT NULL,
    PRIMARY KEY (project_id, image)
);
