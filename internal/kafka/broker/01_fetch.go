package broker

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/kafka/request"
	"github.com/chronik-go/chronik/internal/kafka/wire"
)

// Fetch (key 1), 4–18.
//
// v5   log start offset
// v7   sessions (KIP-227)
// v9   current leader epoch (KIP-320)
// v11  rack (KIP-392)
// v12  flexible, last fetched epoch (KIP-595)
// v13  topic ids (KIP-516)
// v15  replica state; v16 new leaders in errors (KIP-951); v17, v18 fields for followers
//
// A fetch needs no Raft round trip: a replica answers with records that it knows to be committed. A follower also
// serves a fetch in three cases: the client has not had time to learn of a leader change, the client is in the
// follower's rack, or the client is in proxy mode and the follower has the offset. In proxy mode this node forwards any
// other fetch to the leader.
//
// Package fetch does the work, and explains when a fetch is answered at once and when it waits.

func init() {
	serve(api{
		key: 1, min: 4, max: 18, handle: handleFetch,
		access: []need{{auth.Read, auth.Topic}},
		request: wire.Parse("0-14 4 4 4 4 1 7+ 4 7+ 4 [ 0-12 s 13+ u [ 4 9+ 4 8 12+ 4 5+ 8 4 #0{ u } #1{ 8 } ] ] " +
			"7+ [ 0-12 s 13+ u ( 4 ) ] 11+ s #0{ s } #1{ 4 8 ~ }"),
		answer: wire.Parse("1+ 4 7+ 2 7+ 4 [ 0-12 s 13+ u [ 4 2 8 4+ 8 5+ 8 4+ [ 8 8 ] 11+ 4 B #0{ 4 8 ~ } #1{ 4 4 ~ } #2{ 8 4 ~ } ] ] #0{ [ 4 s 4 s ] }"),
	})
}

func handleFetch(b *Broker, ctx context.Context, rc *request.Context, r kmsg.Request) (kmsg.Response, error) {
	return b.fetches.Fetch(ctx, rc, r.(*kmsg.FetchRequest)), nil
}
