package controller

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"

	"github.com/chronik-go/chronik/internal/raft/rpc"
	"github.com/chronik-go/chronik/internal/testutil/long"
)

// lateCaller loses requests and answers, and delivers some requests again after others that were
// sent later.
type lateCaller struct {
	rpc.Caller
	mu   sync.Mutex
	rnd  *rand.Rand
	late []func()
}

// Call implements Caller.
func (l *lateCaller) Call(ctx context.Context, node int32, method uint16, body []byte) ([]byte, error) {
	l.mu.Lock()
	what := l.rnd.IntN(8)
	var again func()
	if n := len(l.late); n > 0 && l.rnd.IntN(3) == 0 {
		i := l.rnd.IntN(n)
		again, l.late[i] = l.late[i], l.late[n-1]
		l.late = l.late[:n-1]
	}
	if what < 2 {
		l.late = append(l.late, func() { _, _ = l.Caller.Call(context.WithoutCancel(ctx), node, method, body) })
	}
	l.mu.Unlock()
	if again != nil {
		again()
	}
	if what == 0 {
		return nil, errors.New("the request is on its way")
	}
	reply, err := l.Caller.Call(ctx, node, method, body)
	if what == 2 {
		return nil, errors.New("the answer is lost")
	}
	return reply, err
}

// Clients create and delete topics, each its own, in requests that are decided in parts. Requests
// and answers are lost, come late and come twice, proposals fail, and the leader changes. Each
// request is carried out exactly once, and in the client's order.
func TestLateAndRepeatedRequestsChangeNothing(t *testing.T) {
	const clients, rounds = 6, 10
	for seed := range long.Or[uint64](1, 20) {
		fc := newFakeCluster(t, testImage(3), 3, func(c *Config) {
			c.Limits.CommandBytes = 1 // each topic is a part
			c.Caller = &lateCaller{Caller: c.Caller, rnd: rand.New(rand.NewPCG(seed, uint64(c.NodeID)))}
		})
		rnd := rand.New(rand.NewPCG(seed, 0)) // used by the leader only
		fc.mu.Lock()
		for range 20 * clients * rounds {
			fc.fates = append(fc.fates, []fate{commit, commit, commit, commit, commit, commit, drop, dropUnknown, commitUnknown}[rnd.IntN(9)])
		}
		entries := 0
		fc.mu.Unlock()
		fc.after = func() {
			if entries++; entries%7 == 0 {
				fc.setLeader(int32(1 + entries%3))
			}
		}
		var wg sync.WaitGroup
		for client := range clients {
			wg.Go(func() {
				c, there := fc.ctl(int32(client%3+1)), false
				for round := range 2 * rounds {
					var names []string
					var create []NewTopic
					var remove []TopicKey
					for i := range 3 {
						name := fmt.Sprintf("t%d-%d", client, i)
						names, create, remove = append(names, name), append(create, topic(name)), append(remove, TopicKey{Name: name})
					}
					var results []TopicResult
					if there = !there; there {
						results = c.CreateTopics(testContext(t), create, false)
					} else {
						results = c.DeleteTopics(testContext(t), remove)
					}
					img, err := c.Read(testContext(t))
					if err != nil {
						t.Error(err)
						return
					}
					for i, r := range results {
						if r.Err != nil || (img.Topics.At(names[i]) != nil) != there {
							t.Errorf("seed %d, client %d, request %d, topic %d: %v; it should be there: %v", seed, client, round, i, r.Err, there)
							return
						}
					}
				}
			})
		}
		wg.Wait()
		fc.encodedAll(t)
		if t.Failed() {
			return
		}
	}
}
