-- Which hosts and projects get a registry credential.

-- kind is 'host' or 'project'. subject is a host's ID, a project's name, '@all', or '@admin' for the hosts below.
CREATE TABLE registry_grant (
    registry TEXT NOT NULL REFERENCES registry_credential (registry) ON DELETE CASCADE,
    kind     TEXT NOT NULL,
    subject  TEXT NOT NULL,
    PRIMARY KEY (registry, kind, subject)
);

-- Hosts whose current machine joined with an admin's join token.
CREATE TABLE admin_host (
    host_id TEXT PRIMARY KEY REFERENCES host (id) ON DELETE CASCADE
);

INSERT INTO admin_host
SELECT h.id FROM host h JOIN join_token j ON j.used_by = h.id
WHERE j.id = (SELECT l.id FROM join_token l WHERE l.used_by = h.id ORDER BY l.used_at DESC, l.id DESC LIMIT 1)
    AND j.created_by IN (
        SELECT name FROM account WHERE role = 'admin'
        UNION SELECT t.label || '#' || t.id FROM api_token t JOIN account a ON a.name = t.created_by
        WHERE t.role = 'admin' AND a.role = 'admin');

-- Existing hosts keep the credentials that they could use.
INSERT INTO registry_grant SELECT registry, 'project', '@all' FROM registry_credential;
INSERT INTO registry_grant SELECT registry, 'host', '@admin' FROM registry_credential;
INSERT INTO registry_grant SELECT c.registry, 'host', h.id FROM registry_credential c, host h
WHERE h.id NOT IN (SELECT host_id FROM admin_host);
