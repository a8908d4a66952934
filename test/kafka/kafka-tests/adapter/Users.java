package adapter;

import java.util.Map;
import java.util.TreeMap;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import kafka.api.SaslPlainSslEndToEndAuthorizationTest;
import kafka.server.QuorumTestHarness;
import org.apache.kafka.common.security.auth.KafkaPrincipal;
import org.apache.kafka.metadata.storage.Formatter;
import scala.jdk.javaapi.CollectionConverters;

/** Finds the users that a test gives Kafka's brokers in other ways than by requests. Each map has their passwords. */
final class Users {
    /** The super user as whom the adapter sends its own requests. */
    static final String ADAPTER = "adapter";

    private static final Pattern JAAS_USER = Pattern.compile("user_(\\S+?)=\"(.*?)\"");
    private static final Pattern SCRAM_USER = Pattern.compile("name=(.*?),password=(.*?)]");

    private Users() {
    }

    /** Returns the password that Kafka's harnesses would give a user. */
    static String password(String user) {
        return user + "-secret";
    }

    static Object principal(String user) {
        return new KafkaPrincipal(KafkaPrincipal.USER_TYPE, user);
    }

    /** Returns the users that KafkaClusterTestKit writes to its JAAS file. */
    static Map<String, String> ofTestKit() {
        return Map.of("plain-admin", password("plain-admin"), "plain-user1", password("plain-user1"));
    }

    /** Returns the users that a Scala test formats its storage with, or that its plugin knows. */
    static Map<String, String> ofHarness(QuorumTestHarness test) {
        if (test instanceof SaslPlainSslEndToEndAuthorizationTest) {
            return CollectionConverters.asJava(SaslPlainSslEndToEndAuthorizationTest.Credentials$.MODULE$.allUsers());
        }

        Formatter formatter = new Formatter();
        test.addFormatterSettings(formatter);
        Object arguments = Reflection.field(formatter, "scramArguments");
        return find(SCRAM_USER, arguments.toString());
    }

    /** Returns the users in a broker's sasl.jaas.config settings. */
    static Map<String, String> ofConfigs(Map<String, String> configs) {
        Map<String, String> users = new TreeMap<>();
        configs.forEach((key, value) -> {
            if (key.endsWith("sasl.jaas.config")) {
                users.putAll(find(JAAS_USER, value));
            }
        });
        return users;
    }

    private static Map<String, String> find(Pattern pattern, String text) {
        Map<String, String> users = new TreeMap<>();
        Matcher matcher = pattern.matcher(text);
        while (matcher.find()) {
            users.put(matcher.group(1), matcher.group(2));
        }
        return users;
    }
}
