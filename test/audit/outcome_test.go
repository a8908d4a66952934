package audit

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth/audit"
)

// Without a quorum the request times out, but its change may be in the leader's log, and be committed later.
func TestARequestThatTimesOutIsLogged(t *testing.T) {
	c := start(t, 2)
	m, topic := c.nodes[0], c.newTopic()
	conn := m.client.SeedBrokers()[0]
	_, err := conn.Request(t.Context(), &kmsg.DeleteTopicsRequest{}) // This authenticates the connection.
	check(t, err)
	check(t, c.nodes[1].Kill())

	c.expect("DeleteTopics", audit.Uncertain, "topics="+topic+" error=REQUEST_TIMED_OUT", func() error {
		_, err := conn.Request(t.Context(), &kmsg.DeleteTopicsRequest{TimeoutMillis: 100, Topics: []kmsg.DeleteTopicsRequestTopic{{Topic: &topic}}})
		return err
	})
}
