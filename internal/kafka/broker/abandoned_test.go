//go:build linux || darwin

package broker

import (
	"context"
	"log/slog"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/coord/group"
	"github.com/chronik-go/chronik/internal/kafka/payload"
	"github.com/chronik-go/chronik/internal/kafka/server"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

// frozen is a node that stands still with the requests of one connection in its socket. After
// resume it finishes the first request before it reads the second one.
type frozen struct {
	*Broker
	connected        chan auth.Connection
	resume, finished chan struct{}
}

func (h frozen) Connect(client auth.Connection) (server.Login, server.Begin, func(context.Context), func()) {
	h.connected <- client
	<-h.resume
	login, begin, hold, closed := h.Broker.Connect(client)
	begun := false
	return login, func(ctx context.Context, key, version int16, rest []byte) (server.Finish, bool, error) {
		finish, quick, err := begin(ctx, key, version, rest)
		if begun {
			<-h.finished
			return finish, quick, err
		}
		begun = true
		return func(ctx context.Context) ([]payload.Part, func(), error) {
			defer close(h.finished)
			return finish(ctx)
		}, quick, err
	}, hold, closed
}

// freeze serves a broker as a node that stands still.
func freeze(t *testing.T, b *Broker) (frozen, *server.Server) {
	h := frozen{b, make(chan auth.Connection, 1), make(chan struct{}), make(chan struct{})}
	srv, err := server.New(server.Config{
		Listeners: []server.ListenerConfig{{Name: "one", Addr: "127.0.0.1:0"}},
		Handler:   h, Logger: slog.New(slog.DiscardHandler),
	})
	if err == nil {
		err = srv.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	return h, srv
}

// abandon sends req to a node that stands still, and closes the connection. resume lets the node
// run until it is done with the connection.
func abandon(t *testing.T, b *Broker, version int16, req kmsg.Request) (resume func()) {
	h, srv := freeze(t, b)
	c := dialAddr(t, srv.Addr("one"))
	c.send(version, req)
	c.send(0, kmsg.NewPtrApiVersionsRequest())
	c.nc.Close()
	poll.Until(t, time.Minute, "the end has arrived", (<-h.connected).Socket.ClosedByClient)
	return func() {
		close(h.resume)
		<-h.finished
		if err := srv.Shutdown(t.Context()); err != nil {
			t.Error(err)
		}
	}
}

// A client gives up on a node that stands still, and commits a later offset through another node.
// The first node must not forward the earlier commit when it runs again.
func TestACommitOfAClosedConnectionIsNotForwarded(t *testing.T) {
	t.Parallel()
	f := newGroupFleet(t, 2)
	f.topic(group.Topic, 1, 2)
	f.topic("t", 1)
	commit := func(offset int64) kmsg.Request {
		req := kmsg.NewPtrOffsetCommitRequest()
		req.Group, req.Generation = "g", -1
		req.Topics = []kmsg.OffsetCommitRequestTopic{{
			Topic: "t", Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: offset}},
		}}
		return req
	}
	resume := abandon(t, f.nodes[1].b, 8, commit(5))
	second := f.nodes[2].dial(t, "one")
	poll.Until(t, time.Minute, "committed", func() bool {
		r := ask[*kmsg.OffsetCommitResponse](second, 8, commit(9))
		return r.Topics[0].Partitions[0].ErrorCode == 0
	})
	resume()

	fetch := kmsg.NewPtrOffsetFetchRequest()
	fetch.Group = "g"
	fetch.Topics = []kmsg.OffsetFetchRequestTopic{{Topic: "t", Partitions: []int32{0}}}
	if at := ask[*kmsg.OffsetFetchResponse](second, 7, fetch).Topics[0].Partitions[0].Offset; at != 9 {
		t.Errorf("the committed offset is %d, want 9", at)
	}
}

// An administrator gives up on a node that stands still, and empties a partition through another
// node. The first node must not empty it again after producers have gone on.
func TestADeletionOfAClosedConnectionIsNotCarriedOut(t *testing.T) {
	t.Parallel()
	f := newFleet(t, 2)
	topic := f.topic("t", 1, 2)
	upTo := func(offset int64) kmsg.Request {
		req := kmsg.NewPtrDeleteRecordsRequest()
		req.Topics = append(req.Topics, deleteRecords("t", [2]int64{0, offset}))
		return req
	}
	resume := abandon(t, f.nodes[1].b, 2, upTo(-1))
	second := f.nodes[2].dial(t)
	ask[*kmsg.DeleteRecordsResponse](second, 2, upTo(-1))
	write := produceReq(topic, 0, batch(t, "a", 1), -1)
	if p := firstProduced(ask[*kmsg.ProduceResponse](second, 9, write)); p.ErrorCode != 0 {
		t.Fatalf("%+v", p)
	}
	resume()
	got := ask[*kmsg.DeleteRecordsResponse](second, 2, upTo(0)).Topics[0].Partitions[0]
	if got.ErrorCode != 0 || got.LowWatermark != 0 {
		t.Errorf("the log starts at %d (error %d), want 0", got.LowWatermark, got.ErrorCode)
	}
}

// A client sends an admin request and records with acks=0, and closes the connection. The node
// drops the admin request and still writes the records.
func TestRecordsBehindADroppedAdminRequestAreWritten(t *testing.T) {
	t.Parallel()
	f := newFleet(t, 2)
	topic := f.topic("t", 1, 2)
	h, srv := freeze(t, f.nodes[1].b)
	c := dialAddr(t, srv.Addr("one"))
	req := kmsg.NewPtrDeleteRecordsRequest()
	req.Topics = append(req.Topics, deleteRecords("t", [2]int64{0, -1}))
	c.send(2, req)
	for range 200 {
		c.send(9, produceReq(topic, 0, batch(t, "a", 1), 0))
	}
	c.nc.Close()
	poll.Until(t, time.Minute, "the end has arrived", (<-h.connected).Socket.ClosedByClient)
	close(h.resume)
	poll.Until(t, time.Minute, "written", func() bool { return f.part("t", 0).written() == 200 })
	if err := srv.Shutdown(t.Context()); err != nil {
		t.Error(err)
	}
}
