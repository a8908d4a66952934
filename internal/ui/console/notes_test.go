package console

import (
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/node/nodetest"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

func TestOverviewShowsTheNotesOfNodes(t *testing.T) {
	s := serve(t, func(c *config.Node) { c.Limits.MaxConnectionsPerAddr = 12 })
	nodetest.ExhaustConnections(t, s.node.KafkaAddr(), kgo.ClientID("<leaky>"))

	poll.Until(t, bound, "the note names the client", func() bool { return strings.Contains(s.page("/"), "&lt;leaky&gt;") })
}
