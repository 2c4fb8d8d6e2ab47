import java.nio.file.Path;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;
import org.apache.flink.table.api.bridge.java.StreamTableEnvironment;

/** Runs Flink SQL for bench/sql.py, with one slot: STATE_DIRECTORY COMMIT_INTERVAL_MS STATEMENT... */
public class WithFlink {
    public static void main(String[] arguments) throws Exception {
        Configuration config = new Configuration();
        for (String key : new String[] {"rest.address", "rest.bind-address", "jobmanager.rpc.address",
                "jobmanager.bind-host", "taskmanager.host", "taskmanager.bind-host"}) {
            config.setString(key, "127.0.0.1");
        }
        String interval = arguments[1] + " ms";
        config.setString("rest.bind-port", "0");
        config.setString("parallelism.default", "1");
        config.setString("pipeline.object-reuse", "true");
        // The process is suspended during the turns of other engines (turns.py).
        config.setString("heartbeat.timeout", "100 s");
        config.setString("pekko.ask.timeout", "100 s");
        config.setString("restart-strategy.type", "none");
        config.setString("execution.checkpointing.interval", interval);
        config.setString("execution.checkpointing.dir", Path.of(arguments[0]).toUri().toString());
        config.setString("table.local-time-zone", "UTC");
        config.setString("table.exec.mini-batch.enabled", "true");
        config.setString("table.exec.mini-batch.allow-latency", interval);
        config.setString("table.exec.mini-batch.size", "500000");
        var tables = StreamTableEnvironment.create(StreamExecutionEnvironment.getExecutionEnvironment(config));
        for (int index = 2; index < arguments.length; index++) {
            tables.executeSql(arguments[index]).await();
        }
    }
}
