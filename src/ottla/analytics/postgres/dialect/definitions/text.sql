-- Strings. dialect/functions.py explains the format.

FUNCTION "||"(a array, b array|null) AS pg.array_cat(a, b);
FUNCTION "||"(a null, b array) AS b;
FUNCTION "||"(a array, b) AS list_append(a, b);
FUNCTION "||"(a, b array) AS list_prepend(a, b);
FUNCTION "||"(a json, b json) AS pg._fail('the operator || is not supported for jsonb: use json_merge_patch()')::JSON;
FUNCTION "||"(a bytea, b bytea) AS a || b;
FUNCTION "||"(a, b) AS pg._text(a) || pg._text(b);
-- Beside a bytea, a literal is one too, while a text makes the result a text.
FUNCTION _with_literal_after(a bytea, b text) AS a || pg._for_bytea(b);
FUNCTION _with_literal_after(a, b) AS pg."||"(a, b);
FUNCTION _with_literal_before(a text, b bytea) AS pg._for_bytea(a) || b;
FUNCTION _with_literal_before(a, b) AS pg."||"(a, b);

-- DuckDB counts a negative start from the end, and a negative length backwards.
FUNCTION substring(string text|null, start text) AS invoke(
    lambda _pattern, _has_group: if(_has_group, regexp_extract_all(string, _pattern || '()', 1), regexp_extract_all(string, _pattern))[1],
    pg._computed_pattern(pg._unambiguous(start), ''),
    regexp_matches(regexp_replace(start, '(?s)\\.|\[\^?\]?(?:\[:\w+:\]|\\.|[^\]])*\]|\(\?', '', 'g'), '\(')
);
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

-- What patterns.py and templates.py do for constants, these do for each row. They refuse more.
FUNCTION _computed_pattern(pattern, flags) AS invoke(lambda _flags, _body: CASE
    WHEN regexp_matches(_flags, '[^gics]') THEN pg._fail('a computed regular expression can have only the flags g, i, c and s')
    WHEN regexp_matches(_body, '\[[.=]|\[:[<>]|\(\?[^:]|\\x[0-9a-fA-F]{3}|^\*\*\*')
        THEN pg._fail('the computed regular expression ' || pattern || ' is not supported')
    ELSE if(regexp_matches(_flags, 'i[^c]*$'), '(?is)', '(?s)') || concat('', array_to_string([
        coalesce(pg._computed_atom(_atom), pg._fail('a computed regular expression cannot have word boundaries'))
        FOR _atom IN regexp_extract_all(_body, '(?s)\\.|\[\^?\]?(?:\[:\w+:\]|\\.|[^\]])*\]|[^\\\[]+|.')
    ], '')) || left(_body || _flags, 0)
END, flags || regexp_extract(pattern, '^\(\?([a-z]+)\)', 1), regexp_replace(pattern, '^\(\?[a-z]+\)', ''));
FUNCTION _computed_atom(atom) AS CASE
    WHEN atom IN ('\m', '\M', '\y', '\Y') THEN NULL
    WHEN starts_with(atom, '[') THEN array_to_string([
        coalesce(MAP {
            '\w': '\pL\pN_', '\s': '\t-\r\pZ', '[:alpha:]': '\pL', '[:alnum:]': '\pL\pN', '[:upper:]': '\p{Lu}', '[:lower:]': '\p{Ll}'
        }[_member], _member) FOR _member IN regexp_extract_all(atom, '(?s)\\.|\[:\w+:\]|.')
    ], '')
    ELSE coalesce(MAP {
        '\w': '[\pL\pN_]', '\W': '[^\pL\pN_]', '\s': '[\t-\r\pZ]', '\S': '[^\t-\r\pZ]', '\b': '\x08', '\B': '\\', '\Z': '\z'
    }[atom], atom)
END;
-- PostgreSQL takes the longest match. RE2 agrees unless it has a choice, or chooses among words of which none starts another.
FUNCTION _unambiguous(pattern) AS invoke(lambda _shape, _words: if(
    contains(_shape, '|') AND NOT (
        regexp_full_match(pattern, '\^?(\((\?:)?)?[^\\.*+?()\[{^$]*\)?\$?')
        AND list_count(flatten([[1 FOR _other IN _words IF starts_with(_word, _other)] FOR _word IN _words])) = len(_words)
    )
    OR regexp_matches(_shape, '[*+?}].*\(.*\)[*?]')
    OR regexp_matches(_shape, '[*+?}]\?') AND regexp_matches(regexp_replace(_shape, '[*+?}]\?', '', 'g'), '[*+?}]'),
    pg._fail('the computed regular expression ' || pattern || ' could match in several ways: write it as a literal'),
    pattern
),
    regexp_replace(regexp_replace(pattern, '(?s)\\.|\[\^?\]?(?:\[:\w+:\]|\\.|[^\]])*\]|[\n]', 'x', 'g'), '\(\?', '(', 'g'),
    string_split(lower(regexp_replace(pattern, '\(\?:|[()^$]', '', 'g')), '|')
);
FUNCTION _computed_similar(pattern) AS if(
    regexp_matches(pattern, '\(\?|\\"'),
    pg._fail('invalid pattern of SIMILAR TO'),
    concat('', array_to_string([
        coalesce(MAP {'%': '.*', '_': '.', '.': '\.', '^': '\^', '$': '\$'}[_sign], _sign)
        FOR _sign IN regexp_extract_all(pattern, '(?s)\\.|\[\^?\]?(?:\[:\w+:\]|\\.|[^\]])*\]|.')
    ], '')) || left(pattern, 0)
);
FUNCTION _computed_replacement(new) AS concat('', array_to_string([
    CASE _escape WHEN '\&' THEN '\0' WHEN '\' THEN '\\' ELSE _escape END
    FOR _escape IN regexp_extract_all(new, '(?s)\\[&\\1-9]|\\|[^\\]+')
], '')) || left(new, 0);
FUNCTION _is_duckdb_format(template) AS
    regexp_matches(template, '\{.*\}') AND NOT regexp_matches(replace(template, '%%', ''), '%(\d+\$)?-*\d*[sIL]');
FUNCTION _computed_format(template, texts) AS list_reduce(
    [{result: _part, place: 0} FOR _part IN regexp_extract_all(template, '(?s)%%|%(?:[1-9]\d*\$)?-*(?:[1-9]\d{0,5})?[sIL]|%|[^%]+')],
    lambda _done, _next: CASE
        WHEN _next.result = '%' THEN pg._fail('format() supports %s, %I, %L and %%, with fixed widths')
        WHEN _next.result = '%%' THEN {result: _done.result || '%', place: _done.place}
        WHEN NOT starts_with(_next.result, '%') THEN {result: _done.result || _next.result, place: _done.place}
        ELSE invoke(
            lambda _place: {result: _done.result || pg._formatted(_next.result, texts, _place), place: _place},
            coalesce(TRY_CAST(regexp_extract(_next.result, '(\d+)\$', 1) AS INTEGER), _done.place + 1)
        )
    END,
    {result: '', place: 0}
).result;
FUNCTION _formatted(specifier, texts, place) AS invoke(
    lambda _formatted, _width: if(
        contains(specifier, '-'), _formatted || repeat(' ', _width - length(_formatted)), repeat(' ', _width - length(_formatted)) || _formatted
    ),
    CASE
        WHEN place > len(texts) THEN pg._fail('too few arguments for format()')
        WHEN ends_with(specifier, 's') THEN coalesce(texts[place], '')
        WHEN ends_with(specifier, 'L') THEN coalesce(pg.quote_literal(texts[place]), 'NULL')
        ELSE coalesce(pg.quote_ident(texts[place]), pg._fail('null values cannot be formatted as an SQL identifier'))
    END,
    ('0' || regexp_extract(specifier, '(\d*).$', 1))::INTEGER
);

-- Whether any verdict is `decisive`, with NULL for unknown.
FUNCTION _has_verdict(verdicts, decisive) AS
    CASE WHEN list_contains(verdicts, decisive) THEN true WHEN list_count(verdicts) = len(verdicts) THEN false END;
FUNCTION _regexp_substring(string, pattern, group_count) AS regexp_extract_all(string, pattern, least(group_count, 1))[1];
FUNCTION _regexp_split(string, pattern, group_count) AS if(
    list_contains(regexp_extract_all(string, pattern), '') AND string != '' AND NOT regexp_full_match(pattern, '\(\?\w+\)'),
    pg._fail('splitting at an empty match is not supported'),
    regexp_split_to_array(string || left(pattern, 0), pattern)
);
