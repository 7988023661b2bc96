-- Schema 12: domains, their certificates and ACME orders. Domains from Compose files are part of their releases.

-- Projects that have or had a domain: only these are read to build routes.
CREATE TABLE ingress_project (
    project_id TEXT PRIMARY KEY REFERENCES project (id) ON DELETE CASCADE
);

CREATE TABLE manual_domain (
    name       TEXT NOT NULL,
    path       TEXT NOT NULL,
    service_id TEXT NOT NULL REFERENCES service (id) ON DELETE CASCADE,
    spec       TEXT NOT NULL,
    PRIMARY KEY (name, path)
);

-- acme_directory is NULL for an uploaded certificate. Deleting the sealed key deletes the certificate.
CREATE TABLE ingress_certificate (
    id             TEXT   PRIMARY KEY,
    names          TEXT   NOT NULL,
    chain_pem      TEXT   NOT NULL,
    issuer         TEXT   NOT NULL,
    acme_directory TEXT,
    not_before     BIGINT NOT NULL,
    not_after      BIGINT NOT NULL,
    created_at     BIGINT NOT NULL,
    sealed_as      TEXT   NOT NULL UNIQUE REFERENCES secret (name) ON DELETE CASCADE
);

-- cert_id and host_id are set while an attempt is open.
CREATE TABLE acme_order (
    name           TEXT    PRIMARY KEY,
    cert_id        TEXT,
    host_id        TEXT,
    due_at         BIGINT  NOT NULL,
    limited_until  BIGINT  NOT NULL,
    ca_failures    INTEGER NOT NULL,
    check_failures INTEGER NOT NULL,
    error          TEXT
);
