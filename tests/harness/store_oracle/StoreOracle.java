import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import javax.net.ssl.SSLEngine;
import javax.net.ssl.SSLException;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.config.ConfigDef;
import org.apache.kafka.common.security.ssl.DefaultSslEngineFactory;

/**
 * Performs TLS handshakes between two of Kafka's SSL engines. Each input line has the settings of "server" and
 * "client". Each output line has the subjects of both sides, or null if the settings or the handshake have failed.
 */
public class StoreOracle {
    private static final ObjectMapper JSON = new ObjectMapper();
    private static final ConfigDef SETTINGS = new ConfigDef().withClientSslSupport();
    private static final Map<JsonNode, DefaultSslEngineFactory> FACTORIES = new HashMap<>();
    private static final int ROUNDS = 20;
    private static final int BUFFER_SIZE = 1 << 16;

    public static void main(String[] arguments) throws Exception {
        BufferedReader input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        for (String line = input.readLine(); line != null; line = input.readLine()) {
            System.out.println(JSON.writeValueAsString(answer(JSON.readTree(line))));
        }
    }

    private static List<String> answer(JsonNode request) {
        try {
            SSLEngine server = factory(request.get("server")).createServerSslEngine("localhost", 0);
            SSLEngine client = factory(request.get("client")).createClientSslEngine("localhost", 0, "https");
            ByteBuffer toServer = ByteBuffer.allocate(BUFFER_SIZE);
            ByteBuffer toClient = ByteBuffer.allocate(BUFFER_SIZE);
            client.beginHandshake();
            server.beginHandshake();
            for (int round = 0; round < ROUNDS; round++) {
                step(client, toClient, toServer);
                step(server, toServer, toClient);
            }
            String serverSubject = client.getSession().getPeerPrincipal().getName();
            return List.of(serverSubject, server.getNeedClientAuth() ? server.getSession().getPeerPrincipal().getName() : "");
        } catch (SSLException | RuntimeException refused) {
            // An empty trust store fails with a plain RuntimeException, and bad settings with a KafkaException.
            return null;
        }
    }

    private static DefaultSslEngineFactory factory(JsonNode settings) throws KafkaException {
        return FACTORIES.computeIfAbsent(settings, key -> {
            Map<String, Object> parsed = SETTINGS.parse(JSON.convertValue(key, Map.class));
            parsed.put("ssl.client.auth", key.path("ssl.client.auth").asText("none"));
            DefaultSslEngineFactory factory = new DefaultSslEngineFactory();
            factory.configure(parsed);
            return factory;
        });
    }

    private static void step(SSLEngine engine, ByteBuffer incoming, ByteBuffer outgoing) throws SSLException {
        incoming.flip();
        engine.unwrap(incoming, ByteBuffer.allocate(BUFFER_SIZE));
        incoming.compact();
        for (Runnable task = engine.getDelegatedTask(); task != null; task = engine.getDelegatedTask()) {
            task.run();
        }
        engine.wrap(ByteBuffer.allocate(0), outgoing);
    }
}
