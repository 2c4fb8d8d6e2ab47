import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.util.Map;
import java.util.concurrent.ExecutionException;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.InvalidRecordException;
import org.apache.kafka.common.serialization.StringSerializer;

/** Arguments: BOOTSTRAP TOPIC IDEMPOTENCE. Sends each line "KEY EXPECTED VALUE", and prints its offset or rejection. */
public class ConditionalProducer {
    public static void main(String[] args) throws Exception {
        Map<String, Object> config = Map.of("bootstrap.servers", args[0], "enable.idempotence", args[2]);
        var input = new BufferedReader(new InputStreamReader(System.in, UTF_8));
        try (var producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer())) {
            for (String line; (line = input.readLine()) != null; ) {
                String[] fields = line.split(" ");
                var record = new ProducerRecord<>(args[1], fields[0], fields[2]);
                record.headers().add("ottla.expected.offset", fields[1].getBytes(UTF_8));
                try {
                    System.out.println(producer.send(record).get().offset());
                } catch (ExecutionException failure) {
                    if (!(failure.getCause() instanceof InvalidRecordException)) {
                        throw failure;
                    }
                    System.out.println(failure.getCause().getMessage());
                }
            }
        }
    }
}
