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
-- For a computed field. All branches must bind, so those that some types lack are computed too.
FUNCTION _extract_by_row(field, x) AS CASE
    WHEN regexp_full_match(field, '(?i)s|sec(ond)?s?') THEN date_part(replace(field, field, 'us'), x)::DECIMAL(19, 0) * 0.000001
    WHEN regexp_full_match(field, '(?i)ms|m(illi)?sec(ond)?s?') THEN date_part(replace(field, field, 'us'), x)::DECIMAL(19, 0) * 0.001
    WHEN lower(field) = 'epoch' THEN pg._extract_epoch(x)
    WHEN lower(field) = 'julian' THEN date_part(field, x)::DECIMAL(26, 6)
    WHEN regexp_full_match(field, '(?i)y|yrs?|years?') AND typeof(x) != 'INTERVAL' AND date_part(field, x) <= 0
        THEN date_part(field, x)::BIGINT - 1
    ELSE date_part(field, x)::BIGINT
END;

-- A century starts with its year 1.
FUNCTION _truncate_years(field, x interval, years) AS date_trunc(field, x);
FUNCTION _truncate_years(field, x, years) AS
    cast_to_type(make_timestamp((year(x) - 1) // years * years + 1, 1, 1, 0, 0, 0), x);
FUNCTION _truncate_by_row(field, x) AS CASE
    WHEN regexp_full_match(field, '(?i)c|cent|century|centuries') THEN pg._truncate_years(field, x, 100)
    WHEN regexp_full_match(field, '(?i)mils?|millennium|millennia') THEN pg._truncate_years(field, x, 1000)
    ELSE date_trunc(field, x)
END;

-- PostgreSQL rounds a half away from the year 2000.
FUNCTION _rounded_timestamp(x timestamptz, digits) AS
    if(isfinite(x), make_timestamptz(pg._rounded_microseconds(x, digits)), x);
FUNCTION _rounded_timestamp(x, digits) AS if(isfinite(x), make_timestamp(pg._rounded_microseconds(x, digits)), x);
FUNCTION _rounded_microseconds(x, digits) AS
    946684800000000 + pg._carry(epoch_us(x) - 946684800000000, pg._last_digit(digits)) * pg._last_digit(digits);
FUNCTION _last_digit(digits) AS (10 ** greatest(6 - digits, 0))::BIGINT;

FUNCTION make_interval(years, months, weeks, days, hours, mins, secs) AS
    to_months(12 * years::INTEGER + months::INTEGER) + to_days(7 * weeks::INTEGER + days::INTEGER)
    + to_minutes(60 * hours::BIGINT + mins::BIGINT) + to_microseconds((secs::DOUBLE * 1000000)::BIGINT);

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
-- To PostgreSQL, an abbreviation such as CET has no summer time, and UTC+3 is west of Greenwich.
FUNCTION _checked_zone(zone text) AS CASE
    WHEN pg._zone_hours(zone) IS NOT NULL THEN printf('Etc/GMT%+d', -pg._zone_hours(zone))
    WHEN NOT regexp_matches(zone, '(?i)/|^([a-z-]{5,}|Cuba|Eire|Iran|Zulu|GB|NZ|PRC|ROK|EST5EDT|CST6CDT|MST7MDT|PST8PDT)$')
        THEN pg._fail('the time zone "' || zone || '" is not supported: give a name such as Europe/Oslo')
    ELSE zone
END;
FUNCTION _zone_hours(abbreviation) AS MAP {
    'HST': -10, 'PST': -8, 'PDT': -7, 'MST': -7, 'MDT': -6, 'CST': -6, 'CDT': -5, 'EST': -5, 'EDT': -4, 'UTC': 0, 'GMT': 0,
    'UCT': 0, 'WET': 0, 'Z': 0, 'BST': 1, 'CET': 1, 'MET': 1, 'CEST': 2, 'EET': 2, 'EEST': 3, 'JST': 9
}[upper(abbreviation)];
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
