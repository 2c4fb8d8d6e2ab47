-- JSON. Structs and maps are JSON to a client. dialect/functions.py explains the format.

FUNCTION _document(x text|json|null) AS x::JSON;
FUNCTION _document(x) AS to_json(x);
-- With sorted keys and no white space, so that equal documents have equal text.
FUNCTION _jsonb(x) AS json_normalize(pg._document(x))::JSON;

-- A key is only a key, unless it starts like one of DuckDB's paths.
FUNCTION _key_path(key) AS '$."' || replace(replace(key, '\', '\\'), '"', '\"') || '"';
FUNCTION "->"(document, key text) AS
    json_extract(pg._document(document), if(key[:2] IN ('$.', '$[') OR key = '$', key, pg._key_path(key)));
FUNCTION "->"(document, key) AS json_extract(pg._document(document), key);
FUNCTION "->>"(document, key text) AS
    json_extract_string(pg._document(document), if(key[:2] IN ('$.', '$[') OR key = '$', key, pg._key_path(key)));
FUNCTION "->>"(document, key) AS json_extract_string(pg._document(document), key);

FUNCTION _json_at(document, keys) AS list_reduce(
    keys::VARCHAR[],
    lambda _value, _key: json_extract(_value, if(
        json_type(_value) = 'ARRAY', '$[' || TRY_CAST(regexp_extract(_key, '^-?\d+$') AS INTEGER) || ']', pg._key_path(_key)
    ))::VARCHAR,
    pg._document(document)::VARCHAR
)::JSON;
FUNCTION _json_text_at(document, keys) AS json_extract_string(pg._json_at(document, keys), '$');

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
FUNCTION json_elements_to_array(document) AS json_extract(pg._document(document), '$[*]');
FUNCTION json_texts_to_array(document) AS json_extract_string(pg._document(document), '$[*]');

FUNCTION to_json(x array) AS to_json(list_transform(x, lambda _item: pg._scalar_json(_item)));
FUNCTION to_json(x) AS pg._scalar_json(x);
FUNCTION array_to_json(x) AS pg.to_json(x);
FUNCTION _scalar_json(x timestamp) AS to_json(replace(x::VARCHAR, ' ', 'T'));
FUNCTION _scalar_json(x timestamptz) AS to_json(replace(x::TIMESTAMP::VARCHAR, ' ', 'T') || pg._zone_offset(x));
FUNCTION _scalar_json(x interval|bytea) AS to_json(pg._scalar_text(x));
FUNCTION _scalar_json(x float) AS if(isfinite(x), pg._scalar_text(x)::JSON, to_json(pg._scalar_text(x)));
FUNCTION _scalar_json(x numeric) AS pg._scalar_text(x)::JSON;
FUNCTION _scalar_json(x) AS to_json(x);
FUNCTION _json_member(key, value) AS to_json(pg._output(key)) || ':' || coalesce(pg.to_json(value), 'null');
-- To an index, a scalar of jsonb is an array of one element.
FUNCTION indexed_document(document, key integer) AS
    if(json_type(document) IN ('ARRAY', 'OBJECT'), document, ('[' || document || ']')::JSON);
FUNCTION indexed_document(document, key) AS document;
