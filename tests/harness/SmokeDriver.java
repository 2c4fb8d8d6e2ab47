import java.time.Duration;
import org.apache.kafka.streams.tests.SmokeTestDriver;

/** `StreamsSmokeTest run` with the same records and checks, but a chosen duration. Arguments: BOOTSTRAP SECONDS. */
public class SmokeDriver {
    private static final int KEYS = 20;
    private static final int RECORDS_PER_KEY = 1000;
    // The driver first waits for all transactions to end. It gives up, before it has compared any record, if the
    // application writes a marker meanwhile. That happens on any broker while the application lags.
    private static final String STILL_WRITING = "is larger than topic endOffset";

    public static void main(String[] args) {
        var duration = Duration.ofSeconds(Long.parseLong(args[1]));
        var produced = SmokeTestDriver.generate(args[0], KEYS, RECORDS_PER_KEY, duration);
        String result;
        do {
            result = SmokeTestDriver.verify(args[0], produced, RECORDS_PER_KEY, true).result();
        } while (result.contains(STILL_WRITING));
    }
}
