-- The domains that each project's releases declare or once declared. A claim is compared only with the projects that
-- are listed for its domain. Several may be: a domain can move, and stored claims can overlap.
CREATE TABLE project_domain (
    name       TEXT NOT NULL,
    path       TEXT NOT NULL,
    project_id TEXT NOT NULL REFERENCES project (id) ON DELETE CASCADE,
    PRIMARY KEY (name, path, project_id)
) WITHOUT ROWID;

CREATE INDEX project_domain_by_project ON project_domain (project_id);

INSERT INTO project_domain
SELECT DISTINCT coalesce(json_extract(d.value, '$.name'), ''), coalesce(json_extract(d.value, '$.path'), ''), p.id
FROM project p JOIN ingress_project i ON i.project_id = p.id JOIN service s ON s.project_id = p.id
JOIN service_release l ON l.service_id = s.id, json_each(json_extract(l.spec, '$.domains')) d;

CREATE INDEX manual_domain_by_service ON manual_domain (service_id);
