"""Seeded rows, and statements of PostgreSQL over them. An expression is grown from a table of typed forms."""

import json
import re
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal

# The Avro type and PostgreSQL's type of each column.
COLUMNS = {
    "id": ("int", "int4"),
    "small": ("int", "int4"),
    "big": ("long", "int8"),
    "price": ({"type": "bytes", "logicalType": "decimal", "precision": 10, "scale": 2}, "numeric(10, 2)"),
    "ratio": ("double", "float8"),
    "paid": ("boolean", "bool"),
    "word": ("string", "text"),
    "doc": ("string", "text"),
    "due": ({"type": "int", "logicalType": "date"}, "date"),
    "placed": ({"type": "long", "logicalType": "timestamp-micros"}, "timestamptz"),
    "sizes": ({"type": "array", "items": ["null", "int"]}, "int4[]"),
}
SCHEMA = json.dumps(
    {
        "type": "record",
        "name": "Sale",
        "fields": [{"name": name, "type": ["null", kind]} for name, (kind, _) in COLUMNS.items()],
    }
)
_WORDS = ["", "a", "ab", "Abc abc", "a_b", "50%", "x,y,,z", " pad ", "Émile", "it's", "a\\b", "l1\nl2", "12"]
_DOCUMENTS = ['{"a":1,"b":{"c":"x"},"l":[1,"y"]}', '{"a":"s","a.b":2,"b":{}}', '{"a":null,"l":[]}', "[7,8]"]
# Around the end of a month, the end of a year, and Europe's changes of the clocks.
_MOMENTS = [(2024, 1, 31), (2024, 3, 30), (2024, 10, 26), (2023, 12, 31), (2000, 12, 31), (1969, 12, 30)]


def rows(rng, count=14):
    def moment():
        offset = timedelta(
            hours=rng.randrange(48), microseconds=rng.choice([0, 1_500_000, rng.randrange(3600 * 10**6)])
        )
        return datetime(*rng.choice(_MOMENTS), tzinfo=UTC) + offset

    def row():
        return {
            "small": rng.randint(-4, 9),
            "big": rng.choice([rng.randint(-20, 20), rng.randint(-5000, 5000)]),
            "price": Decimal(rng.choice([rng.randint(-9, 9) * 50, rng.randint(0, 99_999)])).scaleb(-2),
            "ratio": rng.randint(-20, 40) / 4,
            "paid": rng.random() < 0.5,
            "word": rng.choice(_WORDS),
            "doc": rng.choice(_DOCUMENTS),
            "due": date(*rng.choice(_MOMENTS)),
            "placed": moment(),
            "sizes": rng.choices([1, 2, 3, None], k=rng.randrange(4)),
        }

    return [
        {"id": number} | {name: None if rng.random() < 0.12 else value for name, value in row().items()}
        for number in range(count)
    ]


def _split(text):
    return [form.strip() for form in text.split(";") if form.strip()]


# <name> stands for an expression of that type. A quotient, a mean and their results are `inexact`: they agree to 15
# digits, so the statements neither compare them, nor print them, nor divide by them.
LEAVES = {
    "int": _split("small; big; id; 0; 1; 2; 7; (-3)"),
    "int4": _split("small; id; 0; 1; 2; 3; (-1); (-2)"),
    "numeric": _split("price; 0.5; 2.5; 1.005; (-1.5); 100.0; 1e2"),
    "inexact": _split("(price / 3); (big / 8.0)"),
    "float": _split("ratio; 2.5::float8; CAST(small AS float)"),
    "bool": _split("paid; true; false"),
    "text": _split("word; word; word; 'ab'::text; ''::text; 'b c'::varchar"),
    "date": _split("due; DATE '2024-02-29'; '2021-01-03'::date"),
    "instant": _split("placed; placed; TIMESTAMPTZ '2024-03-31 01:30:00+00'; '2024-07-01T00:00:00Z'::timestamptz"),
    "timestamp": _split("placed::timestamp; TIMESTAMP '2024-01-31 10:00:00.25'; '2024-01-01 10:00+05'::timestamp"),
    "interval": _split(
        "INTERVAL '1 day'; INTERVAL '1 month'; '-90 minutes'::interval; INTERVAL '1 year -2 days 3 hours'"
    ),
    "array": _split("sizes; sizes; ARRAY[1, 2]; '{3,NULL}'::int[]; '{}'::int[]"),
    "json": _split("doc::json; doc::jsonb"),
}
CHOICES = {
    "unit": _split("year; quarter; month; week; day; hour; minute; second; decade; century; milliseconds"),
    "field": _split("year; quarter; month; week; day; dow; isodow; doy; isoyear; epoch; century; decade"),
    "clock": _split("hour; minute; second; milliseconds; microseconds; epoch"),
    "compare": _split("=; <>; <; <=; >; >=; IS DISTINCT FROM"),
    "sign": _split("+; -"),
    "zone": _split("UTC; America/New_York; Asia/Kolkata"),
    "like": _split(r"a%; %b; a\_b; a_b; %\%; _; %\\%; %É%; l1_l2"),
    "regex": _split(r"^a; b$; a.b; \d+; [a-c]+; (a)(b)?; a|ab; \w+; \s; 1.l; ^$; [[:upper:]]; (x|y),"),
    "similar": _split(r"a%; %(b|c); _b; [a-z]+; a.b; a\_b; (a|ab)c?; %\%"),
    "picture": _split("YYYY-MM-DD; HH24:MI:SS.MS; FMMonth FMDDth, YYYY; Dy DD Mon YY HH12 am; IYYY-IW-ID; Day Q DDD"),
    "digits": _split("9999999.99; FM9,999,990.00; 0000; FM999999.999; 990.9"),
    "key": _split("a; b; l; a.b; 0; missing"),
    "order": _split("ASC; DESC; DESC NULLS LAST; ASC NULLS FIRST"),
    "places": _split("0; 1; 2; -1"),
}
FORMS = {
    "int": _split("""
        <int4>; (<int> <sign> <int>); (<int> * <int4>); (<int> / <int>); (<int> / 3); (<int> % 4); abs(<int>);
        mod(<int>, 3); <numeric>::bigint; <float>::int8; greatest(<int>, <int>); nullif(<int>, <int>);
        (<int> & 6); (<int> # 5)"""),
    "int4": _split("""
        length(<text>); position('b' IN <text>); strpos(<text>, <text>); (<date> - <date>); <bool>::int;
        (<int4> / 2); (<array>)[<int4>]; array_length(<array>, 1); cardinality(<array>);
        array_position(<array>, <int4>); ascii(<text>); octet_length(<text>); (<json> #>> '{l,0}')::int"""),
    "numeric": _split("""
        (<numeric> <sign> <numeric>); (<numeric> * <int4>); round(<numeric>); round(<numeric>, <places>);
        <int>::numeric; trunc(<numeric>, 1); floor(<numeric>); ceil(<numeric>); abs(<numeric>); (<numeric> % 2);
        sign(<numeric>); <numeric>::numeric(20, 1); <float>::numeric(20, 2); extract(<field> FROM <instant>);
        extract(<field> FROM <date>); extract(<clock> FROM <timestamp>); extract(<clock> FROM <interval>);
        round(<numeric> / 4, 2); floor(<numeric> / 0.1)"""),
    "inexact": _split("""
        (<numeric> / <numeric>); (<int> / <numeric>); (<numeric> / 7); (<inexact> * <numeric>);
        (<inexact> + <int>); (<inexact> * <inexact>); <float>::numeric; coalesce(<inexact>, <numeric>);
        greatest(<numeric>, <inexact>)"""),
    "float": _split("""
        (<float> <sign> <int>); (<float> * <int4>); (<float> / 4); (<int> / 8::float); round(<float>);
        floor(<float>); ceil(<int>); round(<int>); trunc(<float>); sign(<float>); abs(<float>); power(<int4>, 2);
        <int>::float8; date_part('<field>', <timestamp>)"""),
    "bool": _split("""
        (<int> <compare> <int>); (<numeric> <compare> <int>); (<numeric> <compare> '2.505');
        (<float> <compare> <int>); (<text> <compare> <text>); (<instant> <compare> <date>);
        (<timestamp> <compare> '2024-03-31 03:00:00+02'); (<interval> <compare> <interval>);
        (<array> <compare> <array>); (<array> = '{1,2}'); (<bool> AND <bool>); (<bool> OR <bool>); (NOT <bool>);
        (<bool> IS NOT TRUE); (<text> IS NULL);
        ((<int>, <text>) <compare> (<int>, <text>)); (<int> BETWEEN <int> AND <int>); (<int> NOT IN (1, <int>));
        (<int> = ANY('{1,2,NULL}')); (<int> > ALL('{0,2}')); (<text> = ANY('{a,"Abc abc"}'));
        (<int4> = ANY(<array>)); (<int4> <> ALL(<array>)); (<text> LIKE '<like>'); (<text> NOT ILIKE '<like>');
        (<text> ~ '<regex>'); (<text> !~* '<regex>'); (<text> SIMILAR TO '<similar>'); (<array> @> <array>);
        (<array> && '{2,3}'); (doc::jsonb ? '<key>'); starts_with(<text>, <text>); (<json> -> '<key>' IS NULL);
        (<instant> BETWEEN '2024-01-01T00:00:00Z' AND '2024-04-01T00:00:00.5Z')"""),
    "text": _split(r"""
        (<text> || <text>); (<text> || <int>); (<float> || <text>); concat(<text>, <bool>, <float>, <array>);
        concat_ws('-', <date>, <text>, <interval>); <int>::text; <float>::text; <bool>::text; <instant>::text;
        <timestamp>::varchar; <interval>::text; <array>::text; round(<numeric>, 0)::text; <text>::varchar(2);
        upper(<text>); lower(<text>); initcap(<text>); trim(<text>); trim(LEADING 'a' FROM <text>);
        left(<text>, <int4>); right(<text>, <int4>); substring(<text> FROM <int4>); substr(<text>, <int4>, 3);
        substring(<text> FROM '<regex>'); lpad(<text>, <int4>, <text>); replace(<text>, <text>, '-');
        split_part(<text>, <text>, 2); reverse(<text>); translate(<text>, 'ab', 'x');
        regexp_replace(<text>, '<regex>', '[\&]'); regexp_replace(<text>, '<regex>', '', 'gi');
        regexp_match(<text>, '<regex>')::text; string_to_array(<text>, ',')::text; array_to_string(<array>, '+');
        md5(<text>); format('%s and %L', <float>, <text>);
        format('%2$-4s|%1$I|%%', coalesce(<text>, 'user'), <int>); to_char(<instant>, '<picture>');
        to_char(<date>, '<picture>'); to_char(<numeric>, '<digits>'); to_char(<int>, '<digits>');
        (<json> ->> 'a'); (<json> -> 'b' ->> 'c'); (<json> #>> '{l,-1}'); (<json> ->> 1); (<json> ->> 'a.b');
        json_typeof(doc::json -> '<key>')"""),
    "date": _split("(<date> <sign> <int4>); <instant>::date; CAST(<timestamp> AS date); least(<date>, <date>)"),
    "instant": _split("""
        (<instant> <sign> <interval>); (<instant> + '2 hours'); date_trunc('<unit>', <instant>);
        date_trunc('<unit>', <date>); date_trunc('day', <instant>, '<zone>');
        (<timestamp> AT TIME ZONE '<zone>'); to_timestamp(<int> * 1000);
        date_bin('15 minutes', <instant>, '2001-01-01'); <date>::timestamptz; <timestamp>::timestamptz"""),
    "timestamp": _split("""
        (<timestamp> <sign> <interval>); (<date> <sign> <interval>); date_trunc('<unit>', <timestamp>);
        <instant>::timestamp; (<instant> AT TIME ZONE '<zone>');
        date_bin(INTERVAL '7 days', <timestamp>, TIMESTAMP '2024-01-01')"""),
    "interval": _split("""
        (<instant> - <instant>); (<timestamp> - <timestamp>); (<interval> <sign> <interval>);
        (<interval> * <int4>); (<int4> * INTERVAL '1 hour'); (<interval> / 4); (- <interval>);
        age(<timestamp>, <timestamp>); age(<instant>, <date>)"""),
    "array": _split("""
        (<array> || <array>); (<array> || <int4>); (<array> || '{9}'); (<array>)[<int4>:<int4>]; (<array>)[2:];
        ARRAY[<int4>, <int4>]; array_remove(<array>, <int4>); coalesce(<array>, '{}')"""),
    "json": _split("""
        (<json> -> '<key>'); (<json> -> 0); (<json> #> '{b,c}'); to_json(<instant>); to_json(<array>);
        json_build_object('a', <int>, 'l', <array>, 'b', <bool>)"""),
}
_ANY_TYPE = ["CASE WHEN <bool> THEN <{0}> ELSE <{0}> END", "coalesce(<{0}>, <{0}>)"]
CHOICES["value"] = [f"<{name}>" for name in LEAVES]
CHOICES["key_value"] = [f"<{name}>" for name in LEAVES if name not in ("json", "inexact")]
CHOICES["aggregate"] = _split("""
    count(*); count(DISTINCT <text>); sum(<int>); sum(<numeric>); sum(<float>); avg(<int>); avg(<numeric>);
    min(<text>); max(<instant>); sum(<int>) / count(*); sum(<int4>) / count(*); round(avg(<int>));
    round(avg(<numeric>), 1); 100.0 * count(*) FILTER (WHERE <bool>) / count(*); bool_or(<bool>); stddev(<int>);
    corr(<float>, small); string_agg(<text>, ',' ORDER BY id DESC); array_agg(<int> ORDER BY big <order>, id);
    json_agg(<text> ORDER BY id); percentile_cont(0.25) WITHIN GROUP (ORDER BY <numeric>);
    percentile_disc(0.5) WITHIN GROUP (ORDER BY <int>); mode() WITHIN GROUP (ORDER BY <int>);
    CASE WHEN count(*) > 2 THEN avg(price) ELSE sum(price) END""")
CHOICES["window"] = _split("row_number(); ntile(3); lag(<text>); sum(<int4>); avg(<numeric>); first_value(<int>)")
STATEMENTS = _split("""
    SELECT <value>, <value> FROM sales ORDER BY sales.id;
    SELECT <value>, <value> AS Second FROM sales ORDER BY sales.id;
    SELECT id FROM sales WHERE <bool> ORDER BY id;
    SELECT <key_value> AS k, id FROM sales ORDER BY k <order>, 2 LIMIT 9;
    SELECT <aggregate>, <aggregate> FROM sales WHERE <bool>;
    SELECT <key_value> AS k, <aggregate> FROM sales GROUP BY 1 ORDER BY 1 <order>;
    SELECT <window> OVER (PARTITION BY paid ORDER BY big <order>, id) FROM sales ORDER BY sales.id;
    WITH s AS (SELECT id, <int> AS n, <numeric> AS x FROM sales) SELECT n / 2, x / 2 FROM s ORDER BY id;
    SELECT sum(<numeric>), 1 AS n FROM sales UNION ALL SELECT avg(<numeric>), 2 FROM sales ORDER BY n;
    SELECT (SELECT max(g + <int> / 2) FROM generate_series(1, 3) g WHERE <bool>) FROM sales ORDER BY id""")


def statement(rng, depth=3):
    """Return a query of the table `sales`."""
    return _expanded(rng.choice(STATEMENTS), rng, depth)


def _expanded(form, rng, depth):
    def expression(placeholder):
        name = placeholder[1]
        if name in CHOICES:
            return _expanded(rng.choice(CHOICES[name]), rng, depth)
        if depth == 0 or rng.random() < 0.3:
            return rng.choice(LEAVES[name])
        general = [] if name == "json" else [text.format(name) for text in _ANY_TYPE]
        return _expanded(rng.choice(FORMS[name] + general), rng, depth - 1)

    return re.sub(r"<(\w+)>", expression, form)
