-- Dates, times and intervals. dialect/functions.py explains the format.

-- PostgreSQL has few functions of dates. It casts them to timestamptz.
FUNCTION _date_as_instant(x date) AS x::TIMESTAMPTZ;
FUNCTION _date_as_instant(x) AS x;
FUNCTION series_bound(x) AS pg._date_as_instant(x);

FUNCTION _extract(field, x) AS date_part(field, x)::DECIMAL(20, 0);
FUNCTION _extract_year(x interval) AS year(x)::DECIMAL(20, 0);
FUNCTION _extract_year(x) AS (year(x) - if(year(x) > 0, 0, 1))::DECIMAL(20, 0);
FUNCTION _extract_second(x) AS microsecond(x)::DECIMAL(19, 0) * 0.000001;
FUNCTION _extract_millisecond(x) AS microsecond(x)::DECIMAL(19, 0) * 0.001;
FUNCTION _extract_julian(x date) AS julian(x)::DECIMAL(20, 0);
FUNCTION _extract_julian(x) AS julian(x);
FUNCTION _extract_epoch(x date) AS epoch(x)::DECIMAL(20, 0);
FUNCTION _extract_epoch(x interval) AS
    (epoch_us(x - to_years(year(x)::INTEGER)) + year(x) * 31557600000000)::DECIMAL(19, 0) * 0.000001;
FUNCTION _extract_epoch(x) AS epoch_us(x)::DECIMAL(19, 0) * 0.000001;

-- A century starts with its year 1.
FUNCTION _truncate_years(field, x interval, years) AS date_trunc(field, x);
FUNCTION _truncate_years(field, x, years) AS
    cast_to_type(make_timestamp((year(x) - 1) // years * years + 1, 1, 1, 0, 0, 0), x);

FUNCTION date_bin(stride, x timestamptz|date, origin) AS
    timezone('UTC', pg._bin(stride::INTERVAL, timezone('UTC', x::TIMESTAMPTZ), timezone('UTC', origin::TIMESTAMPTZ)));
FUNCTION date_bin(stride, x, origin timestamptz) AS
    timezone('UTC', pg._bin(stride::INTERVAL, timezone('UTC', x::TIMESTAMPTZ), timezone('UTC', origin)));
FUNCTION date_bin(stride, x, origin) AS pg._bin(stride::INTERVAL, x::TIMESTAMP, origin::TIMESTAMP);
FUNCTION _bin(stride, x, origin) AS if(
    year(stride) != 0 OR month(stride) != 0 OR epoch_us(stride) <= 0,
    pg._fail('the stride of date_bin() must be positive, and cannot have months or years'),
    x - to_microseconds(((epoch_us(x) - epoch_us(origin)) % epoch_us(stride) + epoch_us(stride)) % epoch_us(stride))
);

FUNCTION age(a timestamptz, b date|timestamp|timestamptz) AS age(a::TIMESTAMP, b::TIMESTAMP);
FUNCTION age(a date|timestamp, b date|timestamp|timestamptz) AS age(a::TIMESTAMP, b::TIMESTAMP);
FUNCTION age(x date|timestamp|timestamptz) AS age(current_date::TIMESTAMP, x::TIMESTAMP);

FUNCTION _at_time_zone(zone, x date|text) AS timezone(zone, x::TIMESTAMPTZ);
FUNCTION _at_time_zone(zone, x) AS timezone(zone, x);
-- To PostgreSQL, CET has no summer time, and UTC+3 is west of Greenwich.
FUNCTION _checked_zone(zone text) AS if(
    NOT regexp_matches(zone, '(?i)^(UTC|GMT)$|/'),
    pg._fail('the time zone "' || zone || '" is not supported: give a name such as Europe/Oslo'),
    zone
);
FUNCTION _checked_zone(zone) AS zone;

-- For to_char().
FUNCTION _zone_offset(x timestamptz) AS
    printf('%s%02d:%02d', if(timezone(x) < 0, '-', '+'), abs(timezone(x)) // 3600, abs(timezone(x)) // 60 % 60);
FUNCTION _zone_offset(x) AS '+00:00';
FUNCTION _ordinal_suffix(n) AS if((n) % 100 BETWEEN 11 AND 13, 'th', coalesce(['st', 'nd', 'rd'][(n) % 10], 'th'));

-- First the months, then the days, then the time. The order matters at the end of a month and if the clocks change.
FUNCTION _later(x, span) AS pg._later_on_the_calendar(
    pg._later_on_the_calendar(x, date_trunc('month', span)), to_days(day(span)::INTEGER)
) + (span - date_trunc('day', span));
FUNCTION _later_on_the_calendar(x, span) AS if(span = INTERVAL 0 DAYS, x, (x::TIMESTAMP + span)::TIMESTAMPTZ);

-- There is no year 0.
FUNCTION make_date(year_number, month_number, day_number) AS
    make_date(year_number + (year_number < 0)::INTEGER, month_number, day_number);
FUNCTION make_timestamp(year_number, month_number, day_number, hours, minutes, seconds) AS
    make_timestamp(year_number + (year_number < 0)::INTEGER, month_number, day_number, hours, minutes, seconds);
