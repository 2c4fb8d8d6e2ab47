-- PostgreSQL 15's catalog, as far as clients read it. An object is created when a query first needs it.
-- information_schema.NAME is information_schema_NAME here. UINTEGER is sent as oid, and an ENUM as "char".

-- The facts, which database.py loads.

CREATE TABLE _relations (oid UINTEGER, schema_name TEXT, table_name TEXT);
CREATE TABLE _columns (relation UINTEGER, number INT2, column_name TEXT, type_oid UINTEGER, modifier INT4);
CREATE TABLE _types (
    oid UINTEGER, array_oid UINTEGER, element_oid UINTEGER, name TEXT, sql_name TEXT, length INT2, category TEXT
);
CREATE TABLE _session (user_name TEXT, database_name TEXT, process_id INT4, banner TEXT);
CREATE TABLE pg_settings (name TEXT, setting TEXT);

-- pg_catalog

CREATE VIEW pg_namespace AS
SELECT oid: oid::UINTEGER, nspname, nspowner: 10::UINTEGER, nspacl: NULL::TEXT[]
FROM (VALUES (11, 'pg_catalog'), (2200, 'public'), (2201, 'latest'), (2202, 'information_schema')) AS n(oid, nspname);

CREATE VIEW pg_class AS
SELECT r.oid, relname: table_name, relnamespace: n.oid, reltype: 0::UINTEGER, reloftype: 0::UINTEGER,
    relowner: nspowner, relam: 0::UINTEGER, relfilenode: 0::UINTEGER, reltablespace: 0::UINTEGER, relpages: 0,
    reltuples: -1::FLOAT, reltoastrelid: 0::UINTEGER, relhasindex: false, relisshared: false, relpersistence: 'p',
    relkind: 'r', relchecks: 0::INT2, relhasrules: false, relhastriggers: false, relhassubclass: false,
    relrowsecurity: false, relforcerowsecurity: false, relispopulated: true, relreplident: 'd', relispartition: false,
    relacl: NULL::TEXT[], reloptions: NULL::TEXT[], relpartbound: NULL::TEXT
FROM _relations r JOIN pg_namespace n ON nspname = schema_name;

CREATE VIEW pg_attribute AS
SELECT attrelid: relation, attname: column_name, atttypid: type_oid, attstattarget: -1, attlen: typlen, attnum: number,
    attndims: (typelem <> 0)::INT4, atttypmod: modifier, attstorage: typstorage, attcompression: '', attnotnull: false,
    atthasdef: false, atthasmissing: false, attidentity: '', attgenerated: '', attisdropped: false, attislocal: true,
    attinhcount: 0, attcollation: typcollation, attacl: NULL::TEXT[], attoptions: NULL::TEXT[],
    attfdwoptions: NULL::TEXT[]
FROM _columns JOIN pg_type ON oid = type_oid;

CREATE VIEW pg_type AS
SELECT oid, typname: name, typnamespace: 11::UINTEGER, typowner: 10::UINTEGER, typlen: length,
    typbyval: length BETWEEN 1 AND 8, typtype: 'b'::ENUM ('b', 'c', 'd', 'e', 'm', 'p', 'r'), typcategory: category,
    typisdefined: true, typdelim: ','::ENUM (','), typrelid: 0::UINTEGER, typelem: element_oid, typarray: array_oid,
    typinput: if(element_oid = 0, name || 'in', 'array_in'), typstorage: if(length < 0, 'x', 'p'), typnotnull: false,
    typbasetype: 0::UINTEGER, typtypmod: -1, typndims: 0, typcollation: 0::UINTEGER, typdefault: NULL::TEXT,
    typacl: NULL::TEXT[]
FROM _types;

CREATE VIEW pg_database AS
SELECT oid: 1::UINTEGER, datname: database_name, datdba: 10::UINTEGER, encoding: 6, datlocprovider: 'c',
    datistemplate: false, datallowconn: true, datconnlimit: -1, dattablespace: 1663::UINTEGER, datcollate: 'C',
    datctype: 'C', daticulocale: NULL::TEXT, datacl: NULL::TEXT[]
FROM _session;

CREATE VIEW pg_roles AS
SELECT oid: 10::UINTEGER, rolname: user_name, rolsuper: false, rolinherit: true, rolcreaterole: false,
    rolcreatedb: false, rolcanlogin: true, rolreplication: false, rolconnlimit: -1, rolvaliduntil: NULL::TIMESTAMPTZ,
    rolbypassrls: false
FROM _session;

CREATE VIEW pg_user AS SELECT usename: rolname, usesysid: oid, usecreatedb: false, usesuper: false FROM pg_roles;

CREATE VIEW pg_tablespace AS
SELECT oid: 1663::UINTEGER, spcname: 'pg_default', spcowner: 10::UINTEGER, spcoptions: NULL::TEXT[];

CREATE VIEW pg_tables AS
SELECT schemaname: schema_name, tablename: table_name, tableowner: user_name, "tablespace": NULL::TEXT,
    hasindexes: false, hasrules: false, hastriggers: false, rowsecurity: false
FROM _relations, _session;

-- Topics have none of these objects.

CREATE TABLE pg_am (oid UINTEGER, amname TEXT, amtype TEXT);
CREATE TABLE pg_attrdef (oid UINTEGER, adrelid UINTEGER, adnum INT2, adbin TEXT);
CREATE TABLE pg_auth_members (roleid UINTEGER, member UINTEGER, grantor UINTEGER, admin_option BOOL);
CREATE TABLE pg_collation (oid UINTEGER, collname TEXT, collnamespace UINTEGER);
CREATE TABLE pg_constraint (
    oid UINTEGER, conname TEXT, connamespace UINTEGER, contype TEXT, condeferrable BOOL, condeferred BOOL,
    convalidated BOOL, conrelid UINTEGER, contypid UINTEGER, conindid UINTEGER, conparentid UINTEGER,
    confrelid UINTEGER, confupdtype TEXT, confdeltype TEXT, confmatchtype TEXT, conislocal BOOL, coninhcount INT4,
    connoinherit BOOL, conkey INT2[], confkey INT2[], conbin TEXT
);
CREATE TABLE pg_depend (
    classid UINTEGER, objid UINTEGER, objsubid INT4, refclassid UINTEGER, refobjid UINTEGER, refobjsubid INT4,
    deptype TEXT
);
CREATE TABLE pg_description (objoid UINTEGER, classoid UINTEGER, objsubid INT4, description TEXT);
CREATE TABLE pg_enum (oid UINTEGER, enumtypid UINTEGER, enumsortorder FLOAT, enumlabel TEXT);
CREATE TABLE pg_extension (oid UINTEGER, extname TEXT, extnamespace UINTEGER, extversion TEXT);
CREATE TABLE pg_index (
    indexrelid UINTEGER, indrelid UINTEGER, indnatts INT2, indnkeyatts INT2, indisunique BOOL,
    indnullsnotdistinct BOOL, indisprimary BOOL, indisexclusion BOOL, indimmediate BOOL, indisclustered BOOL,
    indisvalid BOOL, indisready BOOL, indisreplident BOOL, indkey INT2[], indcollation UINTEGER[], indclass UINTEGER[],
    indoption INT2[], indexprs TEXT, indpred TEXT
);
CREATE TABLE pg_indexes (schemaname TEXT, tablename TEXT, indexname TEXT, indexdef TEXT);
CREATE TABLE pg_inherits (inhrelid UINTEGER, inhparent UINTEGER, inhseqno INT4, inhdetachpending BOOL);
CREATE TABLE pg_matviews (schemaname TEXT, matviewname TEXT, matviewowner TEXT, definition TEXT);
CREATE TABLE pg_opclass (oid UINTEGER, opcmethod UINTEGER, opcname TEXT, opcdefault BOOL);
CREATE TABLE pg_policy (
    oid UINTEGER, polname TEXT, polrelid UINTEGER, polcmd TEXT, polpermissive BOOL, polroles UINTEGER[], polqual TEXT,
    polwithcheck TEXT
);
CREATE TABLE pg_proc (
    oid UINTEGER, proname TEXT, pronamespace UINTEGER, proowner UINTEGER, prokind TEXT, proretset BOOL,
    prorettype UINTEGER, proargtypes UINTEGER[], proallargtypes UINTEGER[], proargmodes TEXT[], proargnames TEXT[]
);
CREATE TABLE pg_publication (oid UINTEGER, pubname TEXT, puballtables BOOL);
CREATE TABLE pg_publication_namespace (oid UINTEGER, pnpubid UINTEGER, pnnspid UINTEGER);
CREATE TABLE pg_publication_rel (oid UINTEGER, prpubid UINTEGER, prrelid UINTEGER, prqual TEXT, prattrs INT2[]);
CREATE TABLE pg_range (rngtypid UINTEGER, rngsubtype UINTEGER, rngmultitypid UINTEGER);
CREATE TABLE pg_sequence (
    seqrelid UINTEGER, seqtypid UINTEGER, seqstart INT8, seqincrement INT8, seqmax INT8, seqmin INT8, seqcache INT8,
    seqcycle BOOL
);
CREATE TABLE pg_statistic_ext (
    oid UINTEGER, stxrelid UINTEGER, stxname TEXT, stxnamespace UINTEGER, stxstattarget INT4, stxkeys INT2[],
    stxkind TEXT[]
);
CREATE TABLE pg_views (schemaname TEXT, viewname TEXT, viewowner TEXT, definition TEXT);

-- information_schema

CREATE VIEW information_schema_schemata AS
SELECT catalog_name: database_name, schema_name: nspname, schema_owner: user_name FROM pg_namespace, _session;

CREATE VIEW information_schema_tables AS
SELECT table_catalog: database_name, table_schema: schema_name, table_name, table_type: 'BASE TABLE',
    is_insertable_into: 'NO', is_typed: 'NO'
FROM _relations, _session;

CREATE VIEW information_schema_columns AS
SELECT table_catalog: database_name, table_schema: schema_name, table_name, column_name, ordinal_position: number::INT4,
    column_default: NULL::TEXT, is_nullable: 'YES', data_type: if(element_oid = 0, sql_name, 'ARRAY'),
    character_maximum_length: NULL::INT4, character_octet_length: NULL::INT4,
    numeric_precision: CASE
        WHEN name = 'numeric' THEN _precision(modifier) WHEN name = 'float4' THEN 24 WHEN name = 'float8' THEN 53
        WHEN category = 'N' THEN 8 * length END,
    numeric_precision_radix: CASE WHEN name = 'numeric' THEN 10 WHEN category = 'N' THEN 2 END,
    numeric_scale: CASE WHEN name = 'numeric' THEN _scale(modifier) WHEN name LIKE 'int_' THEN 0 END,
    datetime_precision: CASE WHEN name = 'date' THEN 0 WHEN category IN ('D', 'T') THEN 6 END,
    collation_name: NULL::TEXT, domain_name: NULL::TEXT, udt_catalog: database_name, udt_schema: 'pg_catalog',
    udt_name: name, is_identity: 'NO', is_generated: 'NEVER', is_updatable: 'NO'
FROM _columns JOIN _relations r ON r.oid = relation JOIN _types t ON t.oid = type_oid, _session;

CREATE TABLE information_schema_views (table_catalog TEXT, table_schema TEXT, table_name TEXT, view_definition TEXT);
CREATE TABLE information_schema_table_constraints (
    constraint_catalog TEXT, constraint_schema TEXT, constraint_name TEXT, table_catalog TEXT, table_schema TEXT,
    table_name TEXT, constraint_type TEXT
);
CREATE TABLE information_schema_key_column_usage (
    constraint_catalog TEXT, constraint_schema TEXT, constraint_name TEXT, table_catalog TEXT, table_schema TEXT,
    table_name TEXT, column_name TEXT, ordinal_position INT4
);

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
CREATE MACRO pg_is_in_recovery() AS false;
CREATE MACRO pg_encoding_to_char(id) AS 'UTF8';
CREATE MACRO pg_advisory_unlock_all() AS '';
CREATE MACRO pg_get_keywords() AS TABLE SELECT word: keyword_name, catdesc: keyword_category FROM duckdb_keywords();

CREATE MACRO pg_table_is_visible(id) AS id IN (SELECT oid FROM _relations WHERE schema_name = 'public');
CREATE MACRO has_table_privilege(id, privilege) AS privilege ILIKE '%select%',
    (grantee, id, privilege) AS privilege ILIKE '%select%';
CREATE MACRO has_schema_privilege(id, privilege) AS privilege ILIKE '%usage%',
    (grantee, id, privilege) AS privilege ILIKE '%usage%';

CREATE MACRO _precision(typmod) AS (nullif(typmod, -1) - 4) >> 16;
CREATE MACRO _scale(typmod) AS (nullif(typmod, -1) - 4) & 65535;
CREATE MACRO format_type(id, typmod) AS replace(
    _regtype_name(id), 'numeric', concat('numeric', '(' || _precision(typmod) || ',' || _scale(typmod) || ')')
);

CREATE MACRO quote_ident(word) AS if(
    word ~ '^[a-z_][a-z0-9_]*$'
        AND word NOT IN (SELECT keyword_name FROM duckdb_keywords() WHERE keyword_category <> 'unreserved'),
    word, '"' || replace(word, '"', '""') || '"'
);
CREATE MACRO array_upper(items, dimension) AS nullif(len(items), 0);
CREATE MACRO array_lower(items, dimension) AS if(len(items) > 0, 1, NULL);
CREATE MACRO _pg_expandarray(items) AS unnest(list_transform(items, lambda item, place: {x: item, n: place}));

-- Casts to regclass, regtype and regnamespace: from a name to its OID, and back.

CREATE MACRO _name_parts(dotted) AS list_transform(
    regexp_extract_all(dotted, '"[^"]*"|[^".]+'), lambda part: if(part LIKE '"%', trim(part, '"'), lower(part))
);
CREATE MACRO to_regclass(dotted) AS (
    SELECT map(list(parts), list(oid::UINTEGER)) FROM (
        SELECT parts: [schema_name, table_name], oid FROM _relations
        UNION ALL SELECT [table_name], oid FROM _relations WHERE schema_name = 'public'
    )
)[_name_parts(dotted)];
CREATE MACRO _regclass_name(id) AS (
    SELECT map(list(oid), list(concat(nullif(schema_name, 'public') || '.', quote_ident(table_name)))) FROM _relations
)[id::UINTEGER];
CREATE MACRO to_regtype(dotted) AS (
    SELECT map(list(name), list(oid::UINTEGER)) FROM (
        SELECT name, oid FROM _types UNION SELECT sql_name, oid FROM _types
        UNION VALUES ('int', 23), ('float', 701), ('decimal', 1700)
    )
)[_name_parts(dotted)[-1]];
CREATE MACRO _regtype_name(id) AS (SELECT map(list(oid), list(sql_name)) FROM _types)[id::UINTEGER];
CREATE MACRO to_regnamespace(dotted) AS (SELECT map(list(nspname), list(oid)) FROM pg_namespace)[_name_parts(dotted)[1]];
CREATE MACRO _regnamespace_name(id) AS (SELECT map(list(oid), list(nspname)) FROM pg_namespace)[id::UINTEGER];

-- Unknown sizes, and the definitions of objects that topics do not have.

CREATE MACRO pg_database_size(id) AS NULL::INT8;
CREATE MACRO pg_relation_size(id) AS NULL::INT8;
CREATE MACRO pg_table_size(id) AS NULL::INT8;
CREATE MACRO pg_total_relation_size(id) AS NULL::INT8;
CREATE MACRO pg_partition_ancestors(id) AS unnest([]::UINTEGER[]);
CREATE MACRO pg_relation_is_publishable(id) AS false;
CREATE MACRO col_description(id, place) AS NULL::TEXT;
CREATE MACRO obj_description(id, kind := NULL) AS NULL::TEXT;
CREATE MACRO pg_get_constraintdef(id, pretty := false) AS NULL::TEXT;
CREATE MACRO pg_get_expr(expression, id, pretty := false) AS NULL::TEXT;
CREATE MACRO pg_get_function_arguments(id) AS NULL::TEXT;
CREATE MACRO pg_get_function_result(id) AS NULL::TEXT;
CREATE MACRO pg_get_indexdef(id, place := 0, pretty := false) AS NULL::TEXT;
CREATE MACRO pg_get_serial_sequence(id, field) AS NULL::TEXT;
CREATE MACRO pg_get_statisticsobjdef_columns(id) AS NULL::TEXT;
CREATE MACRO pg_get_viewdef(id, pretty := false) AS NULL::TEXT;
