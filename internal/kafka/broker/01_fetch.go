package broker

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/auth/audit"
	"github.com/chronik-go/chronik/internal/kafka/request"
)

// Fetch (key 1), 4–18.
//
// v5   log start offset
// v7   sessions (KIP-227)
// v9   current leader epoch (KIP-320)
// v11  rack (KIP-392)
// v12  flexible, last fetched epoch (KIP-595)
// v13  topic ids (KIP-516)
// v15  replica state
// v16  new leaders in errors (KIP-951)
// v17  fields for followers, with more in v18
//
// A fetch needs no Raft round trip: a replica answers with records that it knows to be committed. A follower also
// serves a fetch in three cases:
//   - The client has not had time to learn of a leader change.
//   - The client is in the follower's rack.
//   - The client is in proxy mode, and the follower has the offset.
//
// In proxy mode this node forwards any other fetch to the leader.
//
// Package fetch does the work, and explains when a fetch is answered at once and when it waits.

func init() {
	serve(api{
		key: 1, min: 4, max: 18, handle: handleFetch,
		access:    []need{{auth.Read, auth.Topic}},
		audit:     audit.ReadOnly,
		forwarded: true,
	})
}

func handleFetch(b *Broker, ctx context.Context, rc *request.Context, r kmsg.Request) (kmsg.Response, error) {
	return b.fetches.Fetch(ctx, rc, r.(*kmsg.FetchRequest)), nil
}
