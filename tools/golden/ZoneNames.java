import java.time.ZoneId;
import java.time.format.DateTimeFormatter;
import java.time.format.TextStyle;
import java.time.temporal.TemporalQueries;
import java.util.ArrayList;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.TimeZone;
import java.util.TreeMap;
import java.util.TreeSet;

/**
 * Prints the English names of time zones, one line for the zones that share them. The columns are six names (short, then long;
 * each standard, daylight saving, generic), the zones that Java parses the three short and three long names as, and the zones.
 * Run it with Java 17: later versions refuse or reassign names that stored queries parse, such as BRT and IT.
 *
 *   java tools/golden/ZoneNames.java > src/ottla/formats/java/datetimes/zone_names.tsv
 */
public final class ZoneNames {
    public static void main(String[] arguments) {
        Map<String, List<String>> zones = new TreeMap<>();
        for (String id : new TreeSet<>(ZoneId.getAvailableZoneIds())) {
            if (id.startsWith("SystemV/")) {
                continue;
            }
            TimeZone zone = TimeZone.getTimeZone(id);
            List<String> names = new ArrayList<>();
            List<String> parsed = new ArrayList<>();
            for (boolean isLong : new boolean[] {false, true}) {
                int style = isLong ? TimeZone.LONG : TimeZone.SHORT;
                String generic = ZoneId.of(id).getDisplayName(isLong ? TextStyle.FULL : TextStyle.SHORT, Locale.US);
                DateTimeFormatter parser = DateTimeFormatter.ofPattern(isLong ? "zzzz" : "z", Locale.US);
                for (String name : List.of(zone.getDisplayName(false, style, Locale.US), zone.getDisplayName(true, style, Locale.US), generic)) {
                    names.add(name);
                    parsed.add(parser.parse(name).query(TemporalQueries.zoneId()).getId());
                }
            }
            zones.computeIfAbsent(String.join(",", names) + "\t" + String.join(",", parsed), key -> new ArrayList<>()).add(id);
        }
        zones.forEach((names, ids) -> System.out.println(names + "\t" + String.join(",", ids)));
    }
}
