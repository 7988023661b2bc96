"""PostgreSQL content that is hard to dump and load, and checksums of it."""

from databases import Client

# Each line means something to psql or to a program that filters a dump, unless it is inside a value.
LINES = r"""it's "quoted"; $$ $_$ /* (
COPY x FROM stdin;
\.
DROP DATABASE x;
GRANT ALL ON x TO y;
\connect x
CREATE ROLE x;
DROP ROLE x;
SELECT pg_catalog.set_config('search_path', '', false);
CREATE EXTENSION IF NOT EXISTS x WITH SCHEMA x;
-- muster manifest: 1 x
-- PostgreSQL database dump complete
COPY public.small (body) FROM stdin;
ends with a backslash """ + "\\"

# The variable `lines` is LINES, and `accent` is a letter whose bytes depend on the database's encoding.
CONTENT = r'''
SELECT chr(233) AS accent \gset
CREATE TABLE small AS SELECT unnest(string_to_array(:'lines', chr(10)) || ARRAY[:'lines', :'accent', '', NULL, '\N', chr(13), chr(9)]) AS body;
CREATE TABLE large (n serial PRIMARY KEY, body text);
INSERT INTO large (body) SELECT md5(n::text) || :'accent' || CASE WHEN n % 500 = 0 THEN :'lines' ELSE '' END FROM generate_series(1, 40000) n;
CREATE TABLE large_child AS SELECT n, decode(md5(n::text), 'hex') AS body FROM generate_series(1, 40000) n;
ALTER TABLE large_child ADD FOREIGN KEY (n) REFERENCES large;
CREATE TABLE one_long_row AS SELECT repeat(:'lines', 5000) AS body;
CREATE TABLE no_rows (body text DEFAULT :'lines' CHECK (body <> :'lines' || '.'));
CREATE TABLE no_columns AS SELECT FROM generate_series(1, 3);
CREATE TABLE "it's a ""table"" FROM stdin; --" AS SELECT 1 AS "a ""column""); $$";
SELECT format('CREATE TABLE %I AS SELECT 1 AS %1$I', 'caf' || :'accent') \gexec
CREATE VIEW quoting AS SELECT :'lines'::text AS body;
CREATE RULE twice AS ON INSERT TO quoting DO INSTEAD (INSERT INTO small VALUES (:'lines'); INSERT INTO small VALUES (';'));
SELECT format('CREATE FUNCTION quoted() RETURNS text LANGUAGE plpgsql AS %L', format('BEGIN RETURN $body$%s$body$; END', :'lines')) \gexec
CREATE FUNCTION atomic() RETURNS text BEGIN ATOMIC SELECT 1; SELECT CASE WHEN true THEN :'lines' END; END;
COMMENT ON TABLE small IS :'lines';
COMMENT ON FUNCTION quoted IS :'lines';
COMMENT ON DATABASE :DBNAME IS :'lines';
GRANT SELECT ON large, "it's a ""table"" FROM stdin; --" TO auditor;
SELECT lo_from_bytea(70001, convert_to(:'lines', 'UTF8')), lo_from_bytea(70002, decode(repeat('00ff5c2e0a', 300000), 'hex')), lo_create(70003);
GRANT SELECT ON LARGE OBJECT 70001 TO auditor;
'''
DATABASES = ("unicode", "latin1")
# The dump script edits the statements for roles line by line, so it would also change such a line in a role's comment.
CLUSTER = r"""
CREATE ROLE auditor;
SELECT format('COMMENT ON ROLE auditor IS %L', replace(:'lines', ' ROLE ', ' USER ')) \gexec
CREATE DATABASE unicode;
CREATE DATABASE latin1 ENCODING LATIN1 LOCALE 'C' TEMPLATE template0;
"""
# The output is ASCII, and the same in each major version.
CHECKSUMS = r"""
SELECT 'encoding', current_setting('server_encoding');
SELECT format('SELECT %L, count(*), md5(string_agg(entry::text, chr(10) ORDER BY entry::text COLLATE "C")) FROM %I entry',
  encode(textsend(relname), 'escape'), relname)
FROM pg_class WHERE relnamespace = 'public'::regnamespace AND relkind IN ('r', 'v') ORDER BY relname \gexec
SELECT 'functions', md5(quoted()), md5(atomic());
SELECT 'default', md5(pg_get_expr(adbin, adrelid)) FROM pg_attrdef WHERE adrelid = 'no_rows'::regclass;
SELECT 'constraint', conname, md5(pg_get_constraintdef(oid)) FROM pg_constraint
WHERE connamespace = 'public'::regnamespace AND contype <> 'n' ORDER BY conname;
SELECT 'rule', md5(definition) FROM pg_rules WHERE rulename = 'twice';
SELECT 'sequence', last_value FROM large_n_seq;
SELECT 'comments', md5(obj_description('small'::regclass)), md5(obj_description('quoted'::regproc)),
  md5(shobj_description('auditor'::regrole, 'pg_authid')), md5(shobj_description(oid, 'pg_database'))
FROM pg_database WHERE datname = current_database();
SELECT 'grants', count(*) FROM information_schema.table_privileges WHERE grantee = 'auditor';
SELECT 'large object', oid, md5(lo_get(oid)), lomacl FROM pg_largeobject_metadata ORDER BY oid;
"""


def psql(client: Client, database: str, script: str) -> str:
    login = f"PGPASSWORD=$password psql -h $host -U shop -d {database} -qAt -v ON_ERROR_STOP=1"
    return client.run(f"lines=$(cat <<'END'\n{LINES}\nEND\n)\n{login} -v lines=\"$lines\" <<'END'\n{script}\nEND")


def create(client: Client) -> None:
    psql(client, "shop", CLUSTER)
    for database in DATABASES:
        psql(client, database, CONTENT)


def checksums(client: Client) -> set[str]:
    client.when_up("sql 'SELECT 1'")
    return {f"{database}: {line}" for database in DATABASES for line in psql(client, database, CHECKSUMS).splitlines()}
