-- Arithmetic and numeric functions. dialect/functions.py explains the format.

-- DuckDB follows IEEE 754. In PostgreSQL, it is an error if finite operands give an infinity or NaN.
FUNCTION _finite(result, a, b) AS
    if(NOT isfinite(result) AND isfinite(a::DOUBLE) AND isfinite(b::DOUBLE), pg._fail('value out of range: overflow'), result);
-- It is one too if a product, a quotient or a power is rounded to zero.
FUNCTION _nonzero(result, a, b) AS if(
    (result = 0 OR isinf(result)) AND a != 0 AND b != 0 AND isfinite(a) AND isfinite(b),
    pg._fail('value out of range: ' || if(result = 0, 'underflow', 'overflow')),
    result
);
FUNCTION _defined(result, x) AS if(isnan(result) AND NOT isnan(x), pg._fail('input is out of range'), result);

-- DuckDB's // is / for floats, with an error for a division by zero.
FUNCTION "/"(a integer, b integer|text|null) AS a // b;
FUNCTION "/"(a text|null, b integer) AS a // b;
FUNCTION "/"(a exact, b exact) AS pg._quotient(a, b);
FUNCTION "/"(a exact, b text) AS pg._quotient(a, pg._numeric(b));
FUNCTION "/"(a real, b real) AS pg._nonzero(a // b, a, b);
FUNCTION "/"(a number|text, b number|text) AS pg._nonzero(a::DOUBLE // b::DOUBLE, a::DOUBLE, b::DOUBLE);
FUNCTION "/"(a interval, b number) AS if(b = 0 AND a IS NOT NULL, pg._fail('Division by zero'), a / b::DOUBLE);

-- A division of doubles gives the whole part, and another one 15 digits of the exact remainder: 0.3 / 0.1 is 3.
FUNCTION _quotient(a, b) AS invoke(
    lambda _whole: _whole::DECIMAL(38, {{places}})
        + pg._digits((a - _whole * b)::DOUBLE // b::DOUBLE)::DECIMAL(38, {{places}}),
    trunc(pg._precise(a::DOUBLE // b::DOUBLE))::HUGEINT
);
-- If a large result has left fewer places for the others, they must keep about six digits.
FUNCTION _precise(x) AS if(
    {{places}} < 18 AND abs(round(x, {{places}}) - x) > 5e-6 * abs(x),
    pg._fail('quotients or means of this query differ too much in size for 38 digits: cast their operands to float'),
    x
);
FUNCTION _digits(x real) AS printf('%.6g', x::DOUBLE);
FUNCTION _digits(x) AS printf('%.15g', x::DOUBLE);

-- A real with any other number is a double.
FUNCTION "*"(a real, b real|text) AS pg._nonzero(a * b::FLOAT, a, b::FLOAT);
FUNCTION "*"(a text, b real) AS pg._nonzero(a::FLOAT * b, a::FLOAT, b);
FUNCTION "*"(a float, b number|text) AS pg._nonzero(a::DOUBLE * b::DOUBLE, a, b::DOUBLE);
FUNCTION "*"(a exact|text, b float) AS pg._nonzero(a::DOUBLE * b::DOUBLE, a::DOUBLE, b);
FUNCTION "*"(a quotient, b long_fraction) AS pg._product(a, b);
FUNCTION "*"(a long_fraction, b quotient) AS pg._product(a, b);
FUNCTION "*"(a quotient_multiple, b quotient_multiple) AS pg._product(a, b);
FUNCTION "*"(a interval, b numeric) AS a * b::DOUBLE;
FUNCTION "*"(a numeric, b interval) AS b * a::DOUBLE;

-- With the places of a quotient. DuckDB's own product has the places of both factors: with 36, it overflows at 100.
FUNCTION _product(a, b) AS (trunc(a) * b)::DECIMAL(38, {{places}}) + ((a % 1) * trunc(b))::DECIMAL(38, {{places}})
    + ((a % 1)::DECIMAL(19, 18) * (b % 1)::DECIMAL(19, 18))::DECIMAL(38, {{places}});

FUNCTION "+"(a real, b exact) AS a::DOUBLE + b::DOUBLE;
FUNCTION "+"(a exact, b real) AS a::DOUBLE + b::DOUBLE;
FUNCTION "+"(a float, b float|text) AS pg._finite(a + b, a, b);
FUNCTION "+"(a timestamptz, b interval|text) AS pg._later(a, pg._for_interval(b)::INTERVAL);
FUNCTION "+"(a interval, b timestamptz) AS pg._later(b, a);
FUNCTION "+"(a timestamp|time|interval, b text) AS a + pg._for_interval(b)::INTERVAL;

FUNCTION "-"(a real, b exact) AS a::DOUBLE - b::DOUBLE;
FUNCTION "-"(a exact, b real) AS a::DOUBLE - b::DOUBLE;
FUNCTION "-"(a float, b float|text) AS pg._finite(a - b, a, b);
FUNCTION "-"(a date, b date|text) AS (a - b::DATE)::INTEGER;
FUNCTION "-"(a timestamptz, b interval) AS pg._later(a, -b);
FUNCTION "-"(a time, b time) AS to_microseconds(epoch_us(a) - epoch_us(b));
-- A day of the difference has 24 hours, also if the clocks change.
FUNCTION "-"(a timestamptz, b date|timestamp|timestamptz) AS timezone('UTC', a) - timezone('UTC', b::TIMESTAMPTZ);
FUNCTION "-"(a date|timestamp, b timestamptz) AS timezone('UTC', a::TIMESTAMPTZ) - timezone('UTC', b);

FUNCTION "#"(a, b) AS xor(a, b);
FUNCTION "<<"(a int4, b integer) AS a << cast_to_type(pg._checked_shift(b, 32), a);
FUNCTION "<<"(a integer, b integer) AS a << pg._checked_shift(b, 64);
FUNCTION ">>"(a int4, b integer) AS a >> cast_to_type(pg._checked_shift(b, 32), a);
FUNCTION ">>"(a integer, b integer) AS a >> pg._checked_shift(b, 64);
FUNCTION _checked_shift(n, bits) AS if(n < 0 OR n >= bits, pg._fail('the shift is negative, or wider than the number'), n);

FUNCTION round(x float) AS round_even(x::DOUBLE, 0);
FUNCTION round(x integer) AS x::DOUBLE;
FUNCTION round(x exact, places) AS pg._with_places(round(pg._numeric(x), places), places);
FUNCTION trunc(x integer|real) AS trunc(x::DOUBLE);
FUNCTION trunc(x exact, places) AS pg._with_places(trunc(pg._numeric(x), places), places);
-- DuckDB takes only constant places for a decimal. These results keep the scale of x.
FUNCTION _round_by_row(x exact, places) AS invoke(
    lambda _number, _step: _number - _number % _step + if(2 * abs(_number % _step) >= _step, sign(_number), 0) * _step,
    pg._numeric(x) * 1.0, pg._step(pg._numeric(x) * 1.0, places)
);
FUNCTION _round_by_row(x, places) AS round(x, places);
FUNCTION _trunc_by_row(x exact, places) AS pg._numeric(x) * 1.0 - pg._numeric(x) * 1.0 % pg._step(pg._numeric(x) * 1.0, places);
FUNCTION _trunc_by_row(x, places) AS trunc(x, places);
FUNCTION _step(x, places) AS cast_to_type(
    '1e' || -if(places > pg._scale(x), pg._scale(x), places), from_json(' null', '"DECIMAL(38,' || pg._scale(x) || ')"')
);
FUNCTION _with_places(x, places) AS cast_to_type(x, round(0::DECIMAL(38, 37), places));
FUNCTION ceil(x integer|real) AS ceil(x::DOUBLE);
FUNCTION ceil(x numeric) AS ceil(x * 1.0);
FUNCTION floor(x integer|real) AS floor(x::DOUBLE);
FUNCTION floor(x numeric) AS floor(x * 1.0);
FUNCTION sign(x numeric) AS sign(x)::DECIMAL(1, 0);
FUNCTION sign(x number) AS sign(x)::DOUBLE;
FUNCTION sqrt(x numeric) AS pg._numeric_result(pg._sqrt(x::DOUBLE));
FUNCTION sqrt(x) AS pg._sqrt(x::DOUBLE);
FUNCTION _sqrt(x) AS if(x < 0, pg._fail('cannot take square root of a negative number'), sqrt(x));
-- A numeric is 0 if it is too small.
FUNCTION exp(x numeric) AS pg._numeric_result(pg._finite(exp(x), x::DOUBLE, 1));
FUNCTION exp(x) AS pg._nonzero(exp(x::DOUBLE), x::DOUBLE, 1);
FUNCTION ln(x numeric) AS pg._numeric_result(ln(pg._positive(x::DOUBLE)));
FUNCTION ln(x) AS ln(pg._positive(x::DOUBLE));
FUNCTION log10(x numeric) AS pg._numeric_result(log10(pg._positive(x::DOUBLE)));
FUNCTION log10(x) AS log10(pg._positive(x::DOUBLE));
FUNCTION log(x) AS pg.log10(x);
FUNCTION log(base exact|text, x exact|text) AS pg._numeric_result(pg._log(base::DOUBLE, x::DOUBLE));
FUNCTION log(base, x) AS pg._log(base::DOUBLE, x::DOUBLE);
FUNCTION _log(base, x) AS CASE WHEN base + x IS NOT NULL THEN log10(pg._positive(x)) // log10(pg._positive(base)) END;
FUNCTION _positive(x) AS if(x <= 0, pg._fail('cannot take logarithm of ' || if(x = 0, 'zero', 'a negative number')), x);
FUNCTION power(x numeric, y exact|text|null) AS pg._numeric_power(x::DOUBLE, y::DOUBLE);
FUNCTION power(x exact|text|null, y numeric) AS pg._numeric_power(x::DOUBLE, y::DOUBLE);
FUNCTION power(x, y) AS pg._nonzero(pg._power(x::DOUBLE, y::DOUBLE), x::DOUBLE, y::DOUBLE);
FUNCTION _numeric_power(x, y) AS pg._numeric_result(pg._finite(pg._power(x, y), x, y));
FUNCTION _power(x, y) AS CASE
    WHEN x = 0 AND y < 0 THEN pg._fail('zero raised to a negative power is undefined')
    WHEN x < 0 AND y != floor(y) THEN pg._fail('a negative number raised to a non-integer power yields a complex result')
    ELSE power(x, y)
END;
FUNCTION "^"(x, y) AS pg.power(x, y);
-- DuckDB computes a double. As a numeric, it has the 15 digits that are reliable, and rounds away from zero.
-- A whole number keeps all digits, because those of a power of two are exact.
FUNCTION _numeric_result(x inexact) AS invoke(lambda _double: if(
    abs(_double) >= 1e20 OR abs(round(_double, {{places}}) - _double) > 5e-6 * abs(_double),
    pg._fail('the result is beyond the range of numeric: cast the argument to float'),
    if(abs(_double) < 1e15, pg._digits(_double), printf('%.0f', _double))
), x)::DECIMAL(38, {{places}});
FUNCTION _numeric_result(x) AS x;
-- 1e20 and the like. `x` is the number as a double.
FUNCTION _large_literal(x inexact, digits) AS digits;
FUNCTION _large_literal(x, digits) AS x;
-- A sum or a remainder of an exact number and a literal such as 1e100 or 1e-20 has more digits than a double.
FUNCTION _beside_literal(x exact, literal float) AS if(
    x != 0, pg._fail('the result would need more than 38 digits, or 17 places of a literal: cast an operand to float'), x
);
FUNCTION _beside_literal(x, literal) AS x;
FUNCTION sin(x) AS pg._defined(sin(x::DOUBLE), x::DOUBLE);
FUNCTION cos(x) AS pg._defined(cos(x::DOUBLE), x::DOUBLE);
FUNCTION tan(x) AS pg._defined(tan(x::DOUBLE), x::DOUBLE);
FUNCTION cot(x) AS pg._defined(cot(x::DOUBLE), x::DOUBLE);
FUNCTION asin(x) AS pg._defined(asin(x::DOUBLE), x::DOUBLE);
FUNCTION acos(x) AS pg._defined(acos(x::DOUBLE), x::DOUBLE);
FUNCTION acosh(x) AS pg._defined(acosh(x::DOUBLE), x::DOUBLE);
FUNCTION atanh(x) AS pg._defined(atanh(x::DOUBLE), x::DOUBLE);
FUNCTION degrees(x) AS pg._nonzero(degrees(x::DOUBLE), x::DOUBLE, 1);
FUNCTION radians(x) AS pg._nonzero(radians(x::DOUBLE), x::DOUBLE, 1);
FUNCTION gcd(a int4, b int4) AS gcd(a, b)::INTEGER;
FUNCTION lcm(a int4, b int4) AS lcm(a, b)::INTEGER;
FUNCTION div(a, b) AS round(pg._quotient(a - a % b, b));
FUNCTION width_bucket(x exact, low exact, high exact, buckets) AS
    pg._bucket(floor(pg._quotient((x - low) * buckets::HUGEINT, high - low)), buckets);
FUNCTION width_bucket(x, low, high, buckets) AS
    pg._bucket(floor(buckets * (x::DOUBLE - low::DOUBLE) // (high::DOUBLE - low::DOUBLE)), buckets);
FUNCTION _bucket(below, buckets) AS invoke(lambda _below: CASE
    WHEN buckets <= 0 OR isnan(_below::DOUBLE) THEN pg._fail('width_bucket needs numbers, and a count greater than zero')
    WHEN _below < 0 THEN 0
    WHEN _below >= buckets THEN buckets + 1
    ELSE _below + 1
END::INTEGER, below);
FUNCTION pg_size_pretty(size) AS CASE
    WHEN abs(size) < 10240 THEN pg._text(size) || ' bytes'
    WHEN abs(size) < 20479 * 2 ** 9 THEN pg._in_units(size, 10) || ' kB'
    WHEN abs(size) < 20479 * 2 ** 19 THEN pg._in_units(size, 20) || ' MB'
    WHEN abs(size) < 20479 * 2 ** 29 THEN pg._in_units(size, 30) || ' GB'
    WHEN abs(size) < 20479 * 2 ** 39 THEN pg._in_units(size, 40) || ' TB'
    ELSE pg._in_units(size, 50) || ' PB'
END;
FUNCTION _in_units(size, bits) AS pg._carry(trunc(size)::HUGEINT, 1::HUGEINT << bits);
FUNCTION to_hex(x int4) AS lower(to_hex(x::BIGINT & 4294967295));
FUNCTION to_hex(x integer) AS lower(to_hex(x));

-- DuckDB cannot sum intervals. So their months, days and microseconds are digits of one integer.
FUNCTION _summand(x interval) AS
    ((year(x) * 12 + month(x))::HUGEINT * 4294967296 + day(x)) * 147573952589676412928 + epoch_us(x - date_trunc('day', x));
FUNCTION _summand(x) AS x;
FUNCTION _interval_summand(x interval) AS pg._summand(x);
FUNCTION _interval_summand(x) AS NULL::HUGEINT;
FUNCTION _interval_sum(total) AS invoke(
    lambda _days: to_months(pg._carry(_days, 4294967296)::INTEGER)
        + to_days((_days - pg._carry(_days, 4294967296) * 4294967296)::INTEGER)
        + to_microseconds((total - _days * 147573952589676412928)::BIGINT),
    pg._carry(total, 147573952589676412928)
);
FUNCTION _carry(n, base) AS (n + sign(n) * (base // 2)) // base;

-- In an aggregate, `x` is the largest magnitude. It has the type of the argument, and is finite if all values are.
FUNCTION _magnitude(x float) AS abs(x);
FUNCTION _magnitude(x) AS x;
FUNCTION _sum(total, x interval) AS pg._interval_sum(total);
FUNCTION _sum(total, x int4) AS total::BIGINT;
FUNCTION _sum(total, x real) AS total::FLOAT;
FUNCTION _sum(total, x float) AS pg._finite(total, x, x);
FUNCTION _sum(total, x) AS total;
FUNCTION _avg(mean float, x exact) AS pg._precise(mean)::VARCHAR::DECIMAL(38, {{places}});
FUNCTION _avg(mean, x float) AS pg._finite(mean, x, x);
FUNCTION _avg(mean, x) AS mean;
FUNCTION _mean(mean, x interval, total, size) AS pg._interval_sum(total) / size::DOUBLE;
FUNCTION _mean(mean, x, total, size) AS pg._avg(mean, x);
FUNCTION _spread(statistic, x exact) AS pg._numeric_result(statistic);
FUNCTION _spread(statistic, x float) AS pg._finite(statistic, x, x);
FUNCTION _spread(statistic, x) AS statistic;
FUNCTION _unless_constant(statistic, x_squares, y_squares) AS
    if(x_squares != 0 AND y_squares != 0, coalesce(statistic, 'NaN'::DOUBLE), NULL);
FUNCTION _as_double(x number) AS x::DOUBLE;
FUNCTION _as_double(x) AS x;

-- Leaves the places of a quotient for the fraction of a common type.
FUNCTION _narrowed(x long_whole) AS cast_to_type(x, from_json(' null', printf(
    '"DECIMAL(%d,%d)"', least(pg._precision(x), '38'::INTEGER - '{{places}}'::INTEGER + pg._scale(x)), pg._scale(x)
)));
FUNCTION _narrowed(x) AS x;
FUNCTION _precision(x) AS regexp_extract(typeof([x]), '\d+')::INTEGER;
FUNCTION _scale(x) AS regexp_replace(typeof([x]), '.*,(\d+).*', '\1')::INTEGER;
