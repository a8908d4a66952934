package adapter;

import static adapter.Stubs.UNKNOWN;

import java.io.IOException;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.stream.Collectors;
import kafka.server.ControllerServer;
import kafka.server.KafkaConfig;
import org.apache.kafka.controller.ResultOrError;
import org.mockito.invocation.InvocationOnMock;

/**
 * The stub of one of Kafka's controllers, for which any node answers.
 *
 * @param config is null if the harness does not tell the controller's configs.
 */
record ControllerStub(Cluster cluster, KafkaConfig config) {
    ControllerServer create() {
        return Stubs.of(cluster.context, ControllerServer.class, this::server);
    }

    private Object server(String method, InvocationOnMock call) throws IOException {
        return switch (method) {
            case "config" -> config == null ? UNKNOWN : config;
            case "clusterId" -> cluster.anyNode().metadata().clusterId();
            case "authorizerPlugin" -> new AuthorizerStub(cluster).create();
            case "socketServer" -> new BrokerStub(cluster, cluster.anyNode()).socketServer();
            case "controller" -> Stubs.resultOf(cluster.context, call, this::controller);
            default -> UNKNOWN;
        };
    }

    private Object controller(String method, InvocationOnMock call) throws IOException {
        return switch (method) {
            case "isActive" -> true;
            case "findAllTopicIds" -> CompletableFuture.completedFuture(cluster.anyNode().topicIds());
            case "findTopicIds" -> CompletableFuture.completedFuture(topicIdsAsResults());
            default -> UNKNOWN;
        };
    }

    private Map<String, ?> topicIdsAsResults() throws IOException {
        return cluster.anyNode().topicIds().entrySet().stream()
            .collect(Collectors.toMap(Map.Entry::getKey, topic -> ResultOrError.of(topic.getValue())));
    }
}
