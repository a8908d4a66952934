package broker

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/auth/audit"
	"github.com/chronik-go/chronik/internal/kafka/request"
)

// ShareAcknowledge (key 79), 1–2. KIP-932.
//
// v2  renewal of locks (KIP-1222)
//
// The request is like a ShareFetch that acquires no records and opens no session. The acknowledgements for one
// partition are applied atomically, and are answered once they are committed.
func init() {
	serve(api{
		key: 79, min: 1, max: 2, start: startShareAcknowledge, handle: handleShareAcknowledge,
		access:    []need{{auth.Read, auth.Group}, {auth.Read, auth.Topic}},
		audit:     audit.Consuming,
		forwarded: true,
	})
}

func startShareAcknowledge(c *conn, _ context.Context, rc *request.Context, r kmsg.Request) (func(context.Context) (kmsg.Response, error), error) {
	return c.broker.shares.StartAcknowledge(rc, r.(*kmsg.ShareAcknowledgeRequest)), nil
}

// handleShareAcknowledge runs both stages for another node.
func handleShareAcknowledge(b *Broker, ctx context.Context, rc *request.Context, r kmsg.Request) (kmsg.Response, error) {
	return b.shares.StartAcknowledge(rc, r.(*kmsg.ShareAcknowledgeRequest))(ctx)
}
