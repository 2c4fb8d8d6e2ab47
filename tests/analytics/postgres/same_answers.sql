-- One query a line. The gateway and PostgreSQL must give the same names, types and values.

-- Grafana's macros
SELECT floor(extract(epoch from placed) / 300) * 300 AS "time", avg(price) AS value FROM sales WHERE placed BETWEEN '2024-01-01T00:00:00Z' AND '2024-12-31T23:59:59.999Z' GROUP BY 1 ORDER BY 1
SELECT extract(epoch from placed) as "time", big FROM sales WHERE placed >= '2023-01-01T00:00:00Z' ORDER BY id
SELECT floor((big) / 60) * 60 AS "time", count(*) FROM sales GROUP BY 1 ORDER BY 1
SELECT date_bin('1 hour', placed, TIMESTAMP '2001-01-01') AS time, sum(big) FROM sales GROUP BY 1 ORDER BY 1
SELECT t AS time, count(id) FROM generate_series('2024-03-29T00:00:00Z'::timestamptz, '2024-04-02T00:00:00Z', '1 day') t LEFT JOIN sales ON date_trunc('day', placed) = date_trunc('day', t) GROUP BY t ORDER BY t
SELECT width_bucket(price, -50, 50, 7), width_bucket(ratio, 0, 1, 4), width_bucket(small, 10, -10, 3), width_bucket(0.3, 0, 1.0, 10), width_bucket(5, 5, 0, 2), width_bucket(5, 0, 5, 2), width_bucket(0, 5, 0, 2) FROM sales WHERE ratio IS NULL OR abs(ratio) < 1e9 ORDER BY id
SELECT '2024-03-01 10:00:00.000 +01:00'::timestamptz, timestamptz '2024-03-01 10:00:00 -0530', '2024-03-01 10:00:00 +01'::timestamp, count(*) FROM sales WHERE placed < '2024-03-31 03:00:00 +02'
-- Metabase
SELECT CAST((DATE_TRUNC('week', CAST((placed + INTERVAL '1 day') AS timestamp)) + INTERVAL '-1 day') AS date) AS "placed", COUNT(*) AS "count" FROM "public"."sales" GROUP BY CAST((DATE_TRUNC('week', CAST((placed + INTERVAL '1 day') AS timestamp)) + INTERVAL '-1 day') AS date) ORDER BY CAST((DATE_TRUNC('week', CAST((placed + INTERVAL '1 day') AS timestamp)) + INTERVAL '-1 day') AS date) ASC
SELECT (FLOOR((("public"."sales"."price" - 0.0) / 12.5)) * 12.5) + 0.0 AS "price", SUM("public"."sales"."big") AS "sum" FROM "public"."sales" GROUP BY (FLOOR((("public"."sales"."price" - 0.0) / 12.5)) * 12.5) + 0.0 ORDER BY (FLOOR((("public"."sales"."price" - 0.0) / 12.5)) * 12.5) + 0.0 ASC
SELECT CAST(big AS float) / NULLIF(CAST(small AS float), 0.0), COALESCE(NULLIF((CAST(extract(dow from placed) AS integer) + 1) % 7, 0), 7), SUBSTRING(word, 1, 1234), ROUND(CAST(ratio AS decimal)) FROM sales ORDER BY id
SELECT (doc::json#>> array['b', 'c']::text[])::text, (doc::jsonb #>> '{l,0}')::decimal, LOWER(word) LIKE '%a%', CEIL((CAST(extract(doy from due) AS integer) / 7.0)) FROM sales ORDER BY id
SELECT to_timestamp('20240131235958', 'YYYYMMDDHH24MISS'), to_date('31 Jan 2024', 'DD Mon YYYY'), TO_TIMESTAMP(1700000000123 / 1000.0), make_time(1, 2, 0), now() - now()
SELECT count(*) FROM sales TABLESAMPLE SYSTEM (100)
SELECT count(*) FROM sales TABLESAMPLE BERNOULLI (100.0) REPEATABLE (1)
SELECT count(*) FROM sales AS s TABLESAMPLE SYSTEM (0)
-- Names
SELECT 1, 'a', true, 1 + 1, NULL, -id, id::text, 1::int, 1::float8, '1'::varchar(2), ARRAY[1], sizes[1], coalesce(1), nullif(1, 2), CASE WHEN true THEN 1 END, CASE WHEN true THEN 1 ELSE id END FROM sales WHERE id = 0
SELECT count(*), EXISTS (SELECT 1), (SELECT max(1)), (SELECT 1 AS Inner), ARRAY(SELECT 1), trim(' a'), INTERVAL '1' DAY, 'a' ~ 'b', 'a' LIKE 'b', 'a' SIMILAR TO 'b', 1 Total, 2 AS "Mixed", DATE '2020-01-01', current_date - current_date, 1::float AS float
SELECT count, sum FROM (SELECT count(*), sum(small) FROM sales) t
SELECT id::text FROM sales ORDER BY id
SELECT 1 AS n UNION ALL SELECT NULL ORDER BY n DESC
SELECT 1 AS one, true AS yes, 2 AS two, sum(small) / 2, coalesce(avg(price), sum(price)) FROM sales GROUP BY 1, 2, 3
SELECT * FROM (VALUES (1, 2)) v WHERE column1 = 1
SELECT * FROM (SELECT 2 z, 1 a) x JOIN (SELECT 3 b, 1 a) y USING (a) FULL JOIN (SELECT 4 c, 5 b) w USING (b) ORDER BY 1
SELECT id, (small, big) > (3, 0), (small, paid) <= (3, true), (small, word) <> (3, 'a'), (small, paid) NOT IN ((3, true), (4, NULL)), (small, big) IS NULL, (small, big) IS NOT NULL FROM sales ORDER BY id
SELECT array_agg(DISTINCT small), string_agg(DISTINCT word, ','), json_object_agg(id, placed ORDER BY id) FROM sales
SELECT (SELECT sum(g) / count(*) FROM generate_series(1, id + 1) g), placed::time FROM sales ORDER BY id
-- Numbers
SELECT round(1.5, 3)::text, round(5, 2)::text, trunc(1.99, 1)::text, x = 0.1, x > 0.1, x = '0.1', x BETWEEN 0 AND 0.1 FROM (VALUES (0.1::real)) t(x)
SELECT 7 / 2, -7 / 2, 7 % -2, 7.0 / 2, 7 / 2::float, floor(0.3 / 0.1), 1700000000123456789 / 1000.0, 1 / 3e10, '7' / 2, 7 / '2', 1e3 / 7, div(7.5, 2), 2 ^ 3 ^ 2
SELECT round(2.5), round(2.5::float8), round(-3.5::float8), 2.5::int, 2.5::float8::int, 1.005::float8::numeric(10, 2), round(1234, -2), round(avg(x)), avg(x)::int, avg(x) * avg(x * 1000) * avg(x * 1000) FROM (VALUES (2), (3)) t(x)
SELECT 1e15::float8, 1234567::real, 1e15::float8::text, (-1234567)::real::text, 1e-5::float8::text, '-inf'::float8::text, 0.5::text, 0.1::real * 3, 1.5::float8::numeric::text
SELECT * FROM (SELECT sum(price) FROM sales) a UNION ALL SELECT * FROM (SELECT avg(price) FROM sales) b ORDER BY 1
SELECT 'abc'::char, 'abc'::varchar(2), CAST(12345 AS character varying(3)), 'a'::pg_catalog.text, pg_catalog.lower('A'), 1 OPERATOR(pg_catalog.+) 2, 'a' OPERATOR(pg_catalog.~) 'a'
SELECT pg_typeof(1), pg_typeof(1.5), pg_typeof(word), pg_typeof(ratio), pg_typeof(placed), pg_typeof(placed::timestamp), pg_typeof(sizes) FROM sales WHERE id = 0
SELECT mode() WITHIN GROUP (ORDER BY x), mode() WITHIN GROUP (ORDER BY x DESC), percentile_cont(0.3) WITHIN GROUP (ORDER BY x DESC), percentile_cont(ARRAY[0.5, 1]) WITHIN GROUP (ORDER BY x), percentile_disc(0.5) WITHIN GROUP (ORDER BY x DESC), every(x > 1) FROM (VALUES (4), (3), (2), (1), (NULL), (NULL)) t(x)
SELECT sum(DISTINCT small), avg(DISTINCT big) FILTER (WHERE paid), grouping(paid), paid FROM sales GROUP BY ROLLUP (paid) HAVING sum(id) / 2 > 0 ORDER BY 3, 4
SELECT rank() OVER w, percent_rank() OVER w, cume_dist() OVER w, nth_value(big, 2) OVER w, lead(id, 2, -1) OVER w, sum(small) OVER (w ROWS 1 PRECEDING) FROM sales WINDOW w AS (ORDER BY big DESC, id) ORDER BY id
SELECT DISTINCT ON (small / 2) small / 2, id FROM sales ORDER BY small / 2 DESC, id
WITH RECURSIVE r(n) AS (SELECT 100 UNION ALL SELECT n / 3 FROM r WHERE n > 0) SELECT * FROM r
SELECT coalesce(-1.5, round(100.0, -1)), CASE WHEN count(*) > 0 THEN 0.005 ELSE sum(price) END, greatest(0.005, sum(price) * 0) FROM sales
-- Text
SELECT format('%s', 'int8'), format('%I.%I', 'public', 'My table'), format('%L %L %L', NULL, 'it''s', 'a\b'), format('%s %1$s $0 pg.x(', 1), format('%5s|%-5s|', 1, 2), format('{}'), format(NULL, 1)
SELECT to_char(1234.5, '9,999.99'), to_char(-0.5, '99.9'), to_char(0, '999'), to_char(0, '9.99'), to_char(0, 'FM9.99'), to_char(0.5, 'FM9.99'), to_char(12345, '999'), to_char(-12345.6, 'FM9,999.0'), to_char(5, 'FM00'), to_char(12.5, '990.0%'), to_char(0.125::float8, '0.99'), to_char(12, '9G999D9'), to_char(-0.01, '9.9'), to_char(5, '9099')
SELECT to_char(placed, 'YYYY-MM-DD"T"HH24:MI:SS.USOF TZH:TZM'), to_char(placed, 'MONTH month DAY dy WW W D CC SSSS FF2 yyyy'), to_char(placed::timestamp, 'HH:MI PM, "Q"Q FMHH24 DDTH') FROM sales ORDER BY id
SELECT substring('abc' FROM 'a|ab'), substring('abc' FROM '(x)?b'), substring('foo bar' FROM '(?i)(BAR|foo)'), regexp_replace('  a ', '^\s+|\s+$', '', 'g'), regexp_replace('ab', '(a)(b)', '\2\1\\'), regexp_match('ab', '(a)(x)?'), 'a b' ~ 'a\b', 'é' ~ '^\w$', regexp_like('A', 'a', 'i')
SELECT regexp_split_to_array('a1b22c', '\d+'), regexp_split_to_array('abc', ''), regexp_replace('abc', 'x*', '-', 'g'), regexp_replace(E'a\nb', '^', '>', 'gn'), 'abc' ~ ('^' || 'a'), 'abc' SIMILAR TO 'a%' AND true
SELECT encode('ab'::bytea, 'hex'), decode('6162', 'hex'), encode('é'::bytea, 'base64'), sha256('a'), quote_ident('select'), quote_ident('name'), quote_literal(1), overlay('abc' PLACING 'X' FROM 2), btrim('xax', 'x'), 'a%' LIKE 'a!%' ESCAPE '!'
SELECT '\x6162'::bytea = '\x6162', length('\x6162'::text::bytea), '\x61'::text = '\x61', '1/2/3'::text = '1/2/3', substring('3.5x' FROM '\d+(\.\d+)?')
-- Times
SELECT INTERVAL '1.5 days', INTERVAL '1.5 months', INTERVAL '1 day ago', INTERVAL '5m', INTERVAL '1h', INTERVAL '1d', INTERVAL '1w', INTERVAL '1 mon', INTERVAL '100ms', INTERVAL '1 day +02:00', INTERVAL '-1 day 02:00', INTERVAL '-1:30', INTERVAL '90', INTERVAL '1.5 years', INTERVAL '1.5 weeks'
SELECT INTERVAL '1 month' / 7, INTERVAL '1 month' * 1.5, INTERVAL '1.5' SECOND, '2 days'::text::interval, extract(epoch FROM INTERVAL '-14 months'), extract(day FROM INTERVAL '49 hours'), extract(year FROM INTERVAL '14 months'), date_trunc('hour', INTERVAL '1 day 90 minutes')
SELECT extract(year FROM DATE '2024-05-01')::text, extract('Second' FROM TIME '01:02:03.5'), extract(timezone FROM placed), extract(millennium FROM placed), extract(julian FROM due), date_part('epoch', due), date_trunc('millennium', placed::timestamp) FROM sales ORDER BY id
SELECT TIMESTAMPTZ '2024-03-31 02:30', TIMESTAMPTZ '2024-10-27 02:30', TIMESTAMPTZ '2024-03-30 02:30' + INTERVAL '1 day', TIMESTAMPTZ '2024-10-26 02:30' + INTERVAL '1 day', TIMESTAMPTZ '2024-01-01 10:00 America/New_York', '2024-01-01T23:30:00-05:00'::date, '2020-01-01 00:00:00.5'::timestamp(0)
SELECT * FROM generate_series(DATE '2024-01-31', DATE '2024-04-30', INTERVAL '1 month')
-- Arrays and sets
SELECT '{1, 2}'::int[], '{"a b",NULL,"NULL","x\"y"}'::text[], '{1.23456}'::numeric[], '{2024-01-01}'::date[], '{t,f}'::bool[], '{}'::text[], ARRAY[0.0001]::numeric[], 1 = ANY('{}'), 1 <> ALL('{}'), 1.5 = ANY('{1.50}'), 1 = ANY(NULL::int[]), 1 = ANY(SELECT unnest(NULL::int[]))
SELECT id FROM sales WHERE due = ANY('{2024-01-31,2024-03-30}') OR word = ANY('{a}'::text[]) OR big = ANY(ARRAY[1, 2]) ORDER BY id
SELECT g, g / 2, n FROM generate_series(1, 3) g, generate_series(5, 1, -3) WITH ORDINALITY AS s(v, n) ORDER BY 1, 3
SELECT generate_series(1, 3) * 2, generate_series(1, 2)::text
SELECT id, u FROM sales, unnest(sizes) u ORDER BY 1, 2
SELECT * FROM regexp_split_to_table('a b', '\s') AS w, string_to_table('x,y', ',') ORDER BY 1, 2
-- JSON
SELECT '"x"'::jsonb -> 0, '"x"'::json -> 0, '[1]'::jsonb -> 0 ->> -1, '1'::jsonb -> 1
SELECT '{"b":1,"a":2}'::jsonb = '{"a": 2, "b": 1}', '{"a":1}'::jsonb ?| '{a,z}', '{"a":1}'::jsonb ?& array['a', 'z'], '{"/a":1,"$r":2,"q\"":3}'::json ->> '/a', '{"$r":2}'::json->>'$r', '{"q\"":3}'::json->>'q"', '[1,2]'::json -> -1, '[1]'::json -> '0', json_extract_path_text('{"a":{"b":"c"}}', 'a', 'b'), '{"*":1,"b":2}'::json ->> '*'
SELECT id FROM sales WHERE paid AND doc::json -> 'b' ->> 'c' = 'x' OR doc::jsonb->'l' IS NULL AND id > 3 ORDER BY id
SELECT * FROM json_each('{"a":1,"b":"x"}') a, jsonb_each_text('{"c":"y"}') AS b(k, v), json_array_elements('[1,{}]') c, json_array_elements_text('["s"]'), json_object_keys('{"k":1}') ORDER BY a.key, c.value::text
SELECT jsonb_array_elements_text('["a",null,1]'), jsonb_build_array(1, 'a', NULL, 0.5), jsonb_typeof('1.5'), jsonb_array_length('[1]')
SELECT row_to_json(t), json_build_object(id, placed) FROM (SELECT id, word, price, placed::text FROM sales) t ORDER BY id
-- Columns with the names of the macros' parameters
SELECT other > '2024-01-01 00:00:00+01', string = '1.50', number > 0.5, form = '{1}', argument_1 < '1.5' FROM (VALUES ('2023-12-31 23:30:00Z'::timestamptz, 1.5, 0.5::real, ARRAY[1], 2.5)) t(other, string, number, form, argument_1)
SELECT (t).id, (t).word::text FROM sales t ORDER BY 1
-- Checked values
SELECT lag(n) OVER (ORDER BY stamp::timestamptz), rank() OVER (PARTITION BY stamp::date ORDER BY n::int) FROM (VALUES ('2024-01-01T10:00:00Z', '10'), ('2024-01-01T10:30:00+01:00', '9')) t(stamp, n) ORDER BY n
SELECT format('%I', a), format('%I', b), n > 1.5 FROM (VALUES ('x', 'y')) t(a, b), (SELECT NULL::int + NULL AS n) u
-- Computed arguments, large numbers and zones
SELECT round(1.2345, 1 + 1), trunc(1.2345, 4 / 2), round(1.2345, CASE WHEN true THEN 2 ELSE 1 END), pg_size_pretty(10239::bigint), pg_size_pretty(10752::bigint), pg_size_pretty(-20000000000), pg_size_pretty(10485248::bigint)
SELECT round(x, n), trunc(x, n), round(15, n) FROM (VALUES (-12.555), (0.5)) a(x), (VALUES (-1), (0), (2), (9), (NULL)) b(n) ORDER BY x, n
SELECT 100000000000000000000000 / 10, 1234567890123456789 / 0.001, 1.0 / 4, avg(x), CASE WHEN true THEN sum(x) ELSE 0.5 END FROM (VALUES (100000000000000000000000.5)) t(x)
SELECT 1000000000000000000000000000000 / 4, sum(x) / 1 FROM (VALUES (1.5)) t(x)
SELECT format(f, 'a b', true), format(f || '', NULL || 'x', 1.5) FROM (VALUES (1, '%s and %s'), (2, '%2$-4s|%1$5L|%%|%I'), (3, ''), (4, NULL), (5, 'x{')) t(n, f) ORDER BY n
SELECT regexp_replace('Éb c.d', p, r, f), 'éb c' ~ p, substring('éb c' FROM p), regexp_like('B', p, 'i') FROM (VALUES (1, '\w+'), (2, '[[:alpha:].]'), (3, '^\s*É'), (4, '(?i)B'), (5, '(b|c)'), (6, 'b (\S)'), (7, ''), (8, NULL)) a(n, p), (VALUES (1, '<\&>', 'g'), (2, '\\', ''), (3, '', 'gi'), (4, NULL, ''), (5, '\x', NULL)) b(m, r, f) ORDER BY n, m
SELECT 'a.c' SIMILAR TO p, regexp_split_to_array('a, b', s) FROM (VALUES (1, 'a.%', ',\s*'), (2, '(a|b)_[a-c]', ' '), (3, '.%', 'x'), (4, NULL, NULL)) t(n, p, s) ORDER BY n
SELECT regexp_replace('https://x', '^(http://|https://)', ''), regexp_replace('www.a.b', '^(www\.|web\.)', ''), substring('a.b' FROM 'a|a\.'), substring('(ab' FROM '\(a|b')
SELECT date_trunc(f, t), date_part(f, t), date_part(f, t::timestamptz), date_part(f, INTERVAL '14 months 1.5 seconds') FROM (VALUES ('month'), ('second'), ('century'), ('milliseconds'), ('year')) a(f), (VALUES (TIMESTAMP '2000-03-04 05:06:07.25')) b(t) ORDER BY f
SELECT date_part(f, DATE '2024-01-02'), date_part(lower('EPOCH'), TIME '01:00:00.5') FROM (VALUES ('epoch'), ('dow'), ('julian')) t(f) ORDER BY f
SELECT zone, TIMESTAMPTZ '2024-07-01 10:00Z' AT TIME ZONE zone, date_trunc('day', TIMESTAMPTZ '2024-07-01 22:30Z', zone) FROM unnest('{HST,PST,PDT,MST,MDT,CST,CDT,EST,EDT,utc,GMT,UCT,WET,Z,BST,CET,MET,CEST,EET,EEST,JST,Japan,Zulu,GB,EST5EDT}'::text[]) zone ORDER BY 1
SELECT '2024-07-01 10:00 EST'::timestamptz, '2024-07-01 10:00:00.5 cet'::timestamptz, '2024-07-01 10:00 utc'::timestamptz, '2024-07-01 10:00 PST'::timestamp, 'abcd'::char(3), CAST(12 AS character(2))
-- JSON as it is written, the text of jsonb, and containment
SELECT item ->> 'a', item, item.value, count(*) FROM jsonb_array_elements('[{"a": 1}, {"a": 1}]') item WHERE item ? 'a' GROUP BY 1, 2, 3
SELECT item, count(*), string_agg(DISTINCT item, ',' ORDER BY item) FROM (VALUES ('["b", null, "a", "b"]')) t(d), json_array_elements_text(d::json) item GROUP BY item ORDER BY item NULLS FIRST
SELECT DISTINCT -item::int AS item FROM json_array_elements_text('[1, 2]') item WHERE item <> '3' ORDER BY item
SELECT item, * FROM (VALUES ('[1]'::json)) t(item), json_array_elements(item) item
SELECT item, generate_series FROM generate_series(1, 1) item, (SELECT * FROM generate_series(2, 2)) t
SELECT d ->> 'a', d -> 'b' ->> 'c', (d -> 'l')::text, d -> 'l' ->> -1, d #>> '{b}', d ->> 'n', d #>> '{l,1,x}', d ->> '$.a' FROM (VALUES ('{"a": 1, "b": {"c": "x" , "c" : [ 1.10 ]}, "$.a": 0, "\u0061": "[2,", "l": [1e2, {"x": {}}, [ ]], "n": 12345678901234567890.120}'::json)) t(d)
SELECT '{"bb":1.5,"a":[null,true,"s,:",{"é":1,"zz":{},"z":[]}],"c":1e2,"a ":"n","bb":-0.25,"":12345678901234567890.12}'::jsonb::text, 'null'::jsonb::text, '"x"'::jsonb::text, NULL::jsonb::text, '[1.0, 10]'::jsonb = '[1, 1e1]', '{"a":1}'::jsonb -> 'a' = '1.0', '{"a":{"b":1,"c":2}}'::jsonb ->> 'a'
SELECT jsonb_object_keys('{"bb":1,"c":2,"c":3}'::jsonb), json_array_elements_text('[{"a": 1}, 1.50]')
SELECT * FROM json_each_text('{"a": [1, 2], "b": null, "c": "x"}')
SELECT json_build_object('a', 1, 'b', ARRAY[1, NULL])::text, jsonb_build_object('bb', 1, 'c', NULL)::text, json_build_array(1, 'a', NULL)::text, json_build_object()::text, json_build_array()::text, to_jsonb(ARRAY[1, 2])::text, to_json('{"a": 1}'::json)::text, json_agg(x)::text, jsonb_agg(x)::text, json_object_agg(x, x)::text, jsonb_object_agg(x, x)::text FROM (VALUES (1), (2)) t(x)
SELECT row_to_json(t)::text, to_jsonb(t) ->> 'z' FROM (SELECT TIMESTAMP '2024-01-01 10:00' a, TIMESTAMPTZ '2024-07-01 10:00Z' z, '2024-01-01 10:00:00'::text s, NULL::timestamp n, INTERVAL '1 month' i, '\x0022'::bytea b) t
SELECT a::jsonb @> b::jsonb, a::jsonb <@ b::jsonb FROM unnest(ARRAY['1', '"1"', 'null', '[]', '{}', '[1, [2, 3]]', '[[3]]', '[1.0]', '{"a": {"b": [1, {"c": null}]}, "d": 1}', '{"a": {"b": [{}]}}', '{"b": [1]}', '{"a": {"b": 1}}', NULL]) WITH ORDINALITY x(a, n), unnest(ARRAY['1', '[]', '{}', '[3]', '[[3], 1, 1]', '{"d": 1.0}', '{"a": {"b": [{"c": null}]}}', '{"a": {"b": [1]}}', '{"c": null}', NULL]) WITH ORDINALITY y(b, m) ORDER BY n, m
SELECT '{"a": 1}'::jsonb @> '{"a": 1}', '["x"]'::jsonb @> '"x"', '{}'::jsonb @> '{}', '{"a": 1}' <@ '{"a": 1, "b": 2}'::jsonb
SELECT k, d FROM (VALUES (2, '1'::jsonb), (1, '2')) t(k, d) ORDER BY k
SELECT json_agg(t)::text FROM (VALUES (1, TIMESTAMP '2024-01-01'), (2, NULL)) t(a, b)
SELECT d::jsonb @> '{"a": 1.0, "s": "é"}', d::jsonb @> '{"0": null}', d::jsonb -> 'o' ->> 'k', d::jsonb #>> '{o}', d::jsonb ? 's' FROM unnest(ARRAY['{"a": 2, "a": 1, "s": "\u00e9", "o": {"k":[1,2], "": 0}}', '[null]', '{"0": null}', '1', NULL]) WITH ORDINALITY t(d, n) ORDER BY n
-- Intervals, LIKE ANY, subscripts and the clock
SELECT (array_agg(item ORDER BY item))[count(*) / 2], (array_agg(item ORDER BY item))[count(1)], round(1.23456, count(*)::int) FROM generate_series(5, 8) item
SELECT sum(x), avg(x), sum(x) FILTER (WHERE false), sum(-x), sum(x) FILTER (WHERE x < INTERVAL '0 days') FROM (VALUES (INTERVAL '1 year -3 days 04:05:06.5'), (INTERVAL '-1 month 40 days -25 hours'), (INTERVAL '-1 microsecond'), (NULL)) t(x)
SELECT sum(x) OVER (ORDER BY x), avg(x) OVER (ORDER BY x) FROM (VALUES (INTERVAL '1 day'), (INTERVAL '1 month')) t(x)
SELECT make_interval(), make_interval(1, 2, 3, 4, 5, 6, 7.5), make_interval(days => n), make_interval(1, secs => -0.25, mins := n) FROM (VALUES (1), (NULL)) t(n)
SELECT w LIKE ANY (ARRAY['a%', '%\_']), w NOT LIKE ALL ('{a%,NULL}'), w ILIKE SOME (SELECT upper(p) FROM unnest('{a_,x}'::text[]) p), w LIKE ALL ('{}'), w NOT ILIKE ANY (ARRAY[w, 'AB']) AND true, w LIKE ANY (NULL::text[]) FROM (VALUES ('ab'), ('b_'), ('c'), (NULL)) t(w) ORDER BY w
SELECT (ARRAY[ARRAY[1, 2], ARRAY[3, 4]])[2][1], (ARRAY[n, 2])[1 + 1], ARRAY[n]::text FROM (VALUES (1)) t(n)
SELECT now() = current_timestamp, now()::date = current_date, now()::timestamp = localtimestamp, now()::time = localtime
-- The columns of joins
WITH t AS (SELECT 1 a, 2 b) SELECT * FROM t NATURAL JOIN (WITH t AS (SELECT 3 c, 1 a) SELECT * FROM t) i
WITH t AS (SELECT 1 a, 2 b), u AS (WITH t AS (SELECT 3 c, 4 d, 1 a) SELECT * FROM t NATURAL JOIN (SELECT 1 a) i) SELECT * FROM t NATURAL JOIN u
SELECT * FROM (SELECT 2 z, 1 a, 7 c) x NATURAL FULL JOIN (VALUES (7, 3, 1), (8, 4, 5)) y(c, b, a) ORDER BY a
WITH x AS (SELECT 2 z, 1 a), y AS (SELECT * FROM x NATURAL JOIN (SELECT 1 a, 3 b) w) SELECT *, 0 FROM y JOIN x USING (z) JOIN (SELECT 1 a) v ON true, unnest(ARRAY[y.a]) u
WITH s AS (SELECT 2 z, 1 a), r AS (SELECT 3 b, 1 a) SELECT * FROM (SELECT 9 n) m, s RIGHT JOIN r USING (a) WHERE EXISTS (SELECT * FROM s q JOIN (SELECT m.n, 1 a) p USING (a), r)
SELECT * FROM (VALUES (2, 1)) x(z, a) NATURAL JOIN (VALUES (3, 1)) y(b, a) GROUP BY a, z, b
SELECT *, count(*) FROM (VALUES (2, 1)) x(z, a) NATURAL FULL JOIN (VALUES (3, 4)) y(b, a) GROUP BY a, x.z, b ORDER BY a
SELECT * FROM (VALUES (2, 1)) x(z, a) JOIN (VALUES (3, 1)) y(b, a) USING (a) JOIN (SELECT 5 z, 6 a) v ON true GROUP BY x.a, x.z, b, v.z, v.a
SELECT * FROM (VALUES (2, 1)) x(z, a) FULL JOIN (VALUES (3, 4)) y(b, a) USING (a), (SELECT 6 a) v ORDER BY 1
WITH RECURSIVE r(n, a) AS (SELECT 1, 2 UNION ALL SELECT a, n + 1 FROM (SELECT * FROM r NATURAL JOIN (SELECT 2 a) s) j WHERE n < 2) SELECT * FROM r
WITH RECURSIVE r(n, a) AS (SELECT 1, 2 UNION SELECT * FROM r NATURAL JOIN (SELECT 2 a) s) SELECT * FROM r ORDER BY n
SELECT * FROM (VALUES (1), (2)) o(n), LATERAL (SELECT * FROM (SELECT n + 1 AS z, 1 a WHERE n > 0) x NATURAL JOIN (VALUES (n, 1)) y(b, a)) l ORDER BY n
SELECT n FROM (VALUES (1), (2)) o(n) WHERE EXISTS (SELECT * FROM unnest(ARRAY[n]) a NATURAL JOIN (SELECT * FROM generate_series(2, n) a) y)
SELECT * FROM (SELECT 2 z, 1 a) x JOIN (SELECT 3 b, 1 a) y USING (a), unnest(ARRAY[7]) WITH ORDINALITY u
SELECT * FROM (SELECT 2 z, 1 a) x JOIN (SELECT 3 b, 1 a) y USING (a), unnest(ARRAY[7]) WITH ORDINALITY u(z, n), (SELECT 8 n) v
SELECT * FROM (SELECT 2 b, 1::int a) x NATURAL JOIN (SELECT 1::bigint a) y
-- Names that differ only in case
SELECT t.a, (SELECT count(*) FROM (SELECT 1 AS "A", 2 AS a) s) FROM (SELECT 3 a) t, (SELECT 1 AS "A", 2 AS a) u
SELECT a FROM (SELECT 1 AS a, 2 AS "A") t
-- Other operands of a query that has jsonb
SELECT coalesce(d::jsonb -> 'o', '{}') = '{"k":0}', coalesce(d::jsonb -> 'o', NULL, '{"b":1,"a" :[1.5,"\", :\\"]}')::text FROM (VALUES ('{"o": {"k" :0}}'), ('{}'), (NULL)) t(d)
SELECT item::jsonb ->> 'a', item::jsonb ? 'a', count(*) FROM (VALUES ('{"a":1}'), ('{"a": 1}')) t(item) GROUP BY item::jsonb
SELECT item::jsonb -> 'o', item::jsonb -> 'o' ->> 'k', count(*) FROM (VALUES ('{"o":{"k":1}}'), ('{"o": {"k": 1}, "b": 2}')) t(item) GROUP BY 1
SELECT jsonb_object_keys(x::jsonb) k FROM (VALUES ('{"b":1,"a":2}')) t(x) ORDER BY k
SELECT generate_series(1,2) g, '1'::jsonb ORDER BY 1 DESC
SELECT n > '1.5', d BETWEEN '2024-01-01' AND '2025-01-01', r > 0.1, '1'::jsonb FROM (VALUES (1.51, date '2024-02-01', 0.1::real)) t(n, d, r)
SELECT json_typeof(' 1 '), ' "x" '::json #>> '{}', ' null '::json #>> '{}', ' 1 '::jsonb::text
SELECT jsonb_strip_nulls('{"a":null,"b":1}')::text, json_strip_nulls('{"a":null, "b":1}')::text, jsonb_extract_path_text('{"a":{"b":1}}', 'a'), jsonb_extract_path('{"a":{"b":1}}', 'a')::text
SELECT * FROM jsonb_each_text('{"bb":1,"c":{"x":1},"c":[1,2]}')
SELECT '{"a":1}'::jsonb IN ('{"a": 1}', '2'), '"a"'::jsonb = '"a"', '{"a":1}'::jsonb -> 'a' IN ('1.0')
-- Precisions
SELECT t::timestamp(2) with time zone, CAST(t AS timestamp(1) without time zone), t::timestamp(0) with time zone, t::timestamptz(3), t::timestamp(6) with time zone, t::timestamp(3) without time zone FROM unnest('{2024-01-01 10:00:00.9956,1999-01-01 10:00:00.505,infinity,NULL}'::text[]) t ORDER BY 1
SELECT t::timestamp(2), CAST(t AS timestamp(4)), '2024-01-01 10:00:00.55'::timestamp(1) FROM unnest('{2024-01-01 10:00:00.995,1999-01-01 10:00:00.00505,infinity,NULL}'::text[]) t ORDER BY 1
SELECT sum(x / 1.0), max(x / 1.0 * 1000) FROM (VALUES (90000000000000000000), (90000000000000000000)) t(x)
-- Bytes beside text
SELECT b || 'a', 'é' || b, b || '\x00', b || t, t || b, b || b, t || 'a', 'a' || 1 FROM (VALUES ('\x61'::bytea, 'a'::text)) v(b, t)
-- Functions of a numeric
SELECT round(sqrt(6.25)), sqrt(6.25)::int, round(power(0.5, 1)), round(2.5 ^ 1), pow(1.1, 2) = 1.21, floor(log(1000.0)), log(2, 8), log10(0.1), exp(ln(2.5)), sqrt(4), 2 ^ 3, round(sqrt(6.25::float))
SELECT round(r), r::int, v FROM (SELECT stddev_pop(x) r, variance(x::float) v FROM (VALUES (0), (5)) t(x)) s
SELECT exp(-50.0)::float, ln(exp(-50.0))::float, power(10.0, 40)::float
-- Literals with a precision
SELECT timestamp(2) '2024-01-01 10:00:00.126', timestamp(1) with time zone '2024-01-01 10:00:00.16 Europe/Oslo', timestamptz(2) '2024-01-01 10:00:00.126', TIMESTAMP(5) WITHOUT TIME ZONE '2024-01-01 10:00:00.123456', '1999-01-01 10:00:00.5'::timestamp(0), '1999-01-01 10:00:00.0005'::timestamp(3), '2024-01-01 10:00:00.1234567'::timestamp(7), char 'abc' AS c
SELECT t::timestamp AS a, t::timestamptz AS b, substr(t, 12, 16)::time FROM unnest('{2024-01-01 10:00:00.1234567,2024-01-01 22:59:59.9999999,2024-10-27 02:30:00.0000005+02,2024-01-01 10:00:00.123456499,2024-01-01 10:00:00,NULL}'::text[]) t ORDER BY t
SELECT timestamp '2024-01-01 23:59:59.9999999', timestamptz '2024-01-01T10:00:00.1234567Z', time '10:00:00.1234567', timestamp '2024-01-02' = '2024-01-01 23:59:59.9999999'
SELECT char(2) 'abc', power(2.0, '2'), ARRAY[timestamp(6) '2024-01-01']::timestamp(3) without time zone[], ARRAY[DATE '2024-01-01']::timestamp(0)[]
-- The types of shared columns
SELECT * FROM (SELECT 2 b, 1::int a) x NATURAL JOIN (SELECT 1::bigint a) y GROUP BY a, b
SELECT * FROM (SELECT 2 b, 1::int a, DATE '2024-01-01' d) x JOIN (SELECT 1::bigint a, TIMESTAMP '2024-01-01' d) y USING (a, d)
SELECT a, a / 2 AS half, x.a / 2, (SELECT a / 2 FROM (SELECT 3 a) z), count(*) FROM (SELECT 1 a) x LEFT JOIN (SELECT 1.0 a) y USING (a) WHERE a / 2 > 0 GROUP BY a, x.a ORDER BY a
SELECT DISTINCT small / 2 FROM sales JOIN (SELECT small::float FROM sales) s USING (small) JOIN (SELECT small FROM sales) u USING (small) ORDER BY 1
SELECT a + 1, grouping(a) FROM (SELECT 1 a) x JOIN (SELECT 1.0 a) y USING (a) GROUP BY ROLLUP (a) HAVING max(a) / 2 > 0 ORDER BY a + 1
-- Aggregates of constants
SELECT round(1.2345, bit_or(1)), (ARRAY[1, 2])[bit_and(1) + 1], (ARRAY[1, 2])[regr_count(1, 1)]
-- Keys and columns of JSON
SELECT '{"":1}'::json ->> '', '{"a":1}'::json ->> '', '{"":1}'::jsonb -> '', '[1]'::json ->> '', '{"":{"":2}}'::json #>> '{"",""}', '{"": [1]}'::jsonb @> '{"": []}'
SELECT id, key, (SELECT type FROM json_each(d)) FROM (VALUES (7, 'x', '{"a":1}'::json)) t(id, type, d), json_each(d)
SELECT id, key FROM sales, json_each('{"a":1}') ORDER BY id
SELECT jsonb_agg(DISTINCT x), json_agg(DISTINCT x ORDER BY x DESC), jsonb_agg(DISTINCT x::text) FILTER (WHERE x > 9) FROM (VALUES (10), (9), (10), (NULL)) t(x)
SELECT jsonb_agg(DISTINCT x ORDER BY x DESC), array_agg(DISTINCT x + 1 ORDER BY x + 1), '{"a": 1.50}'::jsonb ->> 'a', '[-0.0, 1e1]'::jsonb #>> '{1}' FROM (VALUES (10), (9), (10)) t(x)
-- Shared columns in subqueries and in ON
SELECT (SELECT a / 2), (SELECT a) AS b, (SELECT (SELECT a / 2 FROM (SELECT 1 q) w)), (SELECT 3 a ORDER BY a) AS c, (SELECT a) / 2, (SELECT b / 2 FROM (SELECT a + 2 b) z) FROM (SELECT 1 a) x JOIN (SELECT 1.0 a) y USING (a)
SELECT 1 FROM (SELECT 1 a) x NATURAL JOIN (SELECT 1.0 a) y WHERE EXISTS (SELECT 1 FROM (SELECT 0.5 h) z WHERE h = a / 2)
SELECT h, g, l.a / 2 FROM (SELECT 1 a) x JOIN (SELECT 1.0 a) y USING (a) JOIN (SELECT 0.5 h) z ON h = a / 2, LATERAL (SELECT a / 2 g, a) l
SELECT count(*), max((WITH c AS (SELECT 3 small) SELECT small / 2 FROM c)) FROM sales JOIN (SELECT small::float FROM sales) s USING (small) WHERE small IN (SELECT small / 2 FROM sales)
-- Filters of windows, and large powers
SELECT stddev(x) FILTER (WHERE x > 1) OVER w, sum(x) FILTER (WHERE x > 1) OVER w, avg(x) FILTER (WHERE x > 1) OVER w FROM (VALUES (1), (2), (7)) t(x) WINDOW w AS (ORDER BY x) ORDER BY x
SELECT power(2::numeric, 53)::bigint, (2.0 ^ 63 - 1)::bigint
SELECT (power(100000.5, 3) * power(100000.5, 3))::float
-- Shared columns of sides that refer to an outer query or to another shared column
SELECT (SELECT a / 2 FROM (SELECT n::int a) x JOIN (SELECT n * 1.0 a) y USING (a)), (SELECT a / 2 FROM (SELECT 1 a) x NATURAL JOIN (SELECT f a) y) FROM (VALUES (1, 1::float8)) o(n, f)
SELECT l.* FROM (VALUES (1.0)) o(n), LATERAL (SELECT * FROM (SELECT 2 z, 1 a) x JOIN unnest(ARRAY[n]) y(a) USING (a)) l
WITH c AS (SELECT 1.0 n) SELECT (SELECT (WITH d AS (SELECT n * m AS a) SELECT a / 2 FROM (SELECT 1 a) x JOIN d USING (a)) FROM (SELECT 1 m) p) FROM c
SELECT k, (SELECT a / 2 FROM (SELECT k a) x JOIN (SELECT max(n) a) y USING (a)) FROM (VALUES (1, 1.0)) o(k, n) GROUP BY 1
SELECT (SELECT b / 2 FROM (SELECT 1 b) p JOIN (SELECT a AS b) q USING (b)) FROM (SELECT 1 a) x JOIN (SELECT 1.0 a) y USING (a)
WITH c AS (SELECT a FROM (SELECT 1 a) x JOIN (SELECT 1.0 a) y USING (a)) SELECT a / 2 FROM (SELECT 1 a) z JOIN c USING (a)
SELECT id, (SELECT count(a / 2) FROM (SELECT small a) x JOIN (SELECT s.big a FROM sales s WHERE s.id = o.id) y USING (a)) FROM sales o ORDER BY id
SELECT a / 2 FROM (SELECT 1 a) x JOIN (SELECT 1.0 a, '10:00+01'::timetz t) y USING (a)
-- Infinities and NaN that are no errors
SELECT x + 1, x - x, x * 0, x * x, 1 / x, exp(x), exp(-x), ln(x), sqrt(x), power(x, -1), power(0.5, x), power(-1, x), degrees(x) FROM (VALUES ('inf'::float8), ('nan'), (NULL)) t(x)
SELECT cot(0), atanh(1), cosh(1000), sin('nan'), power(0, 0), power(-2, 3), 0 * 1e-300::float8, log(NULL, 0), log(0, NULL), power(NULL::float8, -1), '0e-400'::float8, '5e-324'::float8, 2::real * '1.5', sqrt('4'), exp(-9000.0)::float
SELECT sum(x), avg(x), stddev(x), covar_pop(x, 1), sum(x) FILTER (WHERE x > 0), sum(DISTINCT x ORDER BY x) FROM (VALUES ('-inf'::float8), (1)) t(x)
SELECT CASE WHEN x > 0 THEN ln(x) END, x > 0 AND ln(x) > 0, x <= 0 OR log(x) > 0, x <> 0 AND 4 / x > 1, sqrt(nullif(x, -1)) FROM (VALUES (0), (-1), (2), (NULL)) t(x)
SELECT sum(ln(x)) FILTER (WHERE x > 0), avg(4 / x) FILTER (WHERE x <> 0), array_agg(DISTINCT sqrt(x) ORDER BY sqrt(x)) FILTER (WHERE x >= 0), count(*) FILTER (WHERE x > 0 AND ln(x) > 0) FROM (VALUES (0), (-1), (4)) t(x)
SELECT x > 0 AND ln(x) > 0, sum(ln(x)) FILTER (WHERE x > 0) OVER () FROM (VALUES (0), (4)) t(x) GROUP BY x, x > 0 AND ln(x) > 0 ORDER BY x
SELECT count(*) FROM (SELECT ln(ratio) AS l FROM sales WHERE ratio > 0 AND small >= 0 AND sqrt(small) > 1) t WHERE l < 1
SELECT x > 0 AND ln(x) > 0 AND sqrt(ln(x)) > 1, x = 0 OR 4 / x IN (1, 2), NOT (x > 0 AND 1 < ln(x)), x > 0 AND ln(x) IS DISTINCT FROM NULL FROM (VALUES (0), (0.5), (4), (NULL)) t(x)
SELECT y <> 0 AND x / y > 0 AND ln(x) > 0 FROM (VALUES (1, 0), (0, 1), (4, 2)) t(x, y)
-- Products of quotients
SELECT (a / 3 * 100.0) * (b / 8.0), (b / 8.0) * (a / 3 * 100.0) FROM (VALUES (3.86, -10), (0.02, 4999), (-999.98, 7), (NULL, 1)) t(a, b)
SELECT (a / 3 * 1.19) * (b / 7.0 * 100.0), (a / 3 * 0.123456) * (b / 7.0 * 0.654321) FROM (VALUES (3.86, -10), (0.02, 4999), (-999.98, 7)) t(a, b)
SELECT a / 3 * 1.5000 * 2.000000 * (b / 8.0) FROM (VALUES (100.00, 80), (3.86, -10), (0.02, 4999), (-999.98, 7)) t(a, b)
SELECT (a * 0.5)::text, (a * 0.5 * 0.0000001)::text FROM (VALUES (1.000000000000000001::numeric(38, 18))) t(a)
-- Large and small literals
SELECT 1::float + 1e-20, (0 + 1e-20)::float, (1e-20 + 1e-20)::float, 1 + 1e-17 > 1
SELECT 1e20, (1e20 + 1)::text, (1e37 - 1)::text, (-1.5e25)::text, 1e20 % 7, 100000000000000000001 = 1e20, (1e19 + 1)::text, 1e20::numeric::text, 1e23::float8 = '1e23', 1.2345678901234567e25::float8::text
SELECT (1e30 * 1e30)::float, (1e20 / 3)::float, (1e100 * 10)::float, (1e100 + 1e100)::float, 1::float - 1e100, 0e400
SELECT count(*), coalesce(avg(price), 1e30)::float, max(ratio * 1e30) FROM sales WHERE price / 3 < 1e30 AND big > -1e25
SELECT x::float FROM (VALUES (0.123456789012), (1e30)) t(x)
-- Digits beyond microseconds
SELECT t::interval FROM unnest('{00:00:00.0000019,-1 day -00:00:59.9999999,00:00:00.0000025,1.9 microseconds,-1.5 us,0.0000025 seconds,1.0019 ms 2.5 days,1.25,.5 s,1.5 MINUTES 0.7 usec ago,NULL}'::text[]) t
SELECT time '10:00' + '1.9 us', INTERVAL '00:00:00.0000019', INTERVAL '1.9 microseconds', INTERVAL '2 us' = '1.9 us', INTERVAL '2 us' = '00:00:00.0000019', '{1.9 us}'::interval[], '{10:00:00.0000019}'::time[], '{2024-01-01 10:00:00.0000019+02}'::timestamp[]
