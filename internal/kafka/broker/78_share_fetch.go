package broker

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/auth/audit"
	"github.com/chronik-go/chronik/internal/kafka/request"
)

// ShareFetch (key 78), 1–2. KIP-932.
//
// v2  a strict limit of records (KIP-1206), and renewal of locks (KIP-1222)
//
// A member of a share group acknowledges records, and acquires more. The session and the acks take
// effect in the first stage, which also ends the session's long poll. A request with acks does not wait
// for records, because the client's callbacks wait for its answer. BatchSize only divides the ranges of acquired
// records.
func init() {
	serve(api{
		key: 78, min: 1, max: 2, start: startShareFetch, handle: handleShareFetch,
		access:    []need{{auth.Read, auth.Group}, {auth.Read, auth.Topic}},
		audit:     audit.Consuming,
		forwarded: true,
	})
}

func startShareFetch(c *conn, _ context.Context, rc *request.Context, r kmsg.Request) (func(context.Context) (kmsg.Response, error), error) {
	return c.broker.shares.StartFetch(rc, r.(*kmsg.ShareFetchRequest)), nil
}

// handleShareFetch runs both stages for another node.
func handleShareFetch(b *Broker, ctx context.Context, rc *request.Context, r kmsg.Request) (kmsg.Response, error) {
	return b.shares.StartFetch(rc, r.(*kmsg.ShareFetchRequest))(ctx)
}
