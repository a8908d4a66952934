package transport

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/chronik-go/chronik/internal/testutil/poll"
)

func TestCall(t *testing.T) {
	a := newNode(t, 1)
	b := newNode(t, 2, func(_ *Config, r *recorder) {
		r.onCall = func(ctx context.Context, from int32, method uint16, body []byte) ([]byte, error) {
			switch method {
			case 1:
				return fmt.Appendf(nil, "%d %s", from, body), nil
			case 2:
				return nil, fmt.Errorf("while asking: %w", &RemoteError{Code: 42, Message: "no such topic"})
			case 3:
				return nil, errors.New("plain")
			default:
				<-ctx.Done()
				return nil, ctx.Err()
			}
		}
	}).started()
	if _, err := a.cl.Call(t.Context(), 2, 1, nil); !errors.Is(err, ErrPeerUnknown) {
		t.Errorf("unknown peer: %v", err)
	}
	if err := a.cl.AddPeer(2, b.addr()); err != nil {
		t.Fatal(err)
	}
	// The call comes at once, and waits for the first attempt to connect.
	if got, err := a.cl.Call(t.Context(), 2, 1, []byte("hi")); err != nil || string(got) != "1 hi" {
		t.Errorf("%q, %v", got, err)
	}
	var re *RemoteError
	if _, err := a.cl.Call(t.Context(), 2, 2, nil); !errors.As(err, &re) || *re != (RemoteError{2, 2, 42, "no such topic"}) {
		t.Errorf("coded error: %v", err)
	}
	if _, err := a.cl.Call(t.Context(), 2, 3, nil); !errors.As(err, &re) || re.Code != 0 || re.Message != "plain" {
		t.Errorf("plain error: %v", err)
	}
	if err := begun(func() error {
		ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
		defer cancel()
		_, err := a.cl.Call(ctx, 2, 4, nil)
		return err
	}); !errors.Is(err, ErrUnknownOutcome) || !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("timeout: %v", err)
	}
	if _, err := a.cl.Call(t.Context(), 2, 1, make([]byte, MaxBodyBytes+1)); !errors.Is(err, ErrTooLarge) {
		t.Errorf("too large: %v", err)
	}
	body := make([]byte, 20<<20)
	if got, err := a.cl.Call(t.Context(), 2, 1, body); err != nil || len(got) != len(body)+2 {
		t.Errorf("20 MiB: %d bytes, %v", len(got), err)
	}
	b.srv.Close()
	poll.Until(t, bound, "down", func() bool { return !a.cl.Connected(2) })
	if _, err := a.cl.Call(t.Context(), 2, 1, nil); !errors.Is(err, ErrPeerDown) {
		t.Errorf("peer down: %v", err)
	}
}

// begun repeats a call whose deadline passed before the call was sent. Its error then says,
// correctly, that it was not handled.
func begun(call func() error) (err error) {
	for range 100 {
		if err = call(); !errors.Is(err, ErrPeerDown) || !errors.Is(err, context.DeadlineExceeded) {
			break
		}
	}
	return err
}

// The peer knows the deadline too, and its timer may be the first. Then the call ends with the
// peer's status while the context of this node has not ended yet.
func TestADeadlineThatThePeerSawFirstIsOne(t *testing.T) {
	for _, c := range []struct {
		code codes.Code
		want []error
	}{
		{codes.DeadlineExceeded, []error{ErrUnknownOutcome, context.DeadlineExceeded}},
		{codes.Unavailable, []error{ErrUnknownOutcome}},
		{codeRefused, []error{ErrPeerDown}},
	} {
		got := errors.Join(callFailed(t.Context(), status.Error(c.code, "from the peer"))...)
		for _, want := range c.want {
			if !errors.Is(got, want) {
				t.Errorf("%v: %v is not %v", c.code, got, want)
			}
		}
	}
}

func TestCallWithoutDeadlineIsBounded(t *testing.T) {
	short := func(c *Config, _ *recorder) { c.CallTimeout = 80 * time.Millisecond }
	a := newNode(t, 1, short)
	b := newNode(t, 2, short, func(_ *Config, r *recorder) {
		r.onCall = func(ctx context.Context, _ int32, _ uint16, _ []byte) ([]byte, error) {
			<-ctx.Done()
			return nil, ctx.Err()
		}
	}).started()
	a.connect(b)
	if err := begun(func() error { _, err := a.cl.Call(context.Background(), 2, 1, nil); return err }); !errors.Is(err, ErrUnknownOutcome) {
		t.Errorf("%v", err)
	}
}

func TestServerCloseWaitsForCallsInFlight(t *testing.T) {
	inside, release := make(chan struct{}), make(chan struct{})
	a := newNode(t, 1)
	b := newNode(t, 2, func(c *Config, r *recorder) {
		c.CloseTimeout = bound
		r.onCall = func(context.Context, int32, uint16, []byte) ([]byte, error) {
			inside <- struct{}{}
			<-release
			return []byte("done"), nil
		}
	}).started()
	a.connect(b)
	result := make(chan error, 1)
	go func() {
		got, err := a.cl.Call(context.Background(), 2, 1, nil)
		if err == nil && string(got) != "done" {
			err = fmt.Errorf("got %q", got)
		}
		result <- err
	}()
	<-inside
	closed := make(chan error, 1)
	go func() { closed <- b.srv.Close() }()
	poll.Until(t, bound, "the streams end", func() bool { return !a.cl.Connected(2) })
	if _, err := a.cl.Call(t.Context(), 2, 1, nil); !errors.Is(err, ErrPeerDown) {
		t.Errorf("a new call is not refused as not handled: %v", err)
	}
	close(release)
	if err := <-result; err != nil {
		t.Errorf("the call in flight: %v", err)
	}
	if err := <-closed; err != nil {
		t.Error(err)
	}
}

// It is not an error if a handler needs some time to notice that its context has ended, as it does
// on an overloaded machine.
func TestServerCloseWaitsForHandlersThatAreSlowToEnd(t *testing.T) {
	inside, release := make(chan struct{}), make(chan struct{})
	const grace = 30 * time.Millisecond
	a := newNode(t, 1)
	b := newNode(t, 2, func(c *Config, r *recorder) {
		c.CloseTimeout = grace
		r.onCall = func(ctx context.Context, _ int32, _ uint16, _ []byte) ([]byte, error) {
			close(inside)
			<-ctx.Done()
			<-release
			return nil, ctx.Err()
		}
	}).started()
	a.connect(b)
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { _, _ = a.cl.Call(context.Background(), 2, 1, nil) }) // Close aborts it
	<-inside
	closed := make(chan error, 1)
	go func() { closed <- b.srv.Close() }()
	select {
	case err := <-closed:
		t.Fatalf("closed, with a handler inside: %v", err)
	case <-time.After(5 * grace): // On a slow machine the test may pass without testing this, but it never fails.
	}
	close(release)
	if err := <-closed; err != nil {
		t.Error(err)
	}
}

// outcome collects the outcomes of forwards, in the order in which they are reported.
type outcome struct {
	mu   sync.Mutex
	ends []string
	errs []error
}

func (o *outcome) done(name string) func([]byte, error) {
	return func(body []byte, err error) {
		o.mu.Lock()
		defer o.mu.Unlock()
		if err == nil {
			name += "=" + string(body)
		}
		o.ends, o.errs = append(o.ends, name), append(o.errs, err)
	}
}

func (o *outcome) wait(t *testing.T, n int) ([]string, []error) {
	t.Helper()
	poll.Until(t, bound, fmt.Sprintf("%d forwards end", n), func() bool {
		o.mu.Lock()
		defer o.mu.Unlock()
		return len(o.ends) >= n
	})
	o.mu.Lock()
	defer o.mu.Unlock()
	return slices.Clone(o.ends), slices.Clone(o.errs)
}

// Requests are sent without waiting for answers, and handled in the order sent.
func TestForwardsAreHandledInOrder(t *testing.T) {
	const n = 5000
	var got []uint64 // written by the stream's goroutine only
	a := newNode(t, 1)
	b := newNode(t, 2, func(_ *Config, r *recorder) {
		r.onForward = func(_ int32, _ uint16, body []byte, reply func([]byte, error)) {
			v, _ := binary.Uvarint(body)
			got = append(got, v)
			reply(body, nil)
			reply(nil, errors.New("a second reply counts for nothing"))
		}
	}).started()
	a.connect(b)
	var wg sync.WaitGroup
	wg.Add(n)
	for i := range uint64(n) {
		body := binary.AppendUvarint(nil, i)
		if i%100 == 0 {
			body = append(body, make([]byte, 10<<10)...)
		}
		a.cl.Forward(2, 9, body, func(answer []byte, err error) {
			if err != nil || !bytes.Equal(answer, body) {
				t.Errorf("forward %d: %d bytes, %v", i, len(answer), err)
			}
			wg.Done()
		})
	}
	wg.Wait()
	if len(got) != n || !slices.IsSorted(got) {
		t.Fatalf("%d of %d handled, in order: %v", len(got), n, slices.IsSorted(got))
	}
	poll.Until(t, bound, "nothing is outstanding", func() bool { return a.cl.peerStates()[0].forwardBytes == 0 })
}

func TestForwardAnswersComeInAnyOrder(t *testing.T) {
	var mu sync.Mutex
	var replies []func([]byte, error)
	a := newNode(t, 1)
	b := newNode(t, 2, func(_ *Config, r *recorder) {
		r.onForward = func(from int32, method uint16, body []byte, reply func([]byte, error)) {
			mu.Lock()
			defer mu.Unlock()
			replies = append(replies, reply)
		}
	}).started()
	a.connect(b)
	var o outcome
	for _, name := range []string{"a", "b", "c"} {
		a.cl.Forward(2, 4, []byte(name), o.done(name))
	}
	poll.Until(t, bound, "handled", func() bool { mu.Lock(); defer mu.Unlock(); return len(replies) == 3 })
	replies[2]([]byte("3"), nil)
	o.wait(t, 1)
	replies[0](nil, &RemoteError{Code: 6, Message: "not the leader"})
	o.wait(t, 2)
	replies[1]([]byte("2"), nil)
	ends, errs := o.wait(t, 3)
	if !slices.Equal(ends, []string{"c=3", "a", "b=2"}) {
		t.Errorf("ends %v", ends)
	}
	var re *RemoteError
	if !errors.As(errs[1], &re) || *re != (RemoteError{2, 4, 6, "not the leader"}) {
		t.Errorf("error %v", errs[1])
	}
}

// When a stream breaks, requests that were sent may have been handled, and the others certainly
// were not. They fail in order.
func TestForwardsOfABrokenStream(t *testing.T) {
	a := newNode(t, 1, func(c *Config, _ *recorder) { c.ForwardBytes = 200 << 20 })
	b := newNode(t, 2, func(c *Config, r *recorder) {
		c.ForwardBytes = 1 << 20 // The server handles one request, and reads no other before that is answered.
		r.onForward = func(int32, uint16, []byte, func([]byte, error)) {}
	}).started()
	a.connect(b)
	var o outcome
	const n = 60
	for i := range n { // 60 MiB, far more than the flow-control windows allow
		a.cl.Forward(2, 1, make([]byte, 1<<20), o.done(fmt.Sprint(i)))
	}
	poll.Until(t, bound, "the stream fills", func() bool {
		f := a.cl.pool.peer(2).forward
		f.mu.Lock()
		defer f.mu.Unlock()
		return len(f.written) > 2 && len(f.queue) > 2
	})
	b.srv.Close()
	ends, errs := o.wait(t, n)
	unknown := 0
	for i := range n {
		if ends[i] != fmt.Sprint(i) {
			t.Fatalf("forward %s ended as number %d", ends[i], i)
		}
		isUnknown, isNotSent := errors.Is(errs[i], ErrUnknownOutcome), errors.Is(errs[i], ErrNotSent)
		if isUnknown == isNotSent || (isUnknown && unknown != i) {
			t.Fatalf("forward %d: %v", i, errs[i])
		}
		if isUnknown {
			unknown++
		}
	}
	if unknown == 0 || unknown == n {
		t.Errorf("%d of %d have an unknown outcome", unknown, n)
	}
	if len(ends) != n {
		t.Errorf("%d ends of %d forwards", len(ends), n)
	}
}

func TestForwardThatCannotBeSent(t *testing.T) {
	a := newNode(t, 1, func(c *Config, _ *recorder) { c.ForwardBytes = 1000 })
	hold := make(chan func([]byte, error), 10)
	b := newNode(t, 2, func(_ *Config, r *recorder) {
		r.onForward = func(_ int32, _ uint16, _ []byte, reply func([]byte, error)) { hold <- reply }
	}).started()
	one := func(id int32, size int, want ...error) {
		t.Helper()
		var o outcome
		a.cl.Forward(id, 1, make([]byte, size), o.done("x"))
		_, errs := o.wait(t, 1)
		for _, w := range want {
			if !errors.Is(errs[0], w) {
				t.Errorf("%v does not say %v", errs[0], w)
			}
		}
	}
	one(2, 1, ErrNotSent, ErrPeerUnknown)
	if err := a.cl.AddPeer(3, absentAddr(t)); err != nil {
		t.Fatal(err)
	}
	one(3, 1, ErrNotSent) // the first attempt to connect fails, and with it the request
	one(3, 1, ErrNotSent, ErrPeerDown)
	a.connect(b)
	one(2, MaxBodyBytes+1, ErrNotSent, ErrTooLarge)
	var o outcome
	handled := func(name string) (reply func([]byte, error)) {
		t.Helper()
		for end := time.Now().Add(bound); time.Now().Before(end); time.Sleep(time.Millisecond) { // the forward stream may open after the others
			failed := make(chan error, 1)
			a.cl.Forward(2, 1, make([]byte, 900), func(body []byte, err error) {
				if err == nil {
					o.done(name)(body, nil)
				}
				failed <- err
			})
			select {
			case reply := <-hold:
				return reply
			case <-failed:
			case <-time.After(bound):
			}
		}
		t.Fatalf("%s is not handled", name)
		return nil
	}
	held := handled("held") // sent and not answered yet
	one(2, 900, ErrNotSent, ErrOverloaded)
	held([]byte("late"), nil)
	o.wait(t, 1)
	handled("next")([]byte("fine"), nil) // the limit allows the next request
	if ends, _ := o.wait(t, 2); !slices.Equal(ends, []string{"held=late", "next=fine"}) {
		t.Errorf("ends %v", ends)
	}
}

// A forward that is never answered fails, and no longer counts for the limit.
func TestForwardWithoutAnAnswerIsBounded(t *testing.T) {
	a := newNode(t, 1, func(c *Config, _ *recorder) { c.ForwardBytes = 1000; c.ForwardTimeout = 60 * time.Millisecond })
	b := newNode(t, 2, func(_ *Config, r *recorder) { r.onForward = func(int32, uint16, []byte, func([]byte, error)) {} }).started()
	a.connect(b)
	late := 0
	poll.Until(t, bound, "three forwards, each of which takes nearly all of the room, are given up", func() bool {
		var o outcome
		a.cl.Forward(2, 1, make([]byte, 900), o.done("x"))
		_, errs := o.wait(t, 1)
		switch {
		case errors.Is(errs[0], ErrUnknownOutcome) && strings.Contains(errs[0].Error(), "no answer within"):
			late++
		case errors.Is(errs[0], ErrOverloaded) || !errors.Is(errs[0], ErrNotSent): // the forward stream may open after the others
			t.Fatalf("forward after %d: %v", late, errs[0])
		}
		return late == 3
	})
}

func TestForwardsEndWhenTheClientCloses(t *testing.T) {
	a := newNode(t, 1)
	handled := make(chan struct{}, 1)
	b := newNode(t, 2, func(_ *Config, r *recorder) {
		r.onForward = func(int32, uint16, []byte, func([]byte, error)) { handled <- struct{}{} }
	}).started()
	a.connect(b)
	var o outcome
	a.cl.Forward(2, 1, []byte("x"), o.done("x"))
	<-handled
	a.cl.Close()
	if ends, errs := o.wait(t, 1); len(ends) != 1 || !errors.Is(errs[0], ErrUnknownOutcome) {
		t.Errorf("%v %v", ends, errs)
	}
}

// The server stops reading while the requests in its handlers exceed the limit, and continues when
// they are answered.
func TestForwardServerBoundsWhatIsHandled(t *testing.T) {
	var mu sync.Mutex
	var held []func([]byte, error)
	most := 0
	a := newNode(t, 1)
	b := newNode(t, 2, func(c *Config, r *recorder) {
		c.ForwardBytes = 4 * (1000 + forwardOverhead)
		r.onForward = func(_ int32, _ uint16, _ []byte, reply func([]byte, error)) {
			mu.Lock()
			defer mu.Unlock()
			held = append(held, reply)
			most = max(most, len(held))
		}
	}).started()
	a.connect(b)
	var o outcome
	const n = 100
	for i := range n {
		a.cl.Forward(2, 1, make([]byte, 1000), o.done(fmt.Sprint(i)))
	}
	poll.Until(t, bound, "all are answered", func() bool {
		mu.Lock()
		replies := held
		held = nil
		mu.Unlock()
		for _, r := range replies {
			r(nil, nil)
		}
		o.mu.Lock()
		defer o.mu.Unlock()
		return len(o.ends) == n
	})
	if most > 4 {
		t.Errorf("%d requests were in handlers at once", most)
	}
}
