-- JSON. Structs and maps are JSON to a client. dialect/functions.py explains the format.
-- DuckDB binds an argument again for each use, also in its own macros such as array_to_string. invoke() binds it once,
-- but each lambda around an expression doubles it in the serialized plan.

FUNCTION _document(x text|json|null) AS x::JSON;
FUNCTION _document(x) AS pg._with_own_names(to_json(x), x);
-- In DuckDB, the second of the fields id and ID is ID_1.
FUNCTION _with_own_names(document, x) AS {{own_names}};
FUNCTION _struct_as_json(x nested) AS pg._document(x);
FUNCTION _struct_as_json(x) AS x;
FUNCTION _for_json(x nested|array) AS pg._document(x);
FUNCTION _for_json(x) AS x;

-- PostgreSQL's text of jsonb, except that numbers have no trailing zeros. So equal documents have equal text.
FUNCTION _jsonb(document) AS
    if(regexp_full_match(document, '"[^\\]*"|-?\d+(\.\d*[1-9])?|true|false|null'), document, pg._normalized(document));
-- Puts a space after each comma and colon, and removes the tags.
FUNCTION _normalized(document) AS regexp_replace(
    rtrim(regexp_replace(pg._tagged(document)::VARCHAR, '(?:"(?:[^"\\]|\\.)*"|[^",:])+[,:]?', '\0 ', 'g')),
    '(")(?:\d{9}|s)((?:[^"\\]|\\.)*")|"n([^"]*)"', '\1\2\3', 'g'
)::JSON;
-- Keys start with their length, by which jsonb sorts them. Scalars become strings, so that numbers keep their digits.
-- A VARIANT keeps the last of equal keys.
FUNCTION _tagged(document) AS json_normalize(list_aggr(list_transform(
    regexp_extract_all(document::VARCHAR, '"(?:[^"\\]|\\.)*"(?:\s*:)?|[^\s"\[\]{},]+|\S'),
    lambda _token: CASE
        WHEN ends_with(_token, ':') THEN printf('"%09d%s', strlen(json_extract_string(_token[:-2], '$')), _token[2:])
        WHEN starts_with(_token, '"') THEN '"s' || _token[2:]
        WHEN contains('[]{},', _token) THEN _token
        ELSE '"n' || regexp_replace(pg._without_exponent(_token), '^(-?\d+)(?:\.0*|(\.\d*[1-9])0*)$', '\1\2') || '"'
    END
), 'string_agg', '')::JSON::VARIANT::JSON)::JSON;
FUNCTION _without_exponent(token) AS if(
    regexp_matches(token, '\d[eE]') AND TRY_CAST(token AS DECIMAL(38, 18))::VARCHAR::DOUBLE = token::DOUBLE,
    token::DECIMAL(38, 18)::VARCHAR,
    token
);
FUNCTION _comparable(x json) AS pg._jsonb(x);
FUNCTION _comparable(x) AS x;
-- DuckDB would compare the text, in which 10 is less than 9. The argument of from_json is evaluated during binding.
FUNCTION _sortable(x json) AS
    from_json(x, pg._fail('the order of jsonb values is not supported: extract the value with ->>, and cast it')::VARCHAR);
FUNCTION _sortable(x) AS x;

-- The members of an object or an array as they are written. DuckDB would drop white space, and read fractions as doubles.
-- A bracket remains alone if its value is too deep for the pattern.
FUNCTION _json_members(document) AS invoke(lambda _members: if(
    list_has_any(_members, ['[', '{']),
    pg._fail('JSON that is nested more than 32 levels deep is not supported' || left(_members[1], 0)),
    _members
), regexp_extract_all(
    regexp_replace(document::VARCHAR, '^\s*[\[{]', ''),
    '(?:\s*(?:"(?:[^"\\]|\\.)*"|[^"\[\]{},\s]|' || pg._brackets(31) || '))+|[\[{]'
));
FUNCTION _brackets(depth) AS repeat('[\[{](?:"(?:[^"\\]|\\.)*"|[^"\[\]{}]|', depth) || '""' || repeat(')*[\]}]', depth);
FUNCTION _member_value(member) AS regexp_replace(member, '^\s*(?:"(?:[^"\\]|\\.)*"\s*:\s*)?', '')::JSON;
FUNCTION _json_values(document) AS [pg._member_value(_written) FOR _written IN pg._json_members(document)];
FUNCTION _is_as_written(document, found) AS
    regexp_full_match(found, '"[^\\]*"|-?\d+|true|false|null') AND NOT regexp_matches(document, '\\[u/]')
    OR json(document)::VARCHAR = document::VARCHAR;
FUNCTION _json_text(value) AS
    if(starts_with(value::VARCHAR, '"'), json_extract_string(value, '$'), nullif(value::VARCHAR, 'null'));

-- Only a JSON pointer can have the empty key.
FUNCTION _key_path(key) AS if(key = '', '/', '$."' || replace(replace(key, '\', '\\'), '"', '\"') || '"');
-- Of equal keys, the last counts. DuckDB finds the first.
FUNCTION _json_field(document, key) AS invoke(lambda _found: if(
    _found IS NULL OR len(string_split(document::VARCHAR, to_json(key)::VARCHAR)) = 2 AND pg._is_as_written(document, _found),
    _found,
    pg._member_value(pg._json_members(document)[-list_position(list_reverse(json_keys(document)), key)])
), json_extract(document, pg._key_path(key)));
FUNCTION _json_element(document, place) AS invoke(lambda _found: if(
    _found IS NULL OR pg._is_as_written(document, _found),
    _found,
    pg._member_value(pg._json_members(document)[place + (place >= 0)::INTEGER])
), json_extract(document, '$[' || place || ']'));

-- A key that starts like one of DuckDB's paths is that path, unless the document has such a key.
FUNCTION _is_path(key) AS key[:2] IN ('$', '$.', '$[');
FUNCTION _field_or_path(document, key) AS
    coalesce(pg._json_field(document, key), json_extract(document, if(pg._is_path(key), key, NULL)));
FUNCTION "->"(document nested|array, key text) AS
    json_extract(pg._document(document), if(pg._is_path(key), key, pg._key_path(key)));
FUNCTION "->"(document json, key text) AS pg._field_or_path(document, key);
FUNCTION "->"(document, key text) AS invoke(lambda _object: pg._field_or_path(_object, key), pg._document(document));
FUNCTION "->"(document text|json, key integer) AS pg._json_element(document::JSON, key);
FUNCTION "->"(document, key) AS json_extract(pg._document(document), key);
FUNCTION "->>"(document, key) AS invoke(lambda _member: pg._json_text(_member), pg."->"(document, key));

FUNCTION _json_at(document, keys) AS list_reduce(
    keys::VARCHAR[],
    lambda _value, _key: if(
        json_type(_value) = 'ARRAY',
        pg._json_element(_value::JSON, TRY_CAST(regexp_extract(_key, '^-?\d+$') AS INTEGER)),
        pg._json_field(_value::JSON, _key)
    )::VARCHAR,
    trim(pg._document(document)::VARCHAR, E' \t\n\r')
)::JSON;
FUNCTION _json_text_at(document, keys) AS invoke(lambda _member: pg._json_text(_member), pg._json_at(document, keys));

-- Macros cannot be recursive. So this lists the pairs of values level by level, and then keeps from the deepest level
-- upwards those whose first value contains the second. Only at the top does an array contain a scalar.
FUNCTION _json_contains(a, b) AS len(list_reduce(
    invoke(lambda _outer, _inner: list_reduce(
        list_resize(
            [[[[_outer, if(json_type(_outer) = 'ARRAY' AND json_type(_inner) = 'VARCHAR', json_array(_inner), _inner)]]]],
            len(regexp_extract_all(concat(_inner), '[\[{]')) + 3
        ),
        lambda _levels, _step: list_prepend(flatten(flatten([pg._candidates(_above) FOR _above IN _levels[1]])), _levels)
    ), pg._tagged(pg._document(a)), pg._tagged(pg._document(b))),
    lambda _contained, _level: list_filter(_level, lambda _pair: pg._has_all(
        _pair, [list_has_any(_choices, _contained) FOR _choices IN pg._candidates(_pair)]
    ))
)) > if(a IS NULL OR b IS NULL, NULL, 0);
-- For each value of the second document, its pairs with those values of the first that could contain it.
FUNCTION _candidates(pair) AS
    [[[json_extract(pair[1], pg._key_path(_name)), json_extract(pair[2], pg._key_path(_name))]] FOR _name IN json_keys(pair[2])]
    || [[[_offered, _wanted] FOR _offered IN json_extract(pair[1], '$[*]')] FOR _wanted IN json_extract(pair[2], '$[*]')];
FUNCTION _has_all(pair, verdicts) AS coalesce(if(
    json_type(pair[2]) = 'VARCHAR',
    pair[1] = pair[2],
    json_type(pair[1]) = json_type(pair[2]) AND NOT list_contains(verdicts, false)
), false);

FUNCTION "?"(document, key) AS if(key IS NULL, NULL, list_contains(pg._json_names(pg._document(document)), key));
FUNCTION _json_has_any(document, keys) AS list_has_any(pg._json_names(pg._document(document)), keys::VARCHAR[]);
FUNCTION _json_has_all(document, keys) AS list_has_all(pg._json_names(pg._document(document)), keys::VARCHAR[]);
-- The keys of an object, the strings of an array, or the string itself.
FUNCTION _json_names(document) AS CASE
    WHEN json_type(document) = 'OBJECT' THEN json_keys(document)
    WHEN document IS NOT NULL THEN list_transform(
        list_filter(if(json_type(document) = 'ARRAY', json_extract(document, '$[*]'), [document]), lambda _item: json_type(_item) = 'VARCHAR'),
        lambda _item: _item ->> '$'
    )
END;

FUNCTION json_typeof(document) AS invoke(
    lambda _type: CASE WHEN _type = 'VARCHAR' THEN 'string' WHEN _type IN ('BIGINT', 'UBIGINT', 'DOUBLE') THEN 'number' ELSE lower(_type) END,
    json_type(pg._document(document))
);
FUNCTION json_array_length(document) AS json_array_length(pg._document(document))::INTEGER;
FUNCTION json_strip_nulls(document) AS json_strip_nulls(pg._document(document));
FUNCTION json_elements_to_array(document) AS
    if(json_type(pg._document(document)) = 'ARRAY', pg._json_values(pg._document(document)), []);
FUNCTION json_texts_to_array(document) AS [pg._json_text(_element) FOR _element IN pg.json_elements_to_array(document)];
FUNCTION element_of_row(x element_row) AS struct_extract(x, 'value');
FUNCTION element_of_row(x) AS x;
FUNCTION json_values_to_array(document) AS pg._json_values(pg._document(document));
FUNCTION json_keys_to_array(document) AS if(
    json_type(pg._document(document)) = 'ARRAY',
    range(json_array_length(pg._document(document))::BIGINT)::VARCHAR[],
    json_keys(pg._document(document))
);
FUNCTION json_value_text(value) AS pg._json_text(value);
-- A fraction keeps its trailing zeros.
FUNCTION json_normalized_text(value) AS invoke(
    lambda _normal: if(regexp_full_match(value, '(-?[1-9]\d*|0)\.\d+'), value::VARCHAR, pg._json_text(_normal)), pg._jsonb(value)
);
FUNCTION json_field_value(document, key) AS pg._json_field(document, key);

FUNCTION to_json(x array) AS pg._json_list('[', list_transform(x, lambda _item: pg._scalar_json(_item)), ',', ']');
FUNCTION to_json(x) AS pg._scalar_json(x);
FUNCTION array_to_json(x) AS pg.to_json(x);
FUNCTION _json_list(opening, items, separator, closing) AS invoke(lambda _items: if(_items IS NULL, NULL, concat(
    opening, array_to_string([coalesce(_part::VARCHAR, 'null') FOR _part IN _items], separator), closing
)), items)::JSON;
FUNCTION _json_agg(items, x nested|tuple|array) AS pg._json_list('[', items, E', \n ', ']');
FUNCTION _json_agg(items, x) AS pg._json_list('[', items, ', ', ']');
FUNCTION _scalar_json(x timestamp) AS to_json(replace(x::VARCHAR, ' ', 'T'));
FUNCTION _scalar_json(x timestamptz) AS pg._instant_json(x);
FUNCTION _scalar_json(x interval|bytea) AS to_json(pg._scalar_text(x));
FUNCTION _scalar_json(x float) AS if(isfinite(x), pg._scalar_text(x)::JSON, to_json(pg._scalar_text(x)));
FUNCTION _scalar_json(x numeric) AS pg._scalar_text(x)::JSON;
FUNCTION _scalar_json(x json) AS x;
-- In a UNION, a time can be told from a string, as in {"_ottla_t":"2024-01-01 10:00:00"}.
FUNCTION _scalar_json(x with_times) AS array_to_string(list_transform(
    string_split(pg._with_own_names(to_json(x
        .replace_type(NULL::TIMESTAMP, NULL::UNION(_ottla_t TIMESTAMP))
        .replace_type(NULL::TIMESTAMPTZ, NULL::UNION(_ottla_z TIMESTAMPTZ))
        .replace_type(NULL::INTERVAL, NULL::UNION(_ottla_i INTERVAL))
        .replace_type(NULL::BLOB, NULL::UNION(_ottla_b BLOB))
    ), x)::VARCHAR, '{"_ottla_'),
    lambda _piece, _number: if(_number = 1, _piece, invoke(
        lambda _string: coalesce(CASE _piece[1]
            WHEN 't' THEN to_json(replace(_string, ' ', 'T'))
            WHEN 'z' THEN pg._instant_json(_string::TIMESTAMPTZ)
            WHEN 'i' THEN to_json(pg._scalar_text(_string::INTERVAL))
            ELSE to_json(pg._scalar_text(_string::BLOB))
        END::VARCHAR, 'null') || regexp_replace(_piece, '^...(null|"[^"]*")\}', ''),
        json_extract_string(regexp_extract(_piece, '^...(null|"[^"]*")', 1), '$')
    ))
), '')::JSON;
FUNCTION _scalar_json(x) AS pg._with_own_names(to_json(x), x);
FUNCTION _instant_json(x) AS to_json(replace(x::TIMESTAMP::VARCHAR, ' ', 'T') || pg._zone_offset(x));
FUNCTION _json_member(key, value) AS coalesce(to_json(pg._output(key))::VARCHAR, pg._fail('a key of JSON cannot be NULL'))
    || ' : ' || coalesce(pg.to_json(value)::VARCHAR, 'null');
-- To an index, a scalar of jsonb is an array of one element. One of json is not.
FUNCTION indexed_document(document, key integer) AS
    if(json_type(document) IN ('ARRAY', 'OBJECT'), document, ('[' || document || ']')::JSON);
FUNCTION indexed_document(document, key) AS document;
FUNCTION document_of_either_type(document json, key integer) AS if(
    json_type(document) NOT IN ('ARRAY', 'OBJECT') AND key IN (0, -1),
    pg._fail('an index of a scalar means something else in json and jsonb: cast the operand of -> to one of them'),
    document
);
FUNCTION document_of_either_type(document, key) AS document;
