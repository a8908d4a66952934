// Package chroniktest runs Chronik brokers for the length of a test. Kafka clients use them
// unchanged.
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
//   - Consumer groups do not wait three seconds for more members before they begin
//     (group.initial.rebalance.delay.ms is 0).
//   - The topics of consumer groups and transactions have one partition each, and not 50.
//   - Nothing is fsynced. The data survives Server.Kill, and not the end of the test.
//
// A cluster has new leaders as soon as Server.Kill or Server.Stop returns, but a client must ask
// for them. franz-go waits up to five seconds before it asks again, unless the option
// kgo.MetadataMinAge shortens that.
package chroniktest
