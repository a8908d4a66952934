package node

import (
	"slices"
	"testing"

	"github.com/spf13/pflag"

	"github.com/chronik-go/chronik/internal/config"
)

// fromProperties configures a test node from a server.properties, with the given environment.
func fromProperties(t *testing.T, file string, environ ...string) func(*config.Node) {
	return func(c *config.Node) {
		read := func(string) ([]byte, error) { return []byte(file), nil }
		variables := append([]string{"CHRONIK_CONFIG=server.properties"}, environ...)
		if _, err := config.Load(c, pflag.NewFlagSet("", pflag.ContinueOnError), variables, read); err != nil {
			t.Fatal(err)
		}
	}
}

func TestTheStatusNotesABrokerThatMayLackItsPeers(t *testing.T) {
	t.Parallel()
	for file, want := range map[string]bool{"zookeeper.connect=localhost:2181": true, "num.partitions=2": false} {
		n := newTestNode(t, 1, fromProperties(t, file))
		n.start()
		if notes := n.core.Load().notes(); slices.Contains(notes, aloneNote) != want {
			t.Errorf("%s: %v", file, notes)
		}
	}
}

func TestAnAssignorsClassSelectsThatAssignor(t *testing.T) {
	t.Parallel()
	n := newTestNode(t, 1, fromProperties(t, "group.consumer.assignors=org.apache.kafka.coordinator.group.assignor.RangeAssignor"))
	n.start()
	if got := n.core.Load().groupSettings().ConsumerAssignors; !slices.Equal(got, []string{"range"}) {
		t.Errorf("the assignors are %q", got)
	}
}
