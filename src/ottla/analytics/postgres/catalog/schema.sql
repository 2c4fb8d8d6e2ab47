-- The rows and functions of the catalog. The view _NAME has the rows of the relation NAME, to which generated.py adds
-- the other columns. A relation without such a view is empty. An object is created when a query first needs it.
-- information_schema.NAME is information_schema_NAME here. UINTEGER is sent as oid, and an ENUM as "char".

-- The facts, which database.py loads.

CREATE TABLE _relations (oid UINTEGER, schema_name TEXT, table_name TEXT);
CREATE TABLE _own_relations (oid UINTEGER, schema_name TEXT, table_name TEXT);
CREATE TABLE _columns (relation UINTEGER, number INT2, column_name TEXT, type_oid UINTEGER, modifier INT4);
CREATE TABLE _types (
    oid UINTEGER, array_oid UINTEGER, element_oid UINTEGER, name TEXT, sql_name TEXT, length INT2, category TEXT
);
CREATE TABLE _session (user_name TEXT, database_name TEXT, process_id INT4, banner TEXT, gateway_start TIMESTAMPTZ);
CREATE TABLE _pg_settings (name TEXT, setting TEXT);

CREATE TYPE _char AS ENUM (SELECT '' UNION ALL SELECT chr(range::INT4) FROM range(33, 127));

-- pg_catalog

CREATE VIEW _pg_namespace AS
SELECT oid, nspname, nspowner: 10
FROM (VALUES (11, 'pg_catalog'), (2200, 'public'), (2201, 'latest'), (2202, 'information_schema')) AS n(oid, nspname);

CREATE VIEW _pg_class AS
SELECT r.oid, relname: table_name, relnamespace: n.oid, relowner: nspowner, reltuples: -1, relpersistence: 'p',
    relkind: 'r', relispopulated: true, relreplident: 'd'
FROM _relations r JOIN _pg_namespace n ON nspname = schema_name;

CREATE VIEW _pg_attribute AS
SELECT attrelid: relation, attname: column_name, atttypid: type_oid, attstattarget: -1, attlen: typlen, attnum: number,
    attndims: typelem <> 0, attcacheoff: -1, atttypmod: modifier, attbyval: typbyval, attalign: typalign,
    attstorage: typstorage, attislocal: true, attcollation: typcollation
FROM _columns JOIN _pg_type ON oid = type_oid;

CREATE VIEW _pg_type AS
SELECT oid, typname: name, typnamespace: 11, typowner: 10, typlen: length, typbyval: length BETWEEN 1 AND 8,
    typtype: 'b', typcategory: category,
    typispreferred: name IN ('bool', 'text', 'oid', 'float8', 'timestamptz', 'interval'), typisdefined: true,
    typdelim: ',', typelem: element_oid, typarray: array_oid, typinput: prefix || 'in', typoutput: prefix || 'out',
    typreceive: prefix || 'recv', typsend: prefix || 'send',
    typalign: CASE
        WHEN name IN ('bool', 'char', 'name', 'uuid') THEN 'c' WHEN name = 'int2' THEN 's'
        WHEN regexp_matches(name, '8|time|interval') THEN 'd' ELSE 'i' END,
    typstorage: CASE WHEN name = 'numeric' THEN 'm' WHEN length < 0 THEN 'x' ELSE 'p' END, typtypmod: -1,
    typcollation: CASE WHEN ltrim(name, '_') IN ('text', 'varchar', 'bpchar') THEN 100 END
FROM (
    SELECT *, prefix: CASE
        WHEN element_oid <> 0 THEN 'array_'
        WHEN category IN ('D', 'T') OR name IN ('json', 'jsonb', 'numeric', 'uuid') THEN name || '_' ELSE name END
    FROM _types
);

CREATE VIEW _pg_collation AS
SELECT oid: 100, collname: 'default', collnamespace: 11, collowner: 10, collprovider: 'd', collisdeterministic: true,
    collencoding: -1;

CREATE VIEW _pg_database AS
SELECT oid: 1, datname: database_name, datdba: 10, encoding: 6, datlocprovider: 'c', datallowconn: true,
    datconnlimit: -1, dattablespace: 1663, datcollate: 'C', datctype: 'C'
FROM _session;

CREATE VIEW _pg_roles AS
SELECT oid: 10, rolname: user_name, rolsuper: false, rolinherit: true, rolcreaterole: false, rolcreatedb: false,
    rolcanlogin: true, rolreplication: false, rolconnlimit: -1, rolpassword: '********', rolbypassrls: false
FROM _session;

CREATE VIEW _pg_user AS
SELECT usename: rolname, usesysid: oid, usecreatedb: false, usesuper: false, userepl: false, usebypassrls: false,
    passwd: rolpassword
FROM _pg_roles;

CREATE VIEW _pg_tablespace AS SELECT oid: 1663, spcname: 'pg_default', spcowner: 10;

CREATE VIEW _pg_tables AS
SELECT schemaname: schema_name, tablename: table_name, tableowner: user_name, hasindexes: false, hasrules: false,
    hastriggers: false, rowsecurity: false
FROM _relations, _session;

CREATE VIEW _pg_timezone_names AS FROM system.main.pg_timezone_names();

-- information_schema

CREATE VIEW _information_schema_schemata AS
SELECT catalog_name: database_name, schema_name: nspname, schema_owner: user_name FROM _pg_namespace, _session;

CREATE VIEW _information_schema_tables AS
SELECT table_catalog: database_name, table_schema: schema_name, table_name, table_type: 'BASE TABLE',
    is_insertable_into: 'NO', is_typed: 'NO'
FROM _relations, _session;

CREATE VIEW _information_schema_columns AS
SELECT table_catalog: database_name, table_schema: schema_name, table_name, column_name, ordinal_position: number,
    is_nullable: 'YES', data_type: if(element_oid = 0, sql_name, 'ARRAY'),
    character_octet_length: CASE WHEN name = 'text' THEN 1 << 30 END,
    numeric_precision: CASE
        WHEN name = 'numeric' THEN _precision(modifier) WHEN name = 'float4' THEN 24 WHEN name = 'float8' THEN 53
        WHEN category = 'N' THEN 8 * length END,
    numeric_precision_radix: CASE WHEN name = 'numeric' THEN 10 WHEN category = 'N' THEN 2 END,
    numeric_scale: CASE WHEN name = 'numeric' THEN _scale(modifier) WHEN name LIKE 'int_' THEN 0 END,
    datetime_precision: CASE WHEN name = 'date' THEN 0 WHEN category IN ('D', 'T') THEN 6 END,
    udt_catalog: database_name, udt_schema: 'pg_catalog', udt_name: name, dtd_identifier: number,
    is_self_referencing: 'NO', is_identity: 'NO', identity_cycle: 'NO', is_generated: 'NEVER', is_updatable: 'NO'
FROM _columns JOIN _relations r ON r.oid = relation JOIN _types t ON t.oid = type_oid, _session;

-- Functions. An argument stays outside of subqueries, whose columns would capture the names in it.

CREATE MACRO "version"() AS (SELECT banner FROM _session);
CREATE MACRO "current_database"() AS (SELECT database_name FROM _session);
CREATE MACRO "current_catalog"() AS (SELECT database_name FROM _session);
CREATE MACRO "current_schema"() AS 'public';
CREATE MACRO current_schemas(implicit) AS if(implicit, ['pg_catalog', 'public'], ['public']);
CREATE MACRO "current_user"() AS (SELECT user_name FROM _session);
CREATE MACRO "current_role"() AS (SELECT user_name FROM _session);
CREATE MACRO "session_user"() AS (SELECT user_name FROM _session);
CREATE MACRO "user"() AS (SELECT user_name FROM _session);
CREATE MACRO pg_get_userbyid(id) AS (SELECT user_name FROM _session);
CREATE MACRO pg_backend_pid() AS (SELECT process_id FROM _session);
CREATE MACRO pg_postmaster_start_time() AS (SELECT gateway_start FROM _session);
CREATE MACRO pg_is_in_recovery() AS false;
CREATE MACRO pg_encoding_to_char(id) AS 'UTF8';
CREATE MACRO pg_advisory_unlock_all() AS '';
CREATE MACRO pg_get_keywords() AS TABLE
SELECT word: keyword_name, catcode: upper(keyword_category[1])::_char, catdesc: keyword_category FROM duckdb_keywords();
CREATE MACRO pg_show_all_settings() AS TABLE FROM pg_settings;

CREATE MACRO pg_table_is_visible(id) AS id IN (SELECT oid FROM _named_relations WHERE is_visible);
CREATE MACRO _is_granted(wanted) AS regexp_matches(wanted, '(?i)(select|usage|connect|execute) *(,|$)');
CREATE MACRO pg_has_role(a, b, c := NULL) AS true;
CREATE MACRO pg_my_temp_schema() AS 0::UINTEGER;
CREATE MACRO pg_is_other_temp_schema(id) AS false;

CREATE MACRO _precision(typmod) AS (nullif(typmod, -1) - 4) >> 16;
CREATE MACRO _scale(typmod) AS (nullif(typmod, -1) - 4) & 65535;
CREATE MACRO format_type(id, typmod) AS replace(
    _regtype_name(id), 'numeric', concat('numeric', '(' || _precision(typmod) || ',' || _scale(typmod) || ')')
);

CREATE MACRO _pg_expandarray(items) AS unnest(list_transform(items, lambda item, place: {x: item, n: place}));

-- Casts to regclass, regtype and regnamespace: from a name to its OID, and back.

CREATE MACRO parse_ident(dotted) AS list_transform(
    regexp_extract_all(dotted, '(?:"[^"]*")+|[^".\s]+'),
    lambda part: if(part LIKE '"%', replace(part[2:-2], '""', '"'), lower(part))
);
CREATE VIEW _named_relations AS
SELECT *, is_visible: schema_name = 'pg_catalog' FROM _own_relations
UNION ALL
SELECT *, schema_name = 'public' AND table_name NOT IN (SELECT table_name FROM _own_relations WHERE table_name ^@ 'pg_')
FROM _relations;

-- database.py keeps the value of a view named _map_... in a variable of that name. A subquery in each cast would need
-- megabytes of memory. The cast of the variable gives it a type while it is not set.

CREATE VIEW _map_to_regclass AS SELECT map(list(parts), list(oid)) FROM (
    SELECT parts: [schema_name, table_name], oid FROM _named_relations
    UNION ALL SELECT [table_name], oid FROM _named_relations WHERE is_visible
);
CREATE VIEW _map_regclass AS
SELECT map(list(oid), list(if(is_visible, '', schema_name || '.') || pg.quote_ident(table_name))) FROM _named_relations;
CREATE VIEW _map_to_regtype AS SELECT map(list(name), list(oid)) FROM (
    SELECT name, oid FROM _types UNION SELECT sql_name, oid FROM _types
    UNION VALUES ('int', 23), ('float', 701), ('decimal', 1700)
);
CREATE VIEW _map_regtype AS SELECT map(list(oid), list(sql_name)) FROM _types;
CREATE VIEW _map_to_regnamespace AS SELECT map(list(nspname), list(oid)) FROM _pg_namespace;
CREATE VIEW _map_regnamespace AS SELECT map(list(oid), list(nspname)) FROM _pg_namespace;

CREATE MACRO to_regclass(dotted) AS (getvariable('_map_to_regclass')::MAP(TEXT[], UINTEGER))[parse_ident(dotted)];
CREATE MACRO to_regtype(dotted) AS (getvariable('_map_to_regtype')::MAP(TEXT, UINTEGER))[parse_ident(dotted)[-1]];
CREATE MACRO to_regnamespace(word) AS (getvariable('_map_to_regnamespace')::MAP(TEXT, UINTEGER))[parse_ident(word)[1]];
CREATE MACRO _regclass_name(id) AS (getvariable('_map_regclass')::MAP(UINTEGER, TEXT))[id::UINTEGER];
CREATE MACRO _regtype_name(id) AS (getvariable('_map_regtype')::MAP(UINTEGER, TEXT))[id::UINTEGER];
CREATE MACRO _regnamespace_name(id) AS (getvariable('_map_regnamespace')::MAP(UINTEGER, TEXT))[id::UINTEGER];

-- Topics have no partitions of PostgreSQL's kind, and are not replicated by it.

CREATE MACRO pg_partition_ancestors(id) AS unnest([]::UINTEGER[]);
CREATE MACRO pg_relation_is_publishable(id) AS false;
CREATE MACRO pg_is_wal_replay_paused() AS false;
