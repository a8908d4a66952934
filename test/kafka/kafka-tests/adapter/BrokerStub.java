package adapter;

import static adapter.Stubs.UNKNOWN;

import java.util.Map;
import java.util.Optional;
import java.util.Properties;
import kafka.network.SocketServer;
import kafka.server.BrokerServer;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.network.ListenerName;
import org.apache.kafka.coordinator.group.GroupConfig;
import org.apache.kafka.metadata.BrokerState;
import org.mockito.invocation.InvocationOnMock;

/** The stub of a broker, through which a test starts, stops and inspects a node. */
record BrokerStub(Cluster cluster, Node node) {
    BrokerServer create() {
        return Stubs.of(cluster.context, BrokerServer.class, this::broker);
    }

    SocketServer socketServer() {
        return Stubs.of(cluster.context, SocketServer.class,
            (method, call) -> method.equals("boundPort") ? boundPort(call.getArgument(0)) : UNKNOWN);
    }

    private Object broker(String method, InvocationOnMock call) throws Exception {
        return switch (method) {
            case "startup" -> {
                node.start();
                yield null;
            }
            case "shutdown" -> {
                node.shutDown();
                yield null;
            }
            case "awaitShutdown" -> null;
            case "config" -> node.config;
            case "isShutdown" -> !node.isAlive();
            case "brokerState" -> node.isAlive() ? BrokerState.RUNNING : BrokerState.SHUTTING_DOWN;
            case "boundPort" -> boundPort(call.getArgument(0));
            case "socketServer" -> socketServer();
            case "clusterId" -> node.metadata().clusterId();
            case "metadataCache" -> new MetadataCacheStub(cluster, node).create();
            case "authorizerPlugin" -> new AuthorizerStub(cluster).create();
            case "replicaManager", "logManager" -> new ReplicaManagerStub(cluster, node).resultOf(call);
            case "dataPlaneRequestProcessor" -> Stubs.resultOf(cluster.context, call, this::requestProcessor);
            case "groupCoordinator" -> Stubs.resultOf(cluster.context, call, this::groupCoordinator);
            default -> UNKNOWN;
        };
    }

    private Object requestProcessor(String method, InvocationOnMock call) throws Exception {
        return switch (method) {
            case "brokerId" -> node.id;
            case "isConsumerGroupProtocolEnabled" -> true;
            case "metadataCache", "authorizerPlugin" -> broker(method, call);
            default -> UNKNOWN;
        };
    }

    private Object groupCoordinator(String method, InvocationOnMock call) throws Exception {
        return switch (method) {
            case "groupMetadataTopicConfigs" -> Map.of("cleanup.policy", "compact");
            case "partitionFor" -> offsetsPartition(call.getArgument(0));
            case "groupConfig" -> groupConfig(call.getArgument(0));
            default -> UNKNOWN;
        };
    }

    private Integer boundPort(ListenerName listener) {
        Integer port = node.ports.get(listener.value());
        if (port == null) {
            throw cluster.context.skip("a controller listener");
        }
        return port;
    }

    private int offsetsPartition(String group) throws Exception {
        int partitions = node.topic("__consumer_offsets").orElseThrow().partitions().size();
        return (group.hashCode() & Integer.MAX_VALUE) % partitions;
    }

    private Optional<GroupConfig> groupConfig(String group) throws Exception {
        Properties configs = cluster.configs(ConfigResource.Type.GROUP, group, false);
        return configs.isEmpty() ? Optional.empty() : Optional.of(new GroupConfig(configs));
    }
}
