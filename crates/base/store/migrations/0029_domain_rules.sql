-- Schema 29: access rules of domains, and the TXT records of DNS-01 challenges.

-- Rules belong to a name and path rather than to a service, so that no deployment or removal drops them.
CREATE TABLE domain_rules (
    name TEXT NOT NULL,
    path TEXT NOT NULL,
    spec TEXT NOT NULL,
    PRIMARY KEY (name, path)
);

-- A record is listed before it is published and until it is removed.
CREATE TABLE acme_txt_record (
    name       TEXT   NOT NULL,
    value      TEXT   NOT NULL,
    created_at BIGINT NOT NULL,
    PRIMARY KEY (name, value)
);
