"""A stand-in for Supabase's PostgreSQL image: stub extensions, and the traits of its set-up that keep a plain dump from loading."""

import database_images
from databases import Database
from labs import Lab

IMAGE = "supabase/postgres:15.8.1.085"
EXTENSIONS = "/usr/share/postgresql/15/extension"

GRAPHQL = "CREATE FUNCTION resolve(query text) RETURNS text LANGUAGE sql AS $$SELECT 'resolved ' || query$$;"
# A dump has these two objects although the extension creates them, as in Vault 0.2.8.
VAULT = """
CREATE TABLE secrets (secret text);
SELECT pg_extension_config_dump('secrets', '');
CREATE FUNCTION encrypt_secret() RETURNS trigger LANGUAGE plpgsql AS $$BEGIN new.secret = reverse(new.secret); RETURN new; END$$;
CREATE VIEW decrypted_secrets AS SELECT reverse(secret) AS secret FROM secrets;
ALTER EXTENSION supabase_vault DROP FUNCTION encrypt_secret;
ALTER EXTENSION supabase_vault DROP VIEW decrypted_secrets;
"""
INIT = """
CREATE ROLE anon;
CREATE ROLE postgres SUPERUSER LOGIN;
\\getenv password POSTGRES_PASSWORD
ALTER ROLE postgres PASSWORD :'password';
GRANT anon TO postgres;
ALTER DATABASE postgres OWNER TO postgres;
CREATE SCHEMA extensions;
CREATE SCHEMA graphql_public;
GRANT USAGE ON SCHEMA graphql_public TO postgres, anon;
ALTER DEFAULT PRIVILEGES IN SCHEMA graphql_public GRANT ALL ON FUNCTIONS TO postgres, anon;

-- This runs inside the extension's script, so the wrapper becomes a member. A dump has its grants, but not the wrapper.
CREATE FUNCTION extensions.wrap_graphql() RETURNS event_trigger LANGUAGE plpgsql AS $$
BEGIN
  IF EXISTS (SELECT FROM pg_event_trigger_ddl_commands() WHERE object_identity LIKE 'graphql.resolve(%') THEN
    CREATE FUNCTION graphql_public.graphql("operationName" text DEFAULT NULL, query text DEFAULT NULL) RETURNS text
      LANGUAGE sql AS 'SELECT graphql.resolve(query)';
    GRANT USAGE ON SCHEMA graphql TO postgres, anon;
    -- After this, a dump has none of the schema's grants.
    GRANT USAGE ON SCHEMA graphql_public TO postgres WITH GRANT OPTION;
  END IF;
END$$;
CREATE EVENT TRIGGER issue_pg_graphql_access ON ddl_command_end WHEN TAG IN ('CREATE FUNCTION') EXECUTE FUNCTION extensions.wrap_graphql();
CREATE EXTENSION pg_graphql;
CREATE EXTENSION supabase_vault;
GRANT USAGE ON SCHEMA vault TO postgres;
GRANT ALL ON vault.secrets, vault.decrypted_secrets TO postgres;

-- Only a superuser can be given an event trigger, but this one's owner is demoted afterwards.
CREATE FUNCTION extensions.grant_net() RETURNS event_trigger LANGUAGE plpgsql AS 'BEGIN END';
CREATE EVENT TRIGGER issue_pg_net_access ON ddl_command_end WHEN TAG IN ('CREATE EXTENSION') EXECUTE FUNCTION extensions.grant_net();
ALTER EVENT TRIGGER issue_pg_net_access OWNER TO postgres;
ALTER ROLE postgres NOSUPERUSER CREATEDB CREATEROLE BYPASSRLS;
"""
FILES = {
    f"{EXTENSIONS}/pg_graphql.control": "default_version = '1'\nschema = graphql\n",
    f"{EXTENSIONS}/pg_graphql--1.sql": GRAPHQL,
    f"{EXTENSIONS}/supabase_vault.control": "default_version = '1'\nschema = vault\n",
    f"{EXTENSIONS}/supabase_vault--1.sql": VAULT,
    "/docker-entrypoint-initdb.d/init.sql": INIT,
    "/etc/postgresql/postgresql.conf": "listen_addresses = '*'\nhba_file = '/etc/postgresql/pg_hba.conf'\nwal_level = logical\n",
    "/etc/postgresql/pg_hba.conf": """local all supabase_admin scram-sha-256
local all all peer
host all all 127.0.0.1/32 trust
host all all all scram-sha-256
""",
}

# Apps log in as `postgres`. Only the image names the superuser.
SUPABASE = Database(
    IMAGE, "/var/lib/postgresql/data",
    {
        "environment": {"POSTGRES_PASSWORD": "${PASSWORD}", "PGPASSWORD": "${PASSWORD}", "POSTGRES_DB": "postgres"},
        "command": ["postgres", "-c", "config_file=/etc/postgresql/postgresql.conf"],
    },
    """sql() { PGPASSWORD=$password psql -h $host -U postgres -qAtc "$1"; }
    prepare() { sql 'CREATE TABLE IF NOT EXISTS notes (n int PRIMARY KEY)'; }
    write() { sql "INSERT INTO notes VALUES ($1)"; }; count() { sql 'SELECT count(*) FROM notes'; }""",
)


def load(lab: Lab) -> None:
    database_images.derive(lab, IMAGE, "postgres:15", {"POSTGRES_USER": "supabase_admin"}, FILES)
