-- What dashboards and database browsers ask to connect, to list schemas, tables and columns, and to synchronize.
-- The statements are written for this test. Each uses the relations, functions and syntax of a query in the named
-- source, and adds conditions where PostgreSQL would also list its own objects. :orders is the OID of public.orders.

-- Grafana: public/app/plugins/datasource/grafana-postgresql-datasource/postgresMetaQuery.ts in grafana/grafana

SELECT current_setting('server_version_num')::int / 10000 AS major;
SELECT extname, extversion FROM pg_extension WHERE extname = 'timescaledb';
SELECT schema_name FROM information_schema.schemata WHERE schema_name NOT IN ('pg_catalog', 'pg_toast') ORDER BY 1;

SELECT quote_ident(table_schema) || '.' || quote_ident(table_name) AS "table"
FROM information_schema.tables
WHERE quote_ident(table_schema) IN ('public', 'latest')
ORDER BY CASE WHEN quote_ident(table_schema) IN (
    SELECT CASE WHEN trim(path[n]) = '"$user"' THEN user ELSE trim(path[n]) END
    FROM string_to_array(current_setting('search_path'), ',') path,
        generate_series(
            array_lower(string_to_array(current_setting('search_path'), ','), 1),
            array_upper(string_to_array(current_setting('search_path'), ','), 1)
        ) AS n
) THEN 0 ELSE 1 END, 1;

SELECT quote_ident(column_name) AS "column", data_type AS "type"
FROM information_schema.columns
WHERE CASE WHEN array_length(parse_ident('latest.orders'), 1) = 2
    THEN table_schema = (parse_ident('latest.orders'))[1] AND table_name = (parse_ident('latest.orders'))[2] END;

SELECT quote_ident(column_name), parse_ident('Latest . "Web.clicks-2"."a""b"')
FROM information_schema.columns
WHERE quote_ident(table_name) = '"Web.clicks-2"' AND table_schema IN (SELECT s FROM unnest(current_schemas(false)) s);

-- Metabase: src/metabase/driver/postgres.clj in metabase/metabase

SET ROLE NONE;
SET SESSION TIMEZONE TO 'UTC';
show timezone;
SELECT typname FROM pg_type t WHERE t.oid IN (SELECT DISTINCT enumtypid FROM pg_enum e);

SELECT nspname AS "schema", c.relname AS "name", CASE relkind WHEN 'r' THEN 'TABLE' ELSE NULL END AS "type",
    description, NULLIF(s.n_live_tup, 0) AS "rows"
FROM pg_catalog.pg_class AS c
JOIN pg_catalog.pg_namespace AS n ON n.oid = relnamespace
LEFT JOIN pg_catalog.pg_description AS d ON objoid = c.oid AND objsubid = 0 AND classoid = 'pg_class'::regclass
LEFT JOIN pg_stat_user_tables AS s ON s.schemaname = nspname AND s.relname = c.relname
WHERE nspname !~ '^pg_' AND nspname <> 'information_schema' AND relkind in ('r', 'p', 'v', 'f', 'm')
ORDER BY "type", "schema", "name";

WITH readable AS (
    SELECT schemaname, tablename, '"' || schemaname || '"."' || replace(tablename, '"', '""') || '"' AS quoted FROM (
        SELECT schemaname, tablename FROM pg_catalog.pg_tables
        UNION SELECT schemaname, viewname FROM pg_catalog.pg_views
        UNION SELECT schemaname, matviewname FROM pg_catalog.pg_matviews
    ) t
    WHERE schemaname IN ('public', 'latest') AND pg_catalog.has_schema_privilege(current_user, schemaname, 'usage')
)
SELECT NULL as role, schemaname as schema, tablename as table,
    pg_catalog.has_any_column_privilege(current_user, quoted, 'select') as select,
    pg_catalog.has_any_column_privilege(current_user, quoted, 'update') as update,
    pg_catalog.has_table_privilege(current_user, quoted, 'delete') as delete
FROM readable;

SELECT c.table_schema AS "table-schema", c.table_name, c.column_name, c.ordinal_position - 1 AS "position",
    FORMAT('%s', udt_name) AS "type", FORMAT('"%s"."%s"', udt_schema, udt_name) AS "qualified",
    k.column_name IS NOT NULL AS "pk?",
    COL_DESCRIPTION(
        CAST(CAST(FORMAT('%I.%I', CAST(c.table_schema AS TEXT), c.table_name) AS REGCLASS) AS OID), c.ordinal_position
    ) AS "comment",
    (column_default IS NOT NULL AND column_default LIKE '%nextval(%') OR is_identity <> 'NO' AS "serial",
    is_generated = 'ALWAYS' AS "generated"
FROM "information_schema"."columns" AS c
LEFT JOIN (
    SELECT u.table_name, u.column_name FROM information_schema.table_constraints AS t
    JOIN information_schema.key_column_usage AS u ON t.constraint_name = u.constraint_name
    WHERE constraint_type = 'PRIMARY KEY'
) AS k ON k.table_name = c.table_name AND k.column_name = c.column_name
WHERE c.table_schema !~ '^information_schema|pg_'
UNION ALL
SELECT 'x', relname, attname, attnum - 1, FORMAT('%s', typname), NULL, FALSE,
    COL_DESCRIPTION(c.oid, attnum), FALSE, FALSE
FROM pg_class AS c JOIN pg_attribute ON attrelid = c.oid JOIN pg_type AS t ON t.oid = atttypid WHERE relkind = 'm'
ORDER BY "table-schema", table_name, "position";

SELECT conname, attname FROM pg_constraint AS c JOIN pg_attribute AS a ON attrelid = conrelid
WHERE contype = 'f'::char AND attnum = ANY(conkey);

SELECT TRIM(BOTH '"' FROM PG_CATALOG.PG_GET_INDEXDEF(indexrelid, place, FALSE)) AS "field"
FROM (
    SELECT indexrelid, (INFORMATION_SCHEMA._PG_EXPANDARRAY(indkey)).n AS place FROM pg_index
    WHERE indrelid = :orders AND PG_CATALOG.PG_GET_EXPR(indpred, indrelid) IS NULL
) AS i
WHERE place = 1;

-- DBeaver: PostgreSchema.java in dbeaver/dbeaver, and the logs of its queries in issue 35810 there, in issue 135 of
-- datafusion-contrib/datafusion-postgres and in the test TDCQ01 of YottaDB's Octo

SELECT current_schema(), session_user;
SET search_path = public, "$user";
RESET search_path;
SELECT db.oid, db.* FROM pg_catalog.pg_database db WHERE datname = 'ottla';
SELECT name, setting FROM pg_catalog.pg_settings WHERE name = 'standard_conforming_strings';
SELECT * FROM pg_catalog.pg_settings WHERE name = '';
SELECT string_agg(word, ',') FROM pg_catalog.pg_get_keywords() WHERE word <> ALL ('{a,"null",select}'::text[]) AND word LIKE 'sel%';
SELECT description FROM pg_shdescription JOIN pg_database ON objoid = pg_database.oid WHERE datname = 'ottla';
SELECT r.oid, r.* FROM pg_catalog.pg_roles r WHERE rolname = 'ottla';
SELECT t.*, nullif(pg_tablespace_location(t.oid), '') loc FROM pg_catalog.pg_tablespace t WHERE t.oid = 1663;

SELECT n.oid, n.*, description FROM pg_catalog.pg_namespace n
LEFT OUTER JOIN pg_catalog.pg_description ON objoid = n.oid AND classoid = 'pg_namespace'::regclass
WHERE nspname IN ('public', 'latest') ORDER BY nspname;

SELECT t.oid, typname, typlen, typbyval, typtype, typcategory, typispreferred, typdelim, typelem, typarray, typinput,
    typoutput, typreceive, typsend, typalign, typstorage, typcollation, relkind,
    format_type(nullif(typbasetype, 0), typtypmod) AS base
FROM pg_catalog.pg_type t LEFT OUTER JOIN pg_catalog.pg_class c ON c.oid = typrelid
WHERE ltrim(typname, '_') IN (
    'bool', 'bytea', 'char', 'int2', 'int4', 'int8', 'text', 'oid', 'json', 'jsonb', 'float4', 'float8', 'bpchar',
    'varchar', 'date', 'time', 'timestamp', 'timestamptz', 'interval', 'numeric', 'uuid'
) AND (relkind IS NULL OR relkind = 'c');

SELECT c.oid, c.*, pg_catalog.pg_get_expr(relpartbound, c.oid) AS bound, pg_catalog.pg_get_partkeydef(c.oid) AS key
FROM pg_catalog.pg_class c
LEFT OUTER JOIN pg_depend d ON refobjid = c."oid" AND deptype = 'i' AND refobjsubid <> 0
WHERE relnamespace = 2200 AND relkind NOT IN ('i', 'I', 'c');

SELECT relname, a.*, pg_catalog.pg_get_expr(adbin, adrelid, true) AS default_value
FROM pg_catalog.pg_attribute a INNER JOIN pg_catalog.pg_class c ON (attrelid = c.oid)
LEFT OUTER JOIN pg_catalog.pg_attrdef ON (adrelid = attrelid AND adnum = attnum)
WHERE NOT attisdropped AND attnum > 0 AND c.oid = :orders ORDER BY attnum;

SELECT c.*, CASE WHEN contype = 'c' THEN "substring"(pg_get_constraintdef(c.oid), 7) END source
FROM pg_catalog.pg_constraint c WHERE conrelid = :orders;
SELECT i.*, pg_catalog.pg_stat_get_numscans(indexrelid) FROM pg_catalog.pg_index i WHERE indrelid = :orders;
SELECT r.*, pg_get_ruledef(r.oid) FROM pg_rewrite r WHERE ev_class = :orders AND rulename <> '_RETURN'::name;
SELECT t.* FROM pg_trigger t LEFT JOIN pg_proc p ON p.oid = tgfoid WHERE tgrelid = :orders AND NOT tgisinternal;
SELECT relkind::text || COALESCE(reloptions::text, '') AS kind, pg_total_relation_size(oid) < 0 IS TRUE AS negative
FROM pg_class WHERE oid = :orders;

-- pgAdmin: pgadmin/utils/driver/psycopg3/connection.py and check_recovery.sql in the package pgadmin4

SET DateStyle=ISO;
SELECT set_config('bytea_output', 'hex', false) FROM pg_show_all_settings() WHERE name = 'bytea_output';
SELECT pg_encoding_to_char(encoding), has_database_privilege(oid, 'CREATE'), has_database_privilege(datname, 'CONNECT')
FROM pg_catalog.pg_database WHERE datname = current_database();
SELECT gss_authenticated FROM pg_catalog.pg_stat_gssapi WHERE pid = pg_backend_pid() AND encrypted;
SELECT CASE WHEN usesuper THEN pg_is_wal_replay_paused() END AS paused FROM pg_user WHERE usename = current_user;

SELECT 'pg_signal_backend' = ANY(ARRAY(
    WITH RECURSIVE groups AS (
        SELECT pg_roles.oid, pg_roles.rolname FROM pg_catalog.pg_roles WHERE pg_roles.oid = me.oid
        UNION ALL
        SELECT roleid, r.rolname FROM groups g JOIN pg_auth_members ON member = g.oid JOIN pg_roles r ON r.oid = roleid
    ) SELECT rolname FROM groups
)) AS may_signal
FROM pg_catalog.pg_roles AS me WHERE rolname = current_user;

-- pgcli: pgcli/pgexecute.py in its package

SELECT * FROM unnest(current_schemas(true)), current_database();
SELECT proname, COALESCE(proallargtypes::regtype[], proargtypes::regtype[])::text[], prorettype::regtype::text,
    prokind = 'a' is_aggregate, pg_get_expr(proargdefaults, 0)
FROM pg_catalog.pg_proc WHERE pronamespace = 2200 AND prorettype::regtype != 'trigger'::regtype;
SELECT attname, atttypid::regtype::text type_name FROM pg_attribute WHERE attrelid = :orders AND attnum > 0 ORDER BY attnum;
SELECT unnest((SELECT array_agg(attname ORDER BY i) FROM (SELECT unnest(confkey) AS attnum, generate_subscripts(confkey, 1) AS i) k
    JOIN pg_attribute a USING (attnum) WHERE a.attrelid = f.confrelid)) AS parent
FROM pg_constraint f WHERE contype = 'f';

-- Harlequin: adapter.py and completions.py in the package harlequin-postgres

SELECT routine_name FROM information_schema.routines WHERE routine_schema = 'public' AND routine_name NOT ILIKE 'pg\_%';
SELECT * FROM information_schema.tables WHERE table_catalog = current_database() AND table_schema = 'latest';
SELECT * FROM information_schema.columns WHERE table_schema = 'public' ORDER BY table_name, ordinal_position;

-- Names of the catalog's own relations

SELECT 'pg_class'::regclass AS a, to_regclass('pg_catalog.pg_type') AS b, 1259::regclass AS c,
    'information_schema.tables'::regclass AS d, to_regclass('tables') AS e, 'latest."Web.clicks-2"'::regclass AS f;

-- ADBC's PostgreSQL driver, which test_catalog.py also runs

SELECT typname FROM pg_type WHERE (typreceive != 0 OR typsend != 0) AND typreceive::TEXT != 'array_recv' AND oid < 18;
SELECT typname FROM pg_type WHERE typmodin = 0 AND oid < 18;
