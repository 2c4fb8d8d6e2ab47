import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.apache.kafka.common.config.ConfigDef;
import org.apache.kafka.common.config.ConfigDef.Importance;
import org.apache.kafka.common.config.ConfigDef.Type;
import org.apache.kafka.connect.connector.Task;
import org.apache.kafka.connect.errors.ConnectException;
import org.apache.kafka.connect.source.SourceConnector;
import org.apache.kafka.connect.source.SourceRecord;
import org.apache.kafka.connect.source.SourceTask;

/** A connector for Apache Kafka's worker whose errors quote its secrets. It connects to nothing. */
public class LoginConnector extends SourceConnector {
    private Map<String, String> config;

    public ConfigDef config() {
        return new ConfigDef().define("pin", Type.PASSWORD, Importance.HIGH, "Only its type shows that it is secret.");
    }

    public org.apache.kafka.common.config.Config validate(Map<String, String> given) {
        var result = super.validate(given);
        if (given.containsKey("refuse")) {
            result.configValues().get(0).addErrorMessage("cannot log in with " + given);
        }
        return result;
    }

    public void start(Map<String, String> given) {
        config = given;
    }

    public List<Map<String, String>> taskConfigs(int count) {
        var own = new HashMap<>(config);
        own.put("derived", config.get("pin"));
        return List.of(own);
    }

    public Class<? extends Task> taskClass() {
        return LoginTask.class;
    }

    public void stop() {}

    public String version() {
        return "1";
    }

    public static class LoginTask extends SourceTask {
        public void start(Map<String, String> given) {
            throw new ConnectException("cannot log in with " + given);
        }

        public List<SourceRecord> poll() {
            return null;
        }

        public void stop() {}

        public String version() {
            return "1";
        }
    }
}
