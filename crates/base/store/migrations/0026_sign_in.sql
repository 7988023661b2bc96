-- Single sign-on, second factors and the trust in CI systems.

-- Until when the identity provider vouches for the user; 0 once it no longer does. NULL for a local user.
ALTER TABLE account ADD COLUMN access_until BIGINT;

-- `group_names` is a JSON array. `refresh_token` is sealed.
CREATE TABLE sso_identity (
    account_id    BIGINT PRIMARY KEY REFERENCES account (id) ON DELETE CASCADE,
    issuer        TEXT   NOT NULL,
    subject       TEXT   NOT NULL,
    group_names   TEXT   NOT NULL,
    refresh_token BLOB,
    signed_in_at  BIGINT NOT NULL,
    confirmed_at  BIGINT NOT NULL,
    checked_at    BIGINT NOT NULL,
    error         TEXT,
    UNIQUE (issuer, subject)
);

CREATE TABLE sso_group (
    name  TEXT PRIMARY KEY,
    role  TEXT NOT NULL,
    scope TEXT
);

-- Sign-ins that have begun. `detail` is JSON and holds no secret.
CREATE TABLE sso_pending (
    sha256     BLOB   PRIMARY KEY,
    address    TEXT   NOT NULL,
    detail     TEXT   NOT NULL,
    expires_at BIGINT NOT NULL
);

-- `secret` is sealed. `last_step` is NULL until the user has entered a first code.
CREATE TABLE totp (
    account_id   BIGINT PRIMARY KEY REFERENCES account (id) ON DELETE CASCADE,
    secret       BLOB   NOT NULL,
    last_step    BIGINT,
    failures     BIGINT NOT NULL,
    locked_until BIGINT NOT NULL
);

CREATE TABLE totp_recovery_code (
    account_id BIGINT NOT NULL REFERENCES totp (account_id) ON DELETE CASCADE,
    sha256     BLOB   NOT NULL,
    PRIMARY KEY (account_id, sha256)
);

-- `claims` is a JSON object. `lifetime` is in seconds.
CREATE TABLE ci_rule (
    name       TEXT   PRIMARY KEY,
    issuer     TEXT   NOT NULL,
    audience   TEXT   NOT NULL,
    claims     TEXT   NOT NULL,
    role       TEXT   NOT NULL,
    scope      TEXT,
    lifetime   BIGINT NOT NULL,
    account_id BIGINT NOT NULL REFERENCES account (id) ON DELETE CASCADE
);

ALTER TABLE api_token ADD COLUMN ci_rule TEXT;
