package transport

import (
	"errors"
	"slices"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

// sink is a stream that takes everything.
type sink struct{ grpc.ClientStream }

func (sink) SendMsg(any) error { return nil }

// A request that was not sent in time is sent again by its caller. Those behind it must not reach
// the peer before that.
func TestForwardThatIsNotSentInTimeFailsThoseBehindIt(t *testing.T) {
	c := clock.NewSim(time.UnixMilli(1_700_000_000_000))
	f := newForwardClient(&Config{Clock: c, ForwardTimeout: 10 * time.Second, ForwardBytes: 1 << 20, FrameBytes: 1 << 20}, 2)
	var o outcome
	f.push(1, nil, o.done("first"))
	c.Advance(6 * time.Second)
	f.push(1, nil, o.done("second"))
	c.Advance(6 * time.Second)
	f.expire(c.Now())
	f.attach(sink{})
	f.push(1, nil, o.done("third")) // The caller does not know yet that the others have failed.
	f.step()
	f.report()
	if !slices.Equal(o.ends, []string{"first", "second", "third"}) || len(f.written) != 0 {
		t.Fatalf("%v have failed, %d requests are sent", o.ends, len(f.written))
	}
	for i, err := range o.errs {
		if !errors.Is(err, ErrNotSent) {
			t.Errorf("%s: %v", o.ends[i], err)
		}
	}
	f.push(1, nil, o.done("first again"))
	f.step()
	if len(f.written) != 1 || len(o.ends) != 3 {
		t.Errorf("%d requests are sent, %d have failed", len(f.written), len(o.ends))
	}
}

// The handlers of a peer may be so busy that it reads nothing more. The time of a request ends
// nevertheless.
func TestForwardsTimeOutWhileThePeerTakesNothing(t *testing.T) {
	a := newNode(t, 1, func(c *Config, _ *recorder) { c.ForwardBytes = 200 << 20; c.ForwardTimeout = 200 * time.Millisecond })
	b := newNode(t, 2, func(c *Config, r *recorder) {
		c.ForwardBytes = 1 << 20
		r.onForward = func(int32, uint16, []byte, func([]byte, error)) {}
	}).started()
	a.connect(b)
	var o outcome
	const n = 60 // MiB, far more than the flow-control windows allow

	// Allocating a body for each could take longer than the timeout. The last would then find an empty queue, and be sent.
	body := make([]byte, 1<<20)
	for range n {
		a.cl.Forward(2, 1, body, o.done("x"))
	}

	if _, errs := o.wait(t, n); !errors.Is(errs[0], ErrUnknownOutcome) || !errors.Is(errs[n-1], ErrNotSent) {
		t.Errorf("the first: %v; the last: %v", errs[0], errs[n-1])
	}
}

// The peers of a node can change between a request and its retry. The order of requests to a node
// must not.
func TestForwardsStayInOrderWhenAPeerChanges(t *testing.T) {
	for _, c := range []struct {
		name  string
		known bool // The node is a peer from the beginning, and gets another address.
	}{{"new address", true}, {"new peer", false}} {
		t.Run(c.name, func(t *testing.T) {
			a, b := newNode(t, 1), newNode(t, 2).started()
			if c.known {
				if err := a.cl.AddPeer(2, absentAddr(t)); err != nil {
					t.Fatal(err)
				}
			}
			failing, release := make(chan error), make(chan struct{})
			a.cl.Forward(2, 1, nil, func(_ []byte, err error) {
				failing <- err
				<-release // The caller does not know yet that the request has failed.
			})
			if err := <-failing; !errors.Is(err, ErrNotSent) {
				t.Error(err)
			}
			if err := a.cl.AddPeer(2, b.addr()); err != nil {
				t.Fatal(err)
			}
			var o outcome
			a.cl.Forward(2, 1, nil, o.done("second"))
			close(release)
			if _, errs := o.wait(t, 1); !errors.Is(errs[0], ErrNotSent) {
				t.Errorf("the second request was not refused: %v", errs[0])
			}
			poll.Until(t, bound, "a request is answered", func() bool {
				end := make(chan error, 1)
				a.cl.Forward(2, 1, nil, func(_ []byte, err error) { end <- err })
				return <-end == nil
			})
		})
	}
}

// A partition that has lost its majority answers its batches only when it has one again. They must
// not block the stream for the batches of other partitions until then.
func TestUnansweredForwardsDoNotBlockTheStreamForEver(t *testing.T) {
	const unanswered, answered = 1, 2
	small := func(c *Config, _ *recorder) { c.ForwardBytes, c.ForwardTimeout = 1000, 100*time.Millisecond }
	held := make(chan func([]byte, error), 1)
	a := newNode(t, 1, func(c *Config, _ *recorder) { c.ForwardBytes = 1 << 20 })
	b := newNode(t, 2, small, func(_ *Config, r *recorder) {
		r.onForward = func(_ int32, method uint16, _ []byte, reply func([]byte, error)) {
			if method == unanswered {
				held <- reply
				return
			}
			reply(nil, nil)
		}
	}).started()
	a.connect(b)
	var o outcome
	a.cl.Forward(2, unanswered, make([]byte, 900), o.done("first"))
	a.cl.Forward(2, answered, make([]byte, 2000), o.done("second"))
	if ends, errs := o.wait(t, 1); errs[0] != nil {
		t.Fatalf("%v: %v", ends, errs)
	}
	(<-held)([]byte("late"), nil)
	if ends, errs := o.wait(t, 2); !slices.Equal(ends, []string{"second=", "first=late"}) {
		t.Errorf("%v: %v", ends, errs)
	}
}
