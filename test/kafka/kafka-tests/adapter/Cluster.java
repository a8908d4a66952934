package adapter;

import java.io.File;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.attribute.PosixFilePermissions;
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.SortedMap;
import java.util.TreeMap;
import java.util.function.Function;
import java.util.stream.Collectors;
import kafka.server.KafkaConfig;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.Config;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.admin.ScramCredentialInfo;
import org.apache.kafka.clients.admin.ScramMechanism;
import org.apache.kafka.clients.admin.UserScramCredentialUpsertion;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.utils.Utils;

/** The Chronik nodes in the place of one test's brokers. Kafka's separate controllers have no counterpart. */
final class Cluster {
    final TestContext context = TestContext.current();
    final Path dir = Files.createTempDirectory("cluster");
    final SortedMap<Integer, Node> nodes = new TreeMap<>();

    /** The configs of Kafka's controllers, which every node gets too. */
    final Map<String, Object> controllerConfigs = new HashMap<>();

    /** The users to create at the start, with their passwords. */
    final Map<String, String> users = new TreeMap<>();

    // This object's monitor guards both.
    private Admin admin;
    private boolean started;

    /** Makes an empty cluster, which is removed when the running test ends. */
    Cluster() throws IOException {
        context.clusters.add(this);
    }

    /** Adds a node, or gives an existing one new configs. */
    Node add(KafkaConfig config) {
        Node node = nodes.computeIfAbsent(config.nodeId(), id -> new Node(this, config));
        node.config = config;
        return node;
    }

    List<Node> liveNodes() {
        return nodes.values().stream().filter(Node::isAlive).toList();
    }

    Node anyNode() {
        return liveNodes().stream().findFirst().orElseThrow(() -> context.skip("a controller without brokers"));
    }

    boolean hasMajority() {
        return 2 * liveNodes().size() > nodes.size();
    }

    /** Returns a list with commas that has an entry for each node. */
    String join(Function<Node, String> entry) {
        return nodes.values().stream().map(entry).collect(Collectors.joining(","));
    }

    /** Starts all nodes and creates the users. Further calls do nothing. */
    synchronized void start() throws Exception {
        if (started) {
            return;
        }
        started = true;
        if (nodes.isEmpty()) {
            throw context.skip("a controller without brokers");
        }

        for (Node node : nodes.values()) {
            node.launch();
        }
        for (Node node : nodes.values()) {
            node.awaitReady();
        }
        for (Node node : nodes.values()) {
            if (!Poll.until(30, () -> node.metadata().brokers().size() >= nodes.size())) {
                throw new IllegalStateException("node " + node.id + " does not list all brokers");
            }
        }

        // Chronik checks PLAIN passwords against SCRAM credentials too.
        ScramCredentialInfo scram = new ScramCredentialInfo(ScramMechanism.SCRAM_SHA_256, 4096);
        for (Map.Entry<String, String> user : users.entrySet()) {
            var credential = new UserScramCredentialUpsertion(user.getKey(), scram, user.getValue());
            admin().alterUserScramCredentials(List.of(credential)).all().get();
        }
    }

    /** Returns the adapter's own client, which belongs to the cluster. */
    synchronized Admin admin() {
        if (admin == null) {
            admin = Admin.create(Map.<String, Object>of(
                "bootstrap.servers", join(node -> "localhost:" + node.adapterPort()),
                "client.id", "adapter",
                "enable.metrics.push", "false"));
        }
        return admin;
    }

    /** Returns the configs of a topic or a group: all of them, or only those that were set for it. */
    Properties configs(ConfigResource.Type type, String name, boolean withDefaults) throws Exception {
        ConfigResource resource = new ConfigResource(type, name);
        Config config = admin().describeConfigs(List.of(resource)).all().get().get(resource);

        Properties properties = new Properties();
        for (ConfigEntry entry : config.entries()) {
            boolean set = entry.source().name().equals("DYNAMIC_" + type + "_CONFIG");
            if (entry.value() != null && (set || withDefaults)) {
                properties.put(entry.name(), entry.value());
            }
        }
        return properties;
    }

    /** Kills all nodes. Their logs stay for the report. */
    synchronized void kill() throws IOException {
        for (Node node : nodes.values()) {
            node.kill();
        }

        if (admin != null) {
            admin.close(Duration.ZERO);
            admin = null;
        }
    }

    /** Kills all nodes, and deletes their files. */
    void remove() throws IOException {
        kill();
        for (Node node : nodes.values()) {
            Utils.delete(new File(node.dataDir));
        }
        Utils.delete(dir.toFile());
    }

    /** Writes a file that only its owner can read, as the server demands for keys and passwords. */
    static void writeSecret(Path file, String text) throws IOException {
        Files.writeString(file, text);
        Files.setPosixFilePermissions(file, PosixFilePermissions.fromString("rw-------"));
    }
}
