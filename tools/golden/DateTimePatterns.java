import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.time.Instant;
import java.time.LocalDate;
import java.time.LocalTime;
import java.time.ZoneId;
import java.time.ZonedDateTime;
import java.time.format.DateTimeFormatter;
import java.time.format.DateTimeFormatterBuilder;
import java.time.temporal.TemporalAccessor;
import java.time.temporal.TemporalQueries;
import java.util.Locale;

/**
 * Fills in the last column of tests/data/golden/datetime_patterns.tsv. The others are "format" or "parse", a pattern, a time zone,
 * and epoch milliseconds or a text. Parsing takes an absent date as 1970-01-01 and an absent time as midnight.
 * The rows with zone names (z, v) are those of Java 17, as is zone_names.tsv: later versions refuse names that stored queries parse.
 *
 *   cut -f1-4 datetime_patterns.tsv | java tools/golden/DateTimePatterns.java
 */
public final class DateTimePatterns {
    public static void main(String[] arguments) throws Exception {
        BufferedReader input = new BufferedReader(new InputStreamReader(System.in));
        for (String line = input.readLine(); line != null; line = input.readLine()) {
            String[] columns = line.split("\t", -1);
            String result;
            try {
                DateTimeFormatter formatter = new DateTimeFormatterBuilder().parseCaseInsensitive().appendPattern(columns[1]).toFormatter(Locale.US);
                ZoneId zone = ZoneId.of(columns[2]);
                result = columns[0].equals("format")
                    ? formatter.format(Instant.ofEpochMilli(Long.parseLong(columns[3])).atZone(zone))
                    : Long.toString(instant(formatter.parse(columns[3]), zone));
            } catch (RuntimeException error) {
                result = "error";
            }
            System.out.println(line + "\t" + result);
        }
    }

    private static long instant(TemporalAccessor parsed, ZoneId zone) {
        LocalDate date = first(parsed.query(TemporalQueries.localDate()), LocalDate.EPOCH);
        LocalTime time = first(parsed.query(TemporalQueries.localTime()), LocalTime.MIDNIGHT);
        zone = first(parsed.query(TemporalQueries.offset()), first(parsed.query(TemporalQueries.zoneId()), zone));
        return ZonedDateTime.of(date, time, zone).toInstant().toEpochMilli();
    }

    private static <T> T first(T value, T otherwise) {
        return value == null ? otherwise : value;
    }
}
