-- Casts, and the text of values. dialect/functions.py explains the format.

-- Raises a message, which errors.py takes out of that of the cast. DuckDB's error() is volatile, so a checked value
-- could not order a window, be used by its alias, stand in TRY(), or be folded into a constant.
FUNCTION _fail(message) AS CASE WHEN ('<failure>' || message || '</failure>')::BOOLEAN THEN NULL END;

-- A decimal keeps its type. A double keeps 15 digits, as in PostgreSQL.
FUNCTION _numeric(x integer|null) AS x::DECIMAL(20, 0);
FUNCTION _numeric(x numeric) AS x;
FUNCTION _numeric(x float) AS pg._unrounded(pg._digits(x))::DECIMAL(38, 18);
FUNCTION _numeric(x) AS pg._unrounded(x::VARCHAR)::DECIMAL(38, 18);
FUNCTION _numeric_array(items) AS list_transform(items, lambda _item: pg._numeric(_item));
FUNCTION _unrounded(number) AS invoke(lambda _digits: if(
    length(rtrim(regexp_extract(_digits, '\.(\d+)', 1), '0'))
        - coalesce(TRY_CAST(regexp_extract(_digits, '[eE](.+)', 1) AS INTEGER), 0) > 18,
    pg._fail(_digits || ' has more than 18 decimal places: give a precision and a scale, as in numeric(38, 6)'),
    _digits
), number);

-- The operand of a cast.
FUNCTION _for_decimal(x float) AS pg._digits(x);
FUNCTION _for_decimal(x) AS x;
FUNCTION _for_integer(x text) AS
    if(regexp_matches(x, '^[\s+-]*\d*[.eE]'), pg._fail('invalid input syntax for type integer: "' || x || '"'), x);
FUNCTION _for_integer(x) AS x;
-- DuckDB would round a number beyond the range to zero or to an infinity.
FUNCTION _for_double(x text) AS pg._in_range(x, TRY_CAST(x AS DOUBLE));
FUNCTION _for_double(x) AS x;
FUNCTION _for_real(x text|float) AS pg._in_range(x, TRY_CAST(x AS FLOAT));
FUNCTION _for_real(x) AS x;
FUNCTION _in_range(x, rounded) AS if(
    (rounded = 0 OR isinf(rounded)) AND regexp_matches(x::VARCHAR, '^[^eE]*[1-9]'), pg._fail('value out of range: ' || x), x
);
FUNCTION _for_bytea(x text) AS if(starts_with(x, '\x'), unhex(x[3:]), if(contains(x, '\'), x::BLOB, encode(x)));
FUNCTION _for_bytea(x) AS x;
-- Other values would be padded, and compared without their trailing spaces.
FUNCTION _characters(x, size) AS if(
    length(x) < size OR x[size] = ' ',
    pg._fail('character(n) of a shorter value is not supported: cast to varchar(n), and pad with rpad()'),
    left(x, size)
);
FUNCTION _for_time(x timestamptz) AS x::TIMESTAMP;
FUNCTION _for_time(x text) AS pg._with_microseconds(x::TIME, x);
FUNCTION _for_time(x) AS x;
-- DuckDB takes the first number for the year, and PM, CET or an offset after a space for the name of a zone.
FUNCTION _for_instant(x text) AS CASE
    WHEN regexp_matches(x, '^\s*\d\d?\D') THEN pg._fail('write the date "' || x || '" as YYYY-MM-DD')
    WHEN regexp_matches(x, ':[\d.]+ *[A-Za-z][\w:+-]*\s*$') AND NOT regexp_matches(x, '\d *(Z|UTC|GMT)\s*$')
        THEN regexp_replace(x, ' *[A-Za-z]+\s*$', '') || coalesce(
            printf('%+03d', pg._zone_hours(regexp_extract(x, '\d *([A-Za-z]+)\s*$', 1))),
            pg._fail('write the time "' || x || '" with 24 hours, and with an offset or a zone such as Europe/Oslo')
        )
    ELSE regexp_replace(x, '(:[\d.]+) +([+-]\d)', '\1\2')
END;
FUNCTION _for_instant(x) AS x;
-- PostgreSQL ignores an offset, and DuckDB converts to UTC.
FUNCTION _for_local_time(x text) AS regexp_replace(pg._for_instant(x), '(:[\d.]+) ?[+-][\d:]+$', '\1');
FUNCTION _for_local_time(x) AS x;
FUNCTION _for_timestamp(x text) AS pg._with_microseconds(pg._for_local_time(x)::TIMESTAMP, x);
FUNCTION _for_timestamp(x) AS x;
FUNCTION _for_timestamptz(x text) AS pg._with_microseconds(pg._for_instant(x)::TIMESTAMPTZ, x);
FUNCTION _for_timestamptz(x) AS x;
-- PostgreSQL rounds further digits, as a double. DuckDB cuts them.
FUNCTION _with_microseconds(moment, written) AS invoke(lambda _moment, _fraction: if(
    _fraction != '' AND round_even(TRY_CAST(_fraction AS DOUBLE) * 1000000, 0) > TRY_CAST(_fraction[2:7] AS INTEGER),
    _moment + INTERVAL 1 MICROSECOND,
    _moment
), moment, regexp_extract(written, '\.\d{7,}'));
FUNCTION _for_interval(x text) AS if(contains(x, '.'), array_to_string(list_transform(
    regexp_extract_all(lower(x), '[+-]?(?:\d+:[\d:.]+|[\d.]+ *[a-z]*)|(?s).'), lambda _field: pg._rounded_field(_field)
), ''), x);
FUNCTION _for_interval(x) AS x;
-- In a time of day, a half of a microsecond rounds to even. With a unit, it rounds towards zero.
FUNCTION _rounded_field(field) AS invoke(lambda _sign, _whole, _fraction, _unit: CASE
    WHEN contains(field, ':') AND pg._with_microseconds(TIME '00:00', field) > TIME '00:00' THEN _sign || '1 us ' || field
    WHEN contains(field, ':') OR _fraction = '' OR _unit IS NULL THEN field
    ELSE _sign || (_whole::BIGINT * _unit + ceil(_fraction::DOUBLE * _unit - 0.5)::BIGINT) || ' us '
END, regexp_extract(field, '^-'), '0' || regexp_extract(field, '\d*\.')[:-2], regexp_extract(field, '\.\d+'), CASE
    WHEN regexp_matches(field, '\d *(us|usecs?|(u|micro)seconds?)$') THEN 1
    WHEN regexp_matches(field, '\d *(ms|msecs?|m(illi)?seconds?)$') THEN 1000
    WHEN regexp_matches(field, '\d *(s|secs?|seconds?)?$') THEN 1000000
END);
FUNCTION _each_for_double(x texts) AS list_transform(x, lambda _item: pg._for_double(_item));
FUNCTION _each_for_double(x) AS x;
FUNCTION _each_for_real(x texts) AS list_transform(x, lambda _item: pg._for_real(_item));
FUNCTION _each_for_real(x) AS x;
FUNCTION _each_for_time(x texts) AS list_transform(x, lambda _item: pg._for_time(_item));
FUNCTION _each_for_time(x) AS x;
FUNCTION _each_for_timestamp(x texts) AS list_transform(x, lambda _item: pg._for_timestamp(_item));
FUNCTION _each_for_timestamp(x) AS x;
FUNCTION _each_for_timestamptz(x texts) AS list_transform(x, lambda _item: pg._for_timestamptz(_item));
FUNCTION _each_for_timestamptz(x) AS x;
FUNCTION _each_for_interval(x texts) AS list_transform(x, lambda _item: pg._for_interval(_item));
FUNCTION _each_for_interval(x) AS x;

-- A literal with the type of another operand.
FUNCTION _number_like(other real, string, number) AS number::FLOAT;
FUNCTION _number_like(other number, string, number) AS number;
FUNCTION _number_like(other, string, number) AS cast_to_type(string, other);
FUNCTION _time_like(other date|timestamp, string) AS cast_to_type(pg._for_timestamp(string), other);
FUNCTION _time_like(other timestamptz, string) AS pg._for_timestamptz(string);
FUNCTION _time_like(other time, string) AS pg._for_time(string);
FUNCTION _time_like(other interval, string) AS pg._for_interval(string)::INTERVAL;
FUNCTION _time_like(other, string) AS cast_to_type(string, other);
FUNCTION _bytes_like(other bytea, string) AS pg._for_bytea(string);
FUNCTION _bytes_like(other, string) AS cast_to_type(string, other);
FUNCTION _fraction_like(other real, number) AS number::DOUBLE;
FUNCTION _fraction_like(other, number) AS number;
FUNCTION _array_like(other array, string, items) AS pg._elements_like(other[1], items);
FUNCTION _array_like(other, string, items) AS pg._json_like(other, string);
FUNCTION _elements_like(element numeric, items) AS pg._numeric_array(items);
FUNCTION _elements_like(element, items) AS cast_to_type(items, [element]);
FUNCTION _json_like(other json, string) AS coalesce(TRY(pg._jsonb(string::JSON)), string::JSON);
FUNCTION _json_like(other array|nested, string) AS cast_to_type(string, other);
FUNCTION _json_like(other, string) AS string;

-- _text is the cast, and _output what concat() and format() use.
FUNCTION _text(x boolean) AS x::VARCHAR;
FUNCTION _text(x) AS pg._output(x);
FUNCTION _output(x array) AS pg._array_text(x, x[1]);
FUNCTION _output(x) AS pg._scalar_text(x);
FUNCTION _scalar_text(x boolean) AS CASE WHEN x THEN 't' WHEN NOT x THEN 'f' END;
FUNCTION _scalar_text(x real) AS pg._float_text(x, 1e6);
FUNCTION _scalar_text(x float) AS pg._float_text(x, 1e15);
-- PostgreSQL's scale would depend on the value.
FUNCTION _scalar_text(x quotient) AS rtrim(rtrim(x::VARCHAR, '0'), '.');
FUNCTION _scalar_text(x numeric) AS regexp_replace(x::VARCHAR, '^(-?)\.', '\10.');
FUNCTION _scalar_text(x bytea) AS '\x' || lower(hex(x));
FUNCTION _scalar_text(x interval) AS regexp_replace(
    regexp_replace(replace(x::VARCHAR, 'month', 'mon'), '(-1 (year|mon|day))\b', '\1s', 'g'),
    '(-\d+ \w+ )(\d)', '\1+\2', 'g'
);
FUNCTION _scalar_text(x nested) AS pg._document(x)::VARCHAR;
FUNCTION _scalar_text(x tuple) AS if(x IS NULL, NULL, pg._fail('the text of a row is not supported: use to_json()'))::VARCHAR;
FUNCTION _scalar_text(x) AS x::VARCHAR;

FUNCTION _float_text(x, exponent_from) AS CASE
    WHEN isnan(x) THEN 'NaN'
    WHEN isinf(x) THEN replace(x::VARCHAR, 'inf', 'Infinity')
    WHEN abs(x) >= exponent_from AND NOT contains(x::VARCHAR, 'e') THEN
        rtrim(rtrim(regexp_replace(replace(x::VARCHAR, '.', ''), '\d', '\0.'), '0'), '.')
        || printf('e+%02d', strpos(abs(x)::VARCHAR, '.') - 2)
    ELSE regexp_replace(x::VARCHAR, '\.0$', '')
END;

FUNCTION _array_text(items, element array|nested|json) AS pg._document(items)::VARCHAR;
FUNCTION _array_text(items, element) AS '{' || array_to_string(list_transform(
    list_transform(items, lambda _item: pg._scalar_text(_item)),
    lambda _text: CASE
        WHEN _text IS NULL THEN 'NULL'
        WHEN regexp_matches(_text, '(?i)^$|^null$|[{},"\\\s]') THEN '"' || regexp_replace(_text, '["\\]', '\\\0', 'g') || '"'
        ELSE _text
    END
), ',') || '}';

FUNCTION pg_typeof(x) AS regexp_replace(list_reduce(
    [
        ['^varchar', 'text'], ['^double', 'double precision'], ['^float', 'real'], ['^blob', 'bytea'],
        ['^(decimal\(.*\)|hugeint)', 'numeric'], ['^(struct|map).*', 'json'], ['^"null"', 'unknown'],
        ['^(time|timestamp)(_m?s)?\[', '\1 without time zone[']
    ],
    lambda _name, _rule: [regexp_replace(_name[1], _rule[1], _rule[2])],
    [lower(typeof([x]))]
)[1], '\[\]$', '');

-- For to_char(). `number` has the scale of the template, and `overflow` is the text of a number that is too large.
FUNCTION _with_scale(x float, example) AS cast_to_type(printf('%.' || pg._scale(example) || 'f', x::DOUBLE), example);
FUNCTION _with_scale(x, example) AS cast_to_type(x * 1, example);
FUNCTION _number_text(number, places, zeros, fraction_digits, is_grouped, overflow) AS invoke(
    lambda _sign, _whole, _fraction: _sign || if(
        length(_whole) > places,
        overflow,
        invoke(
            lambda _padded: if(is_grouped, ltrim(reverse(regexp_replace(reverse(_padded), '\d{3}', '\0,', 'g')), ','), _padded),
            lpad(_whole, greatest(length(_whole), zeros, if(contains(overflow, '.') AND (_fraction != '' OR fraction_digits > 0), 0, 1))::INTEGER, '0')
        ) || if(contains(overflow, '.'), '.' || rpad(_fraction, greatest(length(_fraction), fraction_digits)::INTEGER, '0'), '')
    ),
    CASE WHEN number < 0 THEN '-' WHEN number >= 0 THEN '' END,
    ltrim(split_part(abs(number)::VARCHAR, '.', 1), '0'),
    rtrim(split_part(abs(number)::VARCHAR, '.', 2), '0')
);
