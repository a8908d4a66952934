package adapter;

import java.util.Map;
import kafka.api.QuotaTestClients;
import org.apache.kafka.common.Metric;
import org.apache.kafka.common.MetricName;
import org.apache.kafka.common.metrics.KafkaMetric;
import org.apache.kafka.common.metrics.Measurable;
import org.apache.kafka.common.metrics.MetricConfig;
import org.apache.kafka.common.utils.Time;
import org.apache.kafka.server.quota.QuotaType;

/** Replaces the broker's metrics, by which the tests of quotas find out when to stop sending. */
final class QuotaMetrics {
    private QuotaMetrics() {
    }

    /** Returns the longest throttle time that the test's producer or consumer has been told. */
    static Object throttleTime(Object testClients, Object quotaType) throws InterruptedException {
        // The tests call this in a loop that would keep a core busy.
        Thread.sleep(1);

        QuotaTestClients clients = (QuotaTestClients) testClients;
        if (quotaType == QuotaType.PRODUCE) {
            return find(clients.producer().metrics(), "produce-throttle-time-max");
        }
        return find(clients.consumer().metrics(), "fetch-throttle-time-max");
    }

    /** Returns a metric whose value is always 1. */
    static Object one() {
        MetricName name = new MetricName("one", "adapter", "", Map.of());
        Measurable value = (config, now) -> 1;
        return new KafkaMetric(new Object(), name, value, new MetricConfig(), Time.SYSTEM);
    }

    private static Metric find(Map<MetricName, ? extends Metric> metrics, String name) {
        return metrics.values().stream().filter(m -> m.metricName().name().equals(name)).findAny().orElseThrow();
    }
}
