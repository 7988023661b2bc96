-- What PostgreSQL needs in addition to the translated migrations 1 to 19.

-- SQLite's functions, as far as the store uses them.
CREATE FUNCTION max(BIGINT, BIGINT) RETURNS BIGINT LANGUAGE sql IMMUTABLE PARALLEL SAFE AS 'SELECT greatest($1, $2)';
CREATE FUNCTION min(BIGINT, BIGINT) RETURNS BIGINT LANGUAGE sql IMMUTABLE PARALLEL SAFE AS 'SELECT least($1, $2)';
CREATE FUNCTION instr(TEXT, TEXT) RETURNS INTEGER LANGUAGE sql IMMUTABLE PARALLEL SAFE AS 'SELECT strpos($1, $2)';
CREATE FUNCTION json_each(TEXT) RETURNS TABLE (value TEXT) LANGUAGE sql IMMUTABLE PARALLEL SAFE
    AS 'SELECT json_array_elements_text(CAST($1 AS json))';
-- PostgreSQL refuses to parse a document that contains an escaped NUL anywhere.
CREATE FUNCTION json_extract(TEXT, TEXT) RETURNS TEXT LANGUAGE sql IMMUTABLE PARALLEL SAFE
    AS $$SELECT CAST(replace($1, '\u0000', '\u0020') AS json) #>> string_to_array(substr($2, 3), '.')$$;

-- Agents choose these values, and a B-tree entry is limited to about 2,700 bytes.
ALTER TABLE attribute_key DROP CONSTRAINT attribute_key_name_key, ADD EXCLUDE USING hash (name WITH =);
ALTER TABLE component_set DROP CONSTRAINT component_set_hash_key, ADD EXCLUDE USING hash (hash WITH =);

-- Free space in each page lets updates skip the indexes.
ALTER TABLE agent SET (fillfactor = 85);
ALTER TABLE agent_report SET (fillfactor = 85);
ALTER TABLE agent_attribute SET (fillfactor = 85);
