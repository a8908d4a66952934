package adapter;

import java.io.IOException;
import java.io.InputStream;
import java.net.URI;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.TreeMap;
import org.apache.kafka.common.Endpoint;
import org.apache.kafka.common.config.types.Password;
import org.apache.kafka.common.network.ListenerName;
import org.apache.kafka.common.security.auth.KafkaPrincipal;
import org.apache.kafka.common.security.auth.KafkaPrincipalBuilder;
import org.apache.kafka.common.security.auth.PlaintextAuthenticationContext;
import org.apache.kafka.common.security.auth.SecurityProtocol;
import org.apache.kafka.common.utils.Utils;
import scala.jdk.javaapi.CollectionConverters;

/** Translates a test's broker configs into the command line of a node, and prepares the files and proxies for it. */
final class NodeCommand {
    /** The listener for the adapter's own requests, which a node has if it checks who its clients are. */
    static final String ADAPTER_LISTENER = "ADAPTER";

    private static final String AUTHORIZER = "authorizer.class.name";
    private static final String PRINCIPAL_BUILDER = "principal.builder.class";
    private static final String MECHANISMS = "sasl.enabled.mechanisms";
    private static final String JWKS_URL = "sasl.oauthbearer.jwks.endpoint.url";

    /** The tests expect Kafka's default replication factor, and replicas and leaders that stay where they are. */
    private static final Map<String, String> DEFAULTS = Map.of(
        "default.replication.factor", "1",
        "auto.partition.balance.enable", "false",
        "sick.node.detection.enable", "false");

    /** The adapter chooses addresses and directories itself. */
    private static final Set<String> LAYOUT = Set.of(
        "advertised.listeners", "broker.id", "controller.listener.names", "controller.quorum.bootstrap.servers",
        "controller.quorum.voters", "inter.broker.listener.name", "listener.security.protocol.map", "listeners",
        "log.dir", "log.dirs", "metadata.log.dir", "node.id", "process.roles");

    /** These configs become certificates, options of listeners, and users. */
    private static final String TRANSLATED =
        "(listener\\.name\\..*\\.)?(ssl\\.(key|truststore|client\\.auth).*|sasl\\.jaas\\.config)";

    private final Cluster cluster;
    private final Node node;
    private final Map<String, String> configs = new TreeMap<>(DEFAULTS);
    private final List<String> args = new ArrayList<>();

    /** Whether the adapter has to log in for its own requests. */
    private boolean secured;

    private NodeCommand(Cluster cluster, Node node) {
        this.cluster = cluster;
        this.node = node;
    }

    static List<String> prepare(Cluster cluster, Node node) throws Exception {
        return new NodeCommand(cluster, node).build();
    }

    private List<String> build() throws Exception {
        addConfigs(cluster.controllerConfigs);
        addConfigs(node.config.originals());
        dropAuthorizerPlugin();
        translateOAuth();
        secured = configs.containsKey(AUTHORIZER);

        args.add(Options.SERVER);
        flag("--node-id", Integer.toString(node.id));
        flag("--data-dir", node.dataDir);
        flag("--admin-addr", "127.0.0.1:" + node.adminPort);
        flag("--raft-addr", "127.0.0.1:" + node.raftPort);
        flag("--peer-tls", "off");
        flag("--peers", cluster.join(peer -> peer.id + "@127.0.0.1:" + peer.raftPort));
        flag("--wal-file-bytes", "32MiB");
        if ("true".equals(configs.get("remote.log.storage.system.enable"))) {
            flag("--remote-url", "file://" + Files.createDirectories(cluster.dir.resolve("bucket")));
        }

        for (Endpoint endpoint : CollectionConverters.asJava(node.config.effectiveAdvertisedBrokerListeners())) {
            addListener(endpoint.listener(), endpoint.securityProtocol());
        }
        if (secured) {
            addAdapterListener();
        }

        if (!configs.containsKey(AUTHORIZER)) {
            allowEverything();
        }
        configs.keySet().removeIf(key -> key.matches(TRANSLATED));
        for (String key : RefusedConfigs.among(configs)) {
            configs.remove(key);
            cluster.context.notes.add("without " + key);
        }
        configs.forEach((key, value) -> flag("--kafka-config", key + "=" + value));
        return args;
    }

    private void flag(String name, String value) {
        args.add(name);
        args.add(value);
    }

    private void addConfigs(Map<String, ?> given) {
        given.forEach((key, value) -> {
            // A key with a space is a mistake in a test, which Kafka ignores.
            if (value != null && !LAYOUT.contains(key) && !key.contains(" ")) {
                configs.put(key, text(value));
            }
        });
    }

    private static String text(Object value) {
        if (value instanceof Class<?> type) {
            return type.getName();
        }
        if (value instanceof Password password) {
            return password.value();
        }
        if (value instanceof List<?> list) {
            return String.join(",", list.stream().map(NodeCommand::text).toList());
        }
        return value.toString();
    }

    /** A test with an authorizer of its own runs without one. */
    private void dropAuthorizerPlugin() {
        String authorizer = configs.get(AUTHORIZER);
        if (authorizer != null && !authorizer.endsWith(".StandardAuthorizer")) {
            configs.remove(AUTHORIZER);
            configs.remove(PRINCIPAL_BUILDER);
            cluster.context.lacks("an authorizer plugin");
        }
    }

    /**
     * Without an authorizer, Kafka lets its users do everything. Chronik reserves changes of users and ACLs for super users
     * once it has one, as it does in the adapter's user.
     */
    private void allowEverything() {
        configs.put(AUTHORIZER, "");

        if (!cluster.users.isEmpty()) {
            List<String> principals = cluster.users.keySet().stream().map(user -> "User:" + user).toList();
            configs.put("super.users", String.join(";", principals));
        }
    }

    /** Chronik has the OAuth configs only for all listeners at once, and reads no keys over plain HTTP. */
    private void translateOAuth() throws IOException {
        for (String key : List.copyOf(configs.keySet())) {
            int start = key.indexOf("sasl.oauthbearer.");
            if (start > 0) {
                configs.put(key.substring(start), configs.remove(key));
            }
        }

        if (configs.containsKey(JWKS_URL)) {
            Path file = cluster.dir.resolve("jwks-" + node.id + ".json");
            try (InputStream keys = URI.create(configs.get(JWKS_URL)).toURL().openStream()) {
                Files.write(file, keys.readAllBytes());
            }
            configs.put(JWKS_URL, "file://" + file);
        }
    }

    private void addListener(String name, SecurityProtocol protocol) throws Exception {
        switch (protocol) {
            case PLAINTEXT -> addPlaintextListener(name);
            case SASL_PLAINTEXT -> listen("sasl_plaintext://", node.port(name), name, "");
            case SASL_SSL -> listen("sasl_ssl://", node.port(name), name, tlsOptions(name, protocol));
            case SSL -> listen("ssl://", node.port(name), name, tlsOptions(name, protocol));
        }

        if (protocol != SecurityProtocol.PLAINTEXT) {
            secured = true;
            cluster.users.putAll(Users.ofConfigs(configs));
        }
        if (protocol == SecurityProtocol.SSL && configs.containsKey(PRINCIPAL_BUILDER)) {
            flag("--certificate-names", new Certificates(node.config).namingRules(principalBuilder(), name));
        }
    }

    private void addPlaintextListener(String name) throws Exception {
        if (!configs.containsKey(PRINCIPAL_BUILDER)) {
            listen("", node.port(name), name, "");
            return;
        }

        KafkaPrincipal principal = principalBuilder().build(new PlaintextAuthenticationContext(Wire.LOOPBACK, name));
        if (!principal.getPrincipalType().equals(KafkaPrincipal.USER_TYPE)) {
            throw cluster.context.skip("a principal plugin");
        }
        cluster.users.put(principal.getName(), Users.password(principal.getName()));
        listenBehindProxy(name, principal.getName());
        secured = true;
    }

    private KafkaPrincipalBuilder principalBuilder() throws ClassNotFoundException {
        return Utils.newInstance(configs.get(PRINCIPAL_BUILDER), KafkaPrincipalBuilder.class);
    }

    private String tlsOptions(String name, SecurityProtocol protocol) throws Exception {
        Path dir = cluster.dir.resolve("certs-" + node.id);
        new Certificates(node.config).write(dir);

        // For a SASL listener, Kafka reads ssl.client.auth only with the listener's prefix (KIP-684).
        String common = protocol == SecurityProtocol.SSL ? configs.getOrDefault("ssl.client.auth", "none") : "none";
        String clientAuth = configs.getOrDefault(new ListenerName(name).configPrefix() + "ssl.client.auth", common);
        return "&certs=" + dir + "&client-auth=" + clientAuth;
    }

    private void addAdapterListener() throws IOException {
        Path file = cluster.dir.resolve("bootstrap-user-" + node.id);
        Cluster.writeSecret(file, Users.ADAPTER + ":" + Users.password(Users.ADAPTER) + "\n");
        flag("--bootstrap-user-file", file.toString());
        listenBehindProxy(ADAPTER_LISTENER, Users.ADAPTER);

        // The proxies log in with PLAIN.
        configs.merge(MECHANISMS, "PLAIN", (given, plain) -> given.contains(plain) ? given : given + "," + plain);
    }

    private void listenBehindProxy(String name, String user) throws IOException {
        int port = Wire.nextPort();
        node.proxies.add(new LoginProxy(node.port(name), port, user));
        listen("sasl_plaintext://", port, name, "");
    }

    private void listen(String scheme, int port, String name, String options) {
        String advertised = "localhost:" + node.port(name);
        flag("--kafka-addr", scheme + "127.0.0.1:" + port + "?name=" + name + "&advertised=" + advertised + options);
    }
}
