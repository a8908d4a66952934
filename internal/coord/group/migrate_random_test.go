package group

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/coord/group/consumer"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
	"github.com/chronik-go/chronik/internal/testutil/long"
	"github.com/chronik-go/chronik/internal/testutil/testenv"
)

const mixedPartitions = 6

// mixedClient is one run of a consumer of either protocol.
type mixedClient struct {
	name                 string
	instance             *string
	classic, cooperative bool
	id                   string
	epoch                int32 // or generation
	uses                 []int32
	joins, syncs         bool         // the next request of a classic client
	assignments          []Assignment // for its sync, if it leads
	waits, closed        bool
}

// mixedGroup is a group whose clients change their protocol whenever they are restarted.
type mixedGroup struct {
	*lives
	clients    []*mixedClient
	padding    string // of names, so that changes need several batches
	unanswered int
	answers    []func()
	offset     int64
	committed  [mixedPartitions]int64
}

// later returns a callback whose answer the client handles in its next step.
func later[T any](g *mixedGroup, c *mixedClient, what string, f func(T, error)) func(T, error) {
	g.unanswered++
	answered := false
	return func(v T, err error) {
		if answered {
			g.fail("%s: %s is answered twice", c.name, what)
		}
		answered = true
		g.unanswered--
		g.log("%s: %s is answered: %.100v", c.name, what, err)
		g.answers = append(g.answers, func() {
			if !c.closed {
				f(v, err)
			}
		})
	}
}

func (g *mixedGroup) start(instance *string) *mixedClient {
	g.next++
	c := &mixedClient{name: fmt.Sprint("m", g.next), instance: instance, classic: g.rnd.IntN(3) > 0, cooperative: g.rnd.IntN(2) == 0, joins: true}
	if !c.classic {
		c.id = c.name + g.padding
	}
	g.log("%s starts: classic %t, cooperative %t, static %t", c.name, c.classic, c.cooperative, instance != nil)
	return c
}

func (g *mixedGroup) use(c *mixedClient, partitions []int32) {
	g.log("%s has %v in %d", c.name, partitions, c.epoch)
	c.uses = partitions
	for _, o := range g.clients {
		if o != c && slices.ContainsFunc(o.uses, func(p int32) bool { return slices.Contains(partitions, p) }) {
			g.fail("%s has %v, and %s has %v", c.name, partitions, o.name, o.uses)
		}
	}
}

// refused handles the error of a classic client's request.
func (g *mixedGroup) refused(c *mixedClient, err error) {
	switch {
	case errors.Is(err, ErrUnknownMember):
		c.id, c.uses, c.joins = "", nil, true
	case errors.Is(err, ErrIllegalGeneration):
		c.uses, c.joins = nil, true
	case errors.Is(err, ErrRebalanceInProgress):
		c.joins = true
	case !errors.Is(err, ErrNotAvailable) && !errors.Is(err, ErrNotCoordinator) && !errors.Is(err, ErrLoading):
		g.fail("%s: %.100v", c.name, err)
	}
}

// distribute is a classic leader's assignor. It withholds partitions that another member owns.
func (g *mixedGroup) distribute(members []JoinedMember) (out []Assignment) {
	owner, shares := map[int32]int{}, make([][]int32, len(members))
	for i, m := range members {
		if _, err := consumer.ReadSubscription(m.Metadata, nil, func(_ string, p int32) { owner[p] = i }); err != nil {
			g.fail("%v", err)
		}
	}
	for p := range int32(mixedPartitions) {
		to := int(p) % len(members)
		if i, owned := owner[p]; !owned || i == to {
			shares[to] = append(shares[to], p)
		}
	}
	for i, m := range members {
		out = append(out, Assignment{m.ID, assignment(shares[i]...)})
	}
	return out
}

func (g *mixedGroup) stepClassic(c *mixedClient) {
	switch {
	case c.joins:
		if !c.cooperative {
			c.uses = nil
		}
		req := subscribes(c.id, c.uses, "t")
		req.Instance, req.ClientID, req.SessionTimeout = c.instance, c.name+g.padding, 45_000
		req.RequireMemberID, req.CanSkipAssignment = true, true
		c.waits = true
		g.lead().Join(req, later(g, c, fmt.Sprint("join with ", c.uses), func(r JoinResult, err error) {
			switch c.waits = false; {
			case errors.Is(err, ErrMemberIDRequired):
				c.id = r.Member
			case err != nil:
				g.refused(c, err)
			default:
				c.id, c.epoch, c.joins, c.syncs, c.assignments = r.Member, r.Generation, false, true, nil
				if r.Leader == c.id && !r.SkipAssignment {
					c.assignments = g.distribute(r.Members)
				}
			}
		}))
	case c.syncs:
		c.waits, c.syncs = true, false
		req := SyncRequest{Group: "g", Generation: c.epoch, Member: c.id, Instance: c.instance, Assignments: c.assignments}
		g.lead().Sync(req, later(g, c, fmt.Sprint("sync of ", c.epoch), func(r SyncResult, err error) {
			if c.waits, c.joins = false, true; err != nil {
				g.refused(c, err)
				return
			}
			var got []int32
			if len(r.Assignment) > 0 {
				got = assigned(g.t, r.Assignment)
			}
			c.joins = slices.ContainsFunc(c.uses, func(p int32) bool { return !slices.Contains(got, p) })
			g.use(c, got)
		}))
	default:
		c.waits = true
		done := later(g, c, fmt.Sprint("heartbeat in ", c.epoch), func(_ struct{}, err error) {
			if c.waits = false; err != nil {
				g.refused(c, err)
			}
		})
		g.lead().Heartbeat(HeartbeatRequest{Group: "g", Generation: c.epoch, Member: c.id, Instance: c.instance}, func(err error) { done(struct{}{}, err) })
	}
}

func (g *mixedGroup) stepConsumer(c *mixedClient) {
	hb := joining(c.id, "t")
	hb.Epoch, hb.Instance, hb.RebalanceTimeout = c.epoch, c.instance, 60_000
	for _, p := range c.uses {
		hb.Owned = append(hb.Owned, consumer.Partition{Topic: g.topics.img.Topics.At("t").ID, Index: p})
	}
	c.waits = true
	g.lead().ConsumerHeartbeat(hb, later(g, c, fmt.Sprint("heartbeat in ", c.epoch), func(a ConsumerAnswer, err error) {
		switch c.waits = false; {
		case err == nil:
			var got []int32
			for _, p := range a.Assignment {
				got = append(got, p.Index)
			}
			c.epoch = a.Epoch
			g.use(c, got)
		case errors.Is(err, consumer.ErrFencedMemberEpoch):
			c.epoch, c.uses = 0, nil
		case errors.Is(err, consumer.ErrUnreleasedInstance): // It is started again until the session ends.
		case !errors.Is(err, ErrNotAvailable) && !errors.Is(err, ErrNotCoordinator) && !errors.Is(err, ErrLoading):
			g.fail("%s: %.100v", c.name, err)
		}
	}))
}

// stop ends a client, which may say that it leaves.
func (g *mixedGroup) stop(c *mixedClient) {
	c.closed, c.uses = true, nil
	g.log("%s stops", c.name)
	switch {
	case g.rnd.IntN(5) == 0 || c.id == "":
	case !c.classic:
		hb := leaving(c.id)
		if c.instance != nil {
			hb.Epoch, hb.Instance = -2, c.instance
		}
		g.lead().ConsumerHeartbeat(hb, later(g, c, "leave", func(ConsumerAnswer, error) {}))
	case c.instance == nil:
		g.lead().Leave("g", []LeaveMember{{Member: c.id}}, later(g, c, "leave", func([]error, error) {}))
	}
}

func (g *mixedGroup) commitOne(c *mixedClient) {
	g.offset++
	p, offset := c.uses[g.rnd.IntN(len(c.uses))], g.offset
	req := CommitRequest{Group: "g", Generation: c.epoch, Member: c.id, Instance: c.instance, RetentionMs: -1, Version: 9, Partitions: at("t", p, offset)}
	g.lead().Commit(req, later(g, c, "commit", func(each []error, err error) {
		if err == nil && each[0] == nil {
			g.committed[p] = max(g.committed[p], offset)
		}
	}))
}

// receive lets the clients handle their answers.
func (g *mixedGroup) receive() {
	for len(g.answers) > 0 {
		f := g.answers[0]
		g.answers = g.answers[1:]
		f()
	}
}

func (g *mixedGroup) step(quiet bool) {
	for i, c := range g.clients {
		g.receive()
		switch {
		case !quiet && g.rnd.IntN(30) == 0:
			g.stop(c)
			g.clients[i] = g.start(c.instance)
		case c.waits || !quiet && g.rnd.IntN(3) == 0:
		case len(c.uses) > 0 && g.rnd.IntN(5) == 0:
			g.commitOne(c)
		case c.classic:
			g.stepClassic(c)
		default:
			g.stepConsumer(c)
		}
	}
	g.receive()
	want := g.committed
	g.lead().Fetch(FetchRequest{Group: "g", Epoch: -1, All: true}, func(all []FetchedOffset, err error) {
		var got [mixedPartitions]int64
		for _, o := range all {
			got[o.Partition] = o.Offset
		}
		for p := range got {
			if err == nil && got[p] < want[p] {
				g.fail("%v are committed, and %v are fetched", want, got)
			}
		}
	})
}

// disturb lets writes wait, completes or refuses the oldest one, or moves the coordinator.
func (g *mixedGroup) disturb() {
	l := g.world.log
	switch n := g.rnd.IntN(24); {
	case n < 6:
		l.hold = true
	case n < 12:
		l.release(nil)
	case n < 22 && len(l.held) > 0:
		f, err := l.held[0], error(nil)
		if l.held = l.held[1:]; n >= 19 {
			err = multiraft.ErrOverloaded
		}
		g.log("a write ends: %v", err)
		f(err)
	case n == 22:
		g.log("move")
		g.move(1 - l.leader)
	}
	g.settle()
}

// Clients are restarted with either protocol, while writes wait or are refused and the coordinator
// moves. No partition has two consumers, and no offset goes back. Without faults every partition
// gets a consumer. After the retention time nothing is left of the group.
func TestClientsOfBothProtocolsShareAGroup(t *testing.T) {
	long.OneThread(t)
	for seed := range testenv.Seeds(0, long.Or[uint64](15, 60)).All() {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			topics := &catalog{}
			topics.set(map[string]int{"t": mixedPartitions})
			w := newWorld(t, 2, func(c *Config) { c.Image, c.Settings.OffsetsRetention = topics.image, time.Hour })
			g := &mixedGroup{lives: &lives{world: w, rnd: rand.New(rand.NewPCG(seed, 0)), topics: topics}}
			if seed%20 == 19 {
				g.padding = strings.Repeat("x", 30_000)
			}
			for i := range 2 + int(seed%3) {
				var instance *string
				if g.rnd.IntN(3) == 0 {
					instance = ptr(fmt.Sprint("i", i))
				}
				g.clients = append(g.clients, g.start(instance))
			}
			for range 200 {
				g.step(false)
				g.disturb()
				w.clock.Advance(time.Duration(g.rnd.IntN(700)) * time.Millisecond)
			}
			w.log.release(nil)
			g.settle()
			for range 100 {
				g.step(true)
				w.clock.Advance(2 * time.Second)
			}
			used := 0
			for _, c := range g.clients {
				used += len(c.uses)
			}
			if used != mixedPartitions {
				g.fail("%d partitions are consumed", used)
			}
			w.checkMemory()
			w.clock.Advance(3 * time.Hour)
			if keys := w.liveKeys(); g.unanswered != 0 || len(keys) != 0 || w.lead().Memory() != 0 {
				g.fail("%d requests, %d bytes and the keys %.40q are left", g.unanswered, w.lead().Memory(), keys)
			}
		})
	}
}
