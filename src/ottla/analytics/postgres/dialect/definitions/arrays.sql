-- Arrays of one dimension. dialect/functions.py explains the format.

FUNCTION _subscript(items array, place integer) AS items[if(place > 0, place, NULL)];
FUNCTION _subscript(items, place) AS items[place];
FUNCTION _slice(items array, low, high) AS items[low + greatest(1 - low, 0):high + greatest(-high, 0)];
FUNCTION _slice(items, low, high) AS items[low:high];

-- To PostgreSQL, ARRAY[] and array_agg() of arrays make one array of two dimensions. To DuckDB, its elements are lists.
FUNCTION one_dimension(items arrays) AS
    if(items IS NULL, items, pg._fail('arrays of several dimensions are not supported: use lists such as [[1], [2]], or list()'));
FUNCTION one_dimension(items) AS items;

FUNCTION array_length(items array, dimension) AS pg.array_upper(items, dimension);
FUNCTION array_upper(items, dimension) AS pg._upper_bound(items, items[1], dimension);
FUNCTION _upper_bound(items, element array, dimension) AS nullif(array_length(items, dimension), 0)::INTEGER;
FUNCTION _upper_bound(items, element, dimension) AS if(dimension = 1, nullif(len(items), 0), NULL)::INTEGER;
FUNCTION array_lower(items, dimension) AS if(pg.array_upper(items, dimension) > 0, 1, NULL);
FUNCTION cardinality(items array) AS pg._element_count(items, items[1])::INTEGER;
FUNCTION _element_count(items, element array) AS len(flatten(items));
FUNCTION _element_count(items, element) AS len(items);

FUNCTION array_cat(a, b) AS if(a IS NULL AND b IS NULL, NULL, list_concat(a, b));
FUNCTION array_remove(items, item) AS list_filter(items, lambda _item: _item IS DISTINCT FROM item);
FUNCTION array_to_string(items, separator) AS if(items IS NULL OR separator IS NULL, NULL, coalesce(list_reduce(
    list_filter(list_transform(items, lambda _item: pg._scalar_text(_item)), lambda _text: _text IS NOT NULL),
    lambda _joined, _text: concat(_joined || separator, _text),
    NULL::VARCHAR
), ''));

-- No array contains NULL.
FUNCTION "@>"(a array, b array) AS if(a IS NULL, NULL, a @> b AND list_count(b) = len(b));
FUNCTION "@>"(a json|nested, b) AS pg._json_contains(a, b);
FUNCTION "@>"(a, b json) AS pg._json_contains(a, b);
FUNCTION "<@"(a, b) AS pg."@>"(b, a);

FUNCTION series_to_array(low int4, high int4) AS generate_series(low, high)::INTEGER[];
FUNCTION series_to_array(low, high) AS generate_series(low, high);
FUNCTION series_to_array(low int4, high int4, step int4) AS generate_series(low, high, step)::INTEGER[];
FUNCTION series_to_array(low date|timestamp|timestamptz, high, step) AS
    generate_series(pg._date_as_instant(low), pg._date_as_instant(high), step::INTERVAL);
FUNCTION series_to_array(low, high, step) AS generate_series(low, high, step);
FUNCTION series_value(x, low int4, high int4) AS x::INTEGER;
FUNCTION series_value(x, low, high) AS x;
