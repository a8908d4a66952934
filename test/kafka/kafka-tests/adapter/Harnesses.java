package adapter;

import static adapter.Stubs.UNKNOWN;

import java.lang.reflect.Method;
import java.util.HashMap;
import java.util.Map;
import java.util.Properties;
import java.util.TreeMap;
import kafka.integration.KafkaServerTestHarness;
import kafka.server.BrokerServer;
import kafka.server.ControllerServer;
import kafka.server.KRaftQuorumImplementation;
import kafka.server.KafkaConfig;
import kafka.server.QuorumTestHarness;
import org.apache.kafka.common.network.ListenerName;
import org.apache.kafka.common.test.KafkaClusterTestKit;
import org.apache.kafka.common.test.MockFaultHandler;
import org.apache.kafka.common.test.SslManager;
import org.apache.kafka.common.test.TestKitNode;
import org.apache.kafka.common.test.TestKitNodes;
import org.apache.kafka.common.test.api.ClusterConfig;
import org.apache.kafka.server.common.MetadataVersion;
import org.junit.jupiter.api.TestInfo;
import scala.jdk.javaapi.CollectionConverters;

/** Replaces the two harnesses with which Kafka's tests start their clusters. */
final class Harnesses {
    private Harnesses() {
    }

    /** Skips a test with a cluster annotation that asks for the behavior of an older Kafka. */
    static Object checkFeatures(Object clusterInstance) {
        ClusterConfig config = Reflection.field(clusterInstance, "clusterConfig");
        config.features().forEach((feature, level) -> {
            if (level < feature.latestProduction()) {
                throw TestContext.current().skip(feature.featureName() + "=" + level);
            }
        });
        if (config.metadataVersion().isLessThan(MetadataVersion.IBP_4_0_IV0)) {
            throw TestContext.current().skip("an old metadata.version");
        }
        return Interceptor.PROCEED;
    }

    /** Returns the harness for tests with a cluster annotation, and for those of Kafka Streams and Connect. */
    static Object testKit(Object builder) throws Exception {
        Cluster cluster = new Cluster();
        TestKitNodes nodes = Reflection.field(builder, "nodes");

        String protocol = Reflection.field(builder, "brokerSecurityProtocol");
        if (protocol.startsWith("SASL")) {
            cluster.users.putAll(Users.ofTestKit());
        }
        SslManager ssl = protocol.endsWith("SSL") ? new SslManager() : null;
        Map<String, Object> sslConfigs = ssl == null ? Map.of() : ssl.createSslConfig();

        // Otherwise the tests would use versions of requests that Kafka has not released.
        Map<String, Object> configs = Reflection.field(builder, "configProps");
        configs.putIfAbsent("unstable.api.versions.enable", "false");

        Map<Integer, BrokerServer> brokers = new TreeMap<>();
        Map<Integer, ControllerServer> controllers = new TreeMap<>();

        // The builder opens sockets for the controllers while it makes the configs.
        try (AutoCloseable sockets = Reflection.field(builder, "socketFactoryManager")) {
            for (TestKitNode node : nodes.brokerNodes().values()) {
                brokers.put(node.id(), cluster.add(configOf(builder, node, sslConfigs)).broker);
            }
            for (TestKitNode node : nodes.controllerNodes().values()) {
                controllers.put(node.id(), new ControllerStub(cluster, configOf(builder, node, sslConfigs)).create());
                if (!nodes.isCombined(node.id())) {
                    cluster.controllerConfigs.putAll(node.propertyOverrides());
                }
            }
        }

        String listener = ListenerName.normalised(nodes.brokerListenerName().value()).value();
        MockFaultHandler faults = new MockFaultHandler("unused");
        return Stubs.of(cluster.context, KafkaClusterTestKit.class, (method, call) -> switch (method) {
            case "format", "waitForReadyBrokers" -> null;
            case "sslManager" -> ssl;
            case "startup" -> start(cluster);
            case "close" -> kill(cluster);
            case "restartBroker" -> restart(cluster.nodes.get(call.<Integer>getArgument(0)), call.getArgument(1));
            case "brokers" -> brokers;
            case "controllers" -> controllers;
            case "nodes" -> nodes;
            case "fatalFaultHandler", "nonFatalFaultHandler" -> faults;
            case "bootstrapServers" -> cluster.join(node -> "localhost:" + node.ports.get(listener));
            default -> UNKNOWN;
        });
    }

    /** Returns the harness for the tests that are written in Scala. */
    static Object quorum(Object testInstance, Object testInfo) throws Exception {
        QuorumTestHarness test = (QuorumTestHarness) testInstance;
        Cluster cluster = new Cluster();
        cluster.users.putAll(Users.ofHarness(test));

        Properties configs = test.kraftControllerConfigs((TestInfo) testInfo).head();
        configs.forEach((key, value) -> cluster.controllerConfigs.put((String) key, value));

        ControllerServer controller = new ControllerStub(cluster, null).create();
        return Stubs.of(cluster.context, KRaftQuorumImplementation.class, (method, call) -> switch (method) {
            case "controllerServer" -> controller;
            case "createBroker" -> createBroker(cluster, test, call.getArgument(0), call.<Boolean>getArgument(2));
            case "shutdown" -> kill(cluster);
            default -> UNKNOWN;
        });
    }

    private static KafkaConfig configOf(Object builder, TestKitNode node, Map<String, Object> sslConfigs)
            throws ReflectiveOperationException {
        Method method = builder.getClass().getDeclaredMethod("createNodeConfig", TestKitNode.class, Map.class);
        method.setAccessible(true);
        return (KafkaConfig) method.invoke(builder, node, sslConfigs);
    }

    private static BrokerServer createBroker(Cluster cluster, QuorumTestHarness test, KafkaConfig config, boolean start)
            throws Exception {
        // The harness starts its brokers one by one, but the first node already has to know its peers.
        if (cluster.nodes.isEmpty() && test instanceof KafkaServerTestHarness harness) {
            CollectionConverters.asJava(harness.configs()).forEach(cluster::add);
        }

        Node node = cluster.add(config);
        if (start) {
            node.start();
        }
        return node.broker;
    }

    private static Object start(Cluster cluster) throws Exception {
        cluster.start();
        return null;
    }

    private static Object kill(Cluster cluster) throws Exception {
        cluster.kill();
        return null;
    }

    private static Object restart(Node node, Map<String, Object> changes) throws Exception {
        node.shutDown();

        Map<String, Object> configs = new HashMap<>(node.config.originals());
        configs.putAll(changes);
        node.config = new KafkaConfig(configs, false);

        node.start();
        return null;
    }
}
