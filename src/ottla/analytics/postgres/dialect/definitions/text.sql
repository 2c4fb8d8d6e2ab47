-- Strings. dialect/functions.py explains the format.

FUNCTION "||"(a array, b array|null) AS pg.array_cat(a, b);
FUNCTION "||"(a null, b array) AS b;
FUNCTION "||"(a array, b) AS list_append(a, b);
FUNCTION "||"(a, b array) AS list_prepend(a, b);
FUNCTION "||"(a json, b json) AS pg._fail('the operator || is not supported for jsonb: use json_merge_patch()')::JSON;
FUNCTION "||"(a bytea, b bytea|text) AS a || b::BLOB;
FUNCTION "||"(a, b) AS pg._text(a) || pg._text(b);

-- DuckDB counts a negative start from the end, and a negative length backwards.
FUNCTION substring(string text|null, start text) AS pg._fail('a computed regular expression is not supported')::VARCHAR;
FUNCTION substring(string text|null, start) AS substring(string, start + greatest(1 - start, 0));
FUNCTION substring(string text|null, start, size) AS if(
    size < 0 AND string IS NOT NULL AND start IS NOT NULL,
    pg._fail('negative substring length not allowed'),
    substring(string, start + greatest(1 - start, 0), size - least(size, greatest(1 - start, 0)))
);
FUNCTION overlay(string text, new, start) AS pg._overlay(string, new, start, length(new));
FUNCTION overlay(string text, new, start, size) AS pg._overlay(string, new, start, size);
FUNCTION _overlay(string, new, start, size) AS
    pg.substring(string, 1, start - 1) || new || pg.substring(string, start + size);

FUNCTION length(x bytea) AS octet_length(x)::INTEGER;
FUNCTION length(x text) AS length(x)::INTEGER;
FUNCTION octet_length(x text) AS strlen(x)::INTEGER;
FUNCTION octet_length(x bytea) AS octet_length(x)::INTEGER;
FUNCTION bit_length(x text) AS bit_length(x)::INTEGER;
FUNCTION bit_length(x bytea) AS 8 * octet_length(x)::INTEGER;
FUNCTION strpos(string, part) AS strpos(string, part)::INTEGER;
FUNCTION trim(string) AS trim(string, ' ');
FUNCTION trim(string, characters) AS trim(string, characters);
FUNCTION ltrim(string) AS ltrim(string, ' ');
FUNCTION rtrim(string) AS rtrim(string, ' ');
FUNCTION lpad(string, size) AS lpad(string, size::INTEGER, ' ');
FUNCTION lpad(string, size, fill) AS lpad(string, if(fill = '' AND size > length(string), length(string), size)::INTEGER, fill);
FUNCTION rpad(string, size) AS rpad(string, size::INTEGER, ' ');
FUNCTION rpad(string, size, fill) AS rpad(string, if(fill = '' AND size > length(string), length(string), size)::INTEGER, fill);
-- DuckDB keeps combining characters with their base.
FUNCTION reverse(string text) AS array_to_string(list_reverse(regexp_extract_all(string, '(?s).')), '');
FUNCTION upper(string text) AS
    if(contains(string, 'ß'), array_to_string(list_transform(string_split(string, 'ß'), lambda _part: upper(_part)), 'ß'), upper(string));
FUNCTION initcap(string) AS array_to_string(
    list_transform(regexp_extract_all(string, '(?s)[\pL\pN]+|.'), lambda _word: pg.upper(_word[1]) || lower(_word[2:])), ''
);
FUNCTION split_part(string, separator, place) AS
    if(separator = '' AND string IS NOT NULL AND place IS NOT NULL, if(abs(place) = 1, string, ''), split_part(string, separator, place));
FUNCTION string_to_array(string, separator) AS CASE
    WHEN string = '' THEN []
    WHEN separator IS NULL THEN string_split(string, '')
    WHEN separator = '' AND string IS NOT NULL THEN [string]
    ELSE string_split(string, separator)
END;

FUNCTION sha256(x bytea) AS unhex(sha256(x));
FUNCTION encode(bytes, encoding) AS CASE lower(encoding)
    WHEN 'hex' THEN lower(hex(bytes::BLOB))
    WHEN 'base64' THEN regexp_replace(base64(bytes::BLOB), '.{76}', '\0' || chr(10), 'g')
    ELSE pg._fail('encode() supports hex and base64')
END;
FUNCTION decode(string text, encoding) AS CASE lower(encoding)
    WHEN 'hex' THEN unhex(string)
    WHEN 'base64' THEN from_base64(replace(string, chr(10), ''))
    ELSE pg._fail('decode() supports hex and base64')
END;

FUNCTION quote_literal(x) AS invoke(
    lambda _text: if(contains(_text, '\'), 'E''', '''') || replace(replace(_text, '\', '\\'), '''', '''''') || '''', pg._text(x)
);
FUNCTION quote_ident(word) AS if(
    regexp_full_match(word, '[a-z_][a-z0-9_]*') AND NOT contains(' all analyse analyze and any array as asc asymmetric authorization between
        bigint binary bit boolean both case cast char character check coalesce collate collation column concurrently constraint create cross
        current_catalog current_date current_role current_schema current_time current_timestamp current_user dec decimal default deferrable
        desc distinct do else end except exists extract false fetch float for foreign freeze from full grant greatest group grouping having
        ilike in initially inner inout int integer intersect interval into is isnull join lateral leading least left like limit localtime
        localtimestamp national natural nchar none normalize not notnull null nullif numeric offset on only or order out outer overlaps
        overlay placing position precision primary real references returning right row select session_user setof similar smallint some
        substring symmetric table tablesample then time timestamp to trailing treat trim true union unique user using values varchar
        variadic verbose when where window with xmlattributes xmlconcat xmlelement xmlexists xmlforest xmlnamespaces xmlparse xmlpi xmlroot
        xmlserialize xmltable '.replace(chr(10), ' '), ' ' || word || ' '),
    word,
    '"' || replace(word, '"', '""') || '"'
);

-- A computed pattern or replacement cannot be translated, so it must mean the same to RE2.
FUNCTION _checked_pattern(pattern, options) AS if(
    regexp_matches(pattern, '\\[a-ce-zA-CE-Z]|\[[:.=]|^\(\?[^:]'),
    pg._fail('a computed regular expression cannot have flags, classes or escapes other than \d'),
    options || pattern
);
FUNCTION _checked_replacement(new) AS
    if(regexp_matches(new, '\\($|[^1-9])'), pg._fail('a computed replacement can have only the escapes \1 to \9'), new);
FUNCTION _regexp_substring(string, pattern, group_count) AS regexp_extract_all(string, pattern, least(group_count, 1))[1];
FUNCTION _regexp_split(string, pattern, group_count) AS if(
    list_contains(regexp_extract_all(string, pattern), '') AND string != '' AND NOT regexp_full_match(pattern, '\(\?\w+\)'),
    pg._fail('splitting at an empty match is not supported'),
    regexp_split_to_array(string, pattern)
);
