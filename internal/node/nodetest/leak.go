package nodetest

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
)

// ExhaustConnections connects clients to addr until the node turns one away, and then closes them all.
func ExhaustConnections(t testing.TB, addr string, opts ...kgo.Opt) {
	t.Helper()
	const most = 100

	for range most {
		client, err := kgo.NewClient(append([]kgo.Opt{kgo.SeedBrokers(addr)}, opts...)...)
		if err != nil {
			t.Fatal(err)
		}
		defer client.Close()

		if client.Ping(t.Context()) != nil {
			return
		}
	}
	t.Fatalf("the node has accepted %d connections", most)
}
