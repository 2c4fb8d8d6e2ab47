import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.ObjectReader;
import com.fasterxml.jackson.databind.ObjectWriter;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.time.Duration;
import java.util.Locale;
import java.util.Properties;
import org.apache.kafka.common.serialization.Serde;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.kstream.*;

/** The workloads of bench/streams.py in Kafka Streams, with the arguments of with_ottla.py. */
public final class WithKafkaStreams {
  public record Event(long amount, String text) {}

  public record Total(long count, long amount) {}

  public record User(String name) {}

  public record Enriched(long amount, String name) {}

  private static final Serde<String> STRING = Serdes.String();
  private static final Duration WINDOW = Duration.ofMinutes(5);
  private static final Serde<Windowed<String>> WINDOWED =
      WindowedSerdes.timeWindowedSerdeFrom(String.class, WINDOW.toMillis());

  private WithKafkaStreams() {}

  public static void main(String[] arguments) {
    String workload = arguments[0];
    Properties config = new Properties();
    config.put("application.id", arguments[1]);
    config.put("bootstrap.servers", arguments[2]);
    config.put("state.dir", arguments[3]);
    config.put("commit.interval.ms", arguments[4]);
    config.put("processing.guarantee", "exactly_once_v2");
    // The process is suspended during the turns of other engines (turns.py).
    for (String timeout : new String[] {"session", "transaction", "request"}) {
      config.put(timeout + ".timeout.ms", 100_000);
    }
    if (workload.endsWith("-updates")) {
      config.put("statestore.cache.max.bytes", 0);
    }
    StreamsBuilder builder = new StreamsBuilder();
    define(builder, workload, arguments[1]);
    KafkaStreams streams = new KafkaStreams(builder.build(), config);
    streams.setStateListener(
        (state, previous) -> {
          if (state == KafkaStreams.State.ERROR) {
            Runtime.getRuntime().halt(1);
          }
        });
    Runtime.getRuntime().addShutdownHook(new Thread(streams::close));
    streams.start();
  }

  private static void define(StreamsBuilder builder, String workload, String name) {
    String input = workload.equals("restore") ? name + "-input" : "events";
    String output = name + "-output";
    KStream<String, Event> events = builder.stream(input, Consumed.with(STRING, json(Event.class)));
    switch (workload) {
      case "count", "count-updates", "restore" -> events
          .groupByKey()
          .count(Materialized.as("counts"))
          .toStream()
          .to(output);
      case "aggregate" -> events
          .groupByKey()
          .aggregate(
              () -> new Total(0, 0),
              (key, event, total) -> new Total(total.count() + 1, total.amount() + event.amount()),
              Materialized.with(STRING, json(Total.class)))
          .toStream()
          .to(output);
      case "window", "window-updates" -> events
          .groupByKey()
          .windowedBy(TimeWindows.ofSizeWithNoGrace(WINDOW))
          .count(Materialized.as("counts"))
          .toStream()
          .to(output, Produced.with(WINDOWED, Serdes.Long()));
      case "join" -> events
          .join(
              builder.table("users", Consumed.with(STRING, json(User.class)), Materialized.as("users")),
              (event, user) -> new Enriched(event.amount(), user.name()))
          .to(output, Produced.with(STRING, json(Enriched.class)));
      case "stateless" -> events
          .mapValues(event -> new Event(event.amount() + 1, event.text().toUpperCase(Locale.ROOT)))
          .filter((key, event) -> event.amount() % 2 == 0)
          .to(output, Produced.with(STRING, json(Event.class)));
      default -> throw new IllegalArgumentException("unknown workload " + workload);
    }
  }

  private static <T> Serde<T> json(Class<T> type) {
    ObjectMapper mapper = new ObjectMapper();
    ObjectReader reader = mapper.readerFor(type);
    ObjectWriter writer = mapper.writerFor(type);
    return Serdes.serdeFrom(
        (topic, value) -> {
          try {
            return value == null ? null : writer.writeValueAsBytes(value);
          } catch (IOException error) {
            throw new UncheckedIOException(error);
          }
        },
        (topic, data) -> {
          try {
            return data == null ? null : reader.readValue(data);
          } catch (IOException error) {
            throw new UncheckedIOException(error);
          }
        });
  }
}
