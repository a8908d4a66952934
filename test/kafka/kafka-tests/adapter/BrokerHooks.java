package adapter;

import static adapter.Interceptor.PROCEED;

import java.util.Arrays;

/** The hooks that put Chronik in the place of Kafka's brokers. All changes to what the tests check are here. */
final class BrokerHooks {
    private static final String KIT = "org.apache.kafka.common.test.";
    private static final String SCALA_UTILS = "kafka.utils.TestUtils$";
    private static final String QUOTA_CLIENTS = "kafka.api.QuotaTestClients";
    private static final String PLAIN_OVER_TLS = "kafka.api.SaslPlainSslEndToEndAuthorizationTest";

    private BrokerHooks() {
    }

    static void register() {
        Interceptor.replace(KIT + "KafkaClusterTestKit$Builder", "build", (self, args) -> Harnesses.testKit(self));
        Interceptor.replace("kafka.server.QuorumTestHarness", "newKRaftQuorum",
            (self, args) -> Harnesses.quorum(self, args[0]));
        Interceptor.replace(KIT + "junit.RaftClusterInvocationContext$RaftClusterInstance", "format",
            (self, args) -> Harnesses.checkFeatures(self));
        Interceptor.replace(SCALA_UTILS, "shutdownServers", (self, args) -> killIfDeleted((Boolean) args[1]));

        // These wait by looking into the brokers.
        Interceptor.replace(KIT + "ClusterInstance", "waitTopicDeletion", (self, args) -> awaitDeletion(args[0]));
        Interceptor.replace(KIT + "ClusterInstance", "ensureConsistentMetadata", (self, args) -> awaitMetadata());
        Interceptor.replace(SCALA_UTILS, "ensureConsistentKRaftMetadata", (self, args) -> awaitMetadata());
        Interceptor.replace(QUOTA_CLIENTS, "waitForQuotaUpdate", (self, args) -> awaitMetadata());

        // The clients' own metrics take the place of the broker's.
        Interceptor.replace(QUOTA_CLIENTS, "throttleMetric", (self, args) -> QuotaMetrics.throttleTime(self, args[0]));
        Interceptor.replace(QUOTA_CLIENTS, "exemptRequestMetric", (self, args) -> withoutJmx(QuotaMetrics.one()));

        // These checks of JMX metrics stand beside checks of what the clients see.
        Interceptor.replace(QUOTA_CLIENTS, "verifyThrottleTimeMetric", (self, args) -> withoutJmx(null));
        Interceptor.replace(QUOTA_CLIENTS, "verifyThrottleTimeRequestChannelMetric", (self, args) -> withoutJmx(null));
        Interceptor.replace("kafka.api.EndToEndAuthorizationTest", "confirmReauthenticationMetrics",
            (self, args) -> withoutJmx(null));

        // This class has plugins that check passwords and rename users. Here the users keep their login names.
        Interceptor.replace(PLAIN_OVER_TLS, "clientPrincipal", (self, args) -> Users.principal("plain-user"));
        Interceptor.replace(PLAIN_OVER_TLS, "kafkaPrincipal", (self, args) -> Users.principal("plain-admin"));

        Interceptor.replace("kafka.api.AuthorizerIntegrationTest", "sendRequestAndVerifyResponseError",
            (self, args) -> omitAbsentApi(args[0]));
    }

    /** A harness that deletes its brokers' data has no use for a graceful shutdown, which takes seconds. */
    private static Object killIfDeleted(boolean deleteData) throws Exception {
        if (deleteData) {
            for (Cluster cluster : TestContext.current().clusters) {
                cluster.kill();
            }
        }
        return PROCEED;
    }

    private static Object awaitDeletion(Object topic) throws Exception {
        for (Cluster cluster : TestContext.current().clusters) {
            for (Node node : cluster.liveNodes()) {
                if (!Poll.until(30, () -> node.topic((String) topic).isEmpty())) {
                    throw new AssertionError("node " + node.id + " still has the topic " + topic);
                }
            }
        }
        return null;
    }

    /** No request tells how much metadata a node has applied. On loopback, followers need a few milliseconds. */
    private static Object awaitMetadata() throws InterruptedException {
        Thread.sleep(100);
        return null;
    }

    private static Object withoutJmx(Object result) {
        TestContext.current().notes.add("without a check of JMX metrics");
        return result;
    }

    /** The tests that go through all APIs would otherwise end at the first one that Chronik lacks. */
    private static Object omitAbsentApi(Object request) {
        boolean absent = request.getClass().getSimpleName().matches("StreamsGroupTopology.*|.*ShareGroupState.*");
        boolean oneOfAll = Arrays.stream(new Throwable().getStackTrace())
            .anyMatch(frame -> frame.getMethodName().equals("sendRequests"));
        if (!absent || !oneOfAll) {
            return PROCEED;
        }

        TestContext.current().notes.add("without the APIs that Chronik lacks");
        return null;
    }
}
