package adapter;

import java.io.IOException;
import java.net.Socket;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.StandardOpenOption;
import java.util.ArrayList;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.TimeUnit;
import java.util.stream.Collectors;
import kafka.server.BrokerServer;
import kafka.server.KafkaConfig;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.common.message.MetadataResponseData;
import org.apache.kafka.common.message.MetadataResponseData.MetadataResponsePartition;
import org.apache.kafka.common.message.MetadataResponseData.MetadataResponseTopic;
import org.apache.kafka.common.requests.MetadataRequest;
import org.apache.kafka.common.requests.MetadataResponse;

/** A chronik-server process in the place of one broker. It keeps its ports and its data when it restarts. */
final class Node {
    private static final short METADATA_VERSION = 12;

    /** Kafka's shutdown takes at least this long, and some tests count on their clients noticing it meanwhile. */
    private static final long SHUTDOWN_MILLIS = 1500;

    final int id;
    final int raftPort = Wire.nextPort();
    final int adminPort = Wire.nextPort();
    final String dataDir;
    final Path log;

    /** The ports that clients connect to, by the name of the listener. */
    final Map<String, Integer> ports = new LinkedHashMap<>();
    final List<LoginProxy> proxies = new ArrayList<>();

    /** What the test has in the place of Kafka's broker object. */
    final BrokerServer broker;

    /** The configs for the next start. */
    volatile KafkaConfig config;

    private final Cluster cluster;
    private volatile Process process;

    Node(Cluster cluster, KafkaConfig config) {
        this.cluster = cluster;
        this.config = config;
        this.id = config.nodeId();
        this.dataDir = config.logDirs().get(0);
        this.log = cluster.dir.resolve("node-" + id + ".log");
        this.broker = new BrokerStub(cluster, this).create();
    }

    /** Returns the port of a listener, and chooses one at the first call. */
    int port(String listener) {
        return ports.computeIfAbsent(listener, name -> Wire.nextPort());
    }

    /** Returns the port for the adapter's own requests. */
    int adapterPort() {
        return ports.getOrDefault(NodeCommand.ADAPTER_LISTENER, ports.values().iterator().next());
    }

    boolean isAlive() {
        return process != null && process.isAlive();
    }

    /** Starts the node and waits for it. The first start is that of the whole cluster, because it needs a majority. */
    void start() throws Exception {
        cluster.start();
        if (!isAlive()) {
            launch();
            awaitReady();
        }
    }

    void launch() throws Exception {
        closeProxies();

        // With a session of its own, a node gets its share of the CPU however many threads the JVM has.
        List<String> command = new ArrayList<>(List.of("setsid"));
        command.addAll(NodeCommand.prepare(cluster, this));
        Files.writeString(log, String.join(" ", command) + "\n", StandardOpenOption.CREATE, StandardOpenOption.APPEND);

        process = new ProcessBuilder(command)
            .redirectErrorStream(true)
            .redirectOutput(ProcessBuilder.Redirect.appendTo(log.toFile()))
            .start();
    }

    void awaitReady() throws Exception {
        if (!Poll.until(60, this::isReady)) {
            throw new IllegalStateException("node " + id + " is not ready");
        }
    }

    private boolean isReady() throws IOException {
        if (!isAlive()) {
            throw new IllegalStateException("node " + id + " has exited: " + Files.readString(log));
        }

        try (Socket socket = Wire.connect(adminPort)) {
            socket.getOutputStream().write("GET /readyz HTTP/1.0\r\nHost: localhost\r\n\r\n".getBytes());
            String status = new String(socket.getInputStream().readNBytes("HTTP/1.0 200".length()));

            // Without a majority no node gets ready, and the test has to go on to start the next one.
            return status.endsWith("200") || !cluster.hasMajority();
        } catch (IOException notListeningYet) {
            return false;
        }
    }

    /** Stops the node gracefully. */
    void shutDown() throws Exception {
        if (isAlive()) {
            process.destroy();
            process.waitFor(40, TimeUnit.SECONDS);
            kill();
            Thread.sleep(SHUTDOWN_MILLIS);
            cluster.context.notes.add(cluster.hasMajority() ? "node stopped" : "majority stopped");
        }
    }

    /** Kills the node and waits for its end, even in a test that has been interrupted. */
    void kill() throws IOException {
        if (process != null) {
            process.destroyForcibly().onExit().orTimeout(1, TimeUnit.MINUTES).join();
        }
        closeProxies();
    }

    private void closeProxies() throws IOException {
        for (LoginProxy proxy : proxies) {
            proxy.close();
        }
        proxies.clear();
    }

    /** Returns this node's metadata, or another's if this one is down. If topics is null, it has all topics. */
    MetadataResponseData metadata(List<String> topics) throws IOException {
        Node asked = isAlive() ? this : cluster.anyNode();
        try (Socket socket = Wire.connect(asked.adapterPort())) {
            MetadataRequest request = new MetadataRequest.Builder(topics, false).build(METADATA_VERSION);
            return ((MetadataResponse) Wire.exchange(socket, request)).data();
        }
    }

    MetadataResponseData metadata() throws IOException {
        return metadata(List.of());
    }

    Map<String, Uuid> topicIds() throws IOException {
        return metadata(null).topics().stream()
            .collect(Collectors.toMap(MetadataResponseTopic::name, MetadataResponseTopic::topicId));
    }

    Optional<MetadataResponseTopic> topic(String name) throws IOException {
        return metadata(List.of(name)).topics().stream().filter(topic -> !topic.partitions().isEmpty()).findAny();
    }

    Optional<MetadataResponsePartition> partition(String topic, int index) throws IOException {
        return topic(topic).stream()
            .flatMap(found -> found.partitions().stream())
            .filter(partition -> partition.partitionIndex() == index)
            .findAny();
    }
}
