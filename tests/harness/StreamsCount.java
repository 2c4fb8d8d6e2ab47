import java.io.FileReader;
import java.util.Properties;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.kstream.Consumed;
import org.apache.kafka.streams.kstream.Grouped;
import org.apache.kafka.streams.kstream.Materialized;
import org.apache.kafka.streams.kstream.Produced;

/**
 * Counts the values of the topic `words` into `counts`. Each argument is the properties file of one instance. Each byte
 * on standard input closes the next instance.
 */
public class StreamsCount {
    public static void main(String[] args) throws Exception {
        var instances = new KafkaStreams[args.length];
        for (int index = 0; index < args.length; index++) {
            var properties = new Properties();
            properties.load(new FileReader(args[index]));
            var text = Serdes.String();
            var builder = new StreamsBuilder();
            builder.stream("words", Consumed.with(text, text))
                .groupBy((key, word) -> word, Grouped.with(text, text))
                .count(Materialized.as("totals"))
                .toStream()
                .mapValues((word, count) -> word + "=" + count)
                .to("counts", Produced.with(text, text));
            instances[index] = new KafkaStreams(builder.build(), properties);
            instances[index].start();
        }
        for (var instance : instances) {
            System.in.read();
            instance.close();
        }
    }
}
