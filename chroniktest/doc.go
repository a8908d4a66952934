// Package chroniktest runs in-process Chronik brokers for the duration of a test. They work with
// unmodified Kafka clients.
//
//	func TestOrders(t *testing.T) {
//		srv := chroniktest.Start(t, chroniktest.Topic("orders", 6))
//		client, err := kgo.NewClient(kgo.SeedBrokers(srv.Addrs()...))
//		…
//	}
//
// A broker runs in the test's process, on ports of 127.0.0.1 that no other program uses. It starts
// in a few hundredths of a second, and ends with the test. Tests may run in parallel, each with its
// own. The broker's log appears in the test's log if the test fails.
//
// It behaves like chronik-server, with these differences:
//
//   - Consumer groups skip the three-second initial rebalance delay
//     (group.initial.rebalance.delay.ms is 0).
//   - __consumer_offsets and __transaction_state have one partition each instead of 50.
//   - Nothing is fsynced. The data survives Server.Kill, but not the end of the test.
//
// A cluster has new leaders as soon as Server.Kill or Server.Stop returns, but clients must refresh
// their metadata to find them. franz-go waits up to five seconds between refreshes, unless you lower
// kgo.MetadataMinAge.
package chroniktest
