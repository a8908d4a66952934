package server

import (
	"bytes"
	"context"
	"errors"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/testutil/poll"
)

func (b *budget) waiting() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.queue.Len()
}

func TestBudgetServesInOrder(t *testing.T) {
	b := newBudget(100)
	holder := &account{b: b}
	if err := holder.grow(t.Context(), 50); err != nil {
		t.Fatal(err)
	}
	var mu sync.Mutex
	var order []int
	var wg sync.WaitGroup
	accts := make([]*account, 5)
	for i := range accts {
		accts[i] = &account{b: b}
		wg.Go(func() {
			if err := accts[i].grow(t.Context(), 60); err != nil {
				t.Error(err)
			}
			mu.Lock()
			order = append(order, i)
			mu.Unlock()
			accts[i].release()
		})
		poll.Until(t, bound, "in line", func() bool { return b.waiting() == i+1 })
	}
	// A small claim does not overtake the large ones before it, although its bytes are free.
	small := &account{b: b}
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
	defer cancel()
	if err := small.grow(ctx, 1); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("a small claim overtook: %v", err)
	}
	holder.release()
	wg.Wait()
	for i, got := range order {
		if i != got {
			t.Fatalf("served in the order %v", order)
		}
	}
	if b.inUse() != 0 || b.waiting() != 0 {
		t.Errorf("%d in use, %d waiting", b.inUse(), b.waiting())
	}
}

func TestBudgetHasOneOverdraft(t *testing.T) {
	b := newBudget(100)
	one, two := &account{b: b}, &account{b: b}
	for _, a := range []*account{one, two} {
		if err := a.grow(t.Context(), 50); err != nil {
			t.Fatal(err)
		}
	}
	if err := one.grow(t.Context(), 500); err != nil { // no bytes are left, and it can still end
		t.Fatal(err)
	}
	if err := one.grow(t.Context(), 500); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
	defer cancel()
	if err := two.grow(ctx, 1); !errors.Is(err, context.DeadlineExceeded) {
		t.Fatalf("a second overdraft: %v", err)
	}
	done := make(chan error, 1)
	go func() { done <- two.grow(t.Context(), 500) }()
	poll.Until(t, bound, "in line", func() bool { return b.waiting() == 1 })
	one.settle() // its frame is complete: the next frame can end too, although no bytes were given back
	if err := <-done; err != nil {
		t.Fatal(err)
	}
	one.release()
	two.release()
	if b.inUse() != 0 {
		t.Errorf("%d in use", b.inUse())
	}
}

func TestAClaimGivenUpLetsTheNextPass(t *testing.T) {
	b := newBudget(100)
	holder := &account{b: b}
	if err := holder.grow(t.Context(), 60); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	big, small := make(chan error, 1), make(chan error, 1)
	go func() { big <- (&account{b: b}).grow(ctx, 90) }()
	poll.Until(t, bound, "in line", func() bool { return b.waiting() == 1 })
	go func() { small <- (&account{b: b}).grow(t.Context(), 30) }()
	poll.Until(t, bound, "in line", func() bool { return b.waiting() == 2 })
	cancel()
	if err := <-big; !errors.Is(err, context.Canceled) {
		t.Error(err)
	}
	if err := <-small; err != nil {
		t.Error(err)
	}
}

func TestBudgetCloseEndsWaits(t *testing.T) {
	b := newBudget(10)
	holder := &account{b: b}
	if err := holder.grow(t.Context(), 10); err != nil {
		t.Fatal(err)
	}
	done := make(chan error, 1)
	go func() { done <- (&account{b: b}).grow(t.Context(), 10) }()
	poll.Until(t, bound, "in line", func() bool { return b.waiting() == 1 })
	b.close()
	if err := <-done; !errors.Is(err, errClosed) {
		t.Error(err)
	}
	if err := (&account{b: b}).grow(t.Context(), 1); !errors.Is(err, errClosed) {
		t.Error(err)
	}
	holder.release()
}

// FuzzFrame reads frames from any bytes. A frame has the bytes that arrived, and never takes more
// memory than these allow.
func FuzzFrame(f *testing.F) {
	f.Add(request(0, 1, []byte("body")))
	f.Add([]byte{0x06, 0x40, 0, 0, 1, 2, 3})
	f.Add(append([]byte{0, 3, 0, 0}, make([]byte, 3<<16)...))
	f.Fuzz(func(t *testing.T, b []byte) {
		if len(b) < 4 {
			return
		}
		size, err := frameSize([4]byte(b), 100<<20)
		if err != nil {
			if !errors.Is(err, ErrFrame) {
				t.Fatal(err)
			}
			return
		}
		var charged int64
		frame, err := readFrame(bytes.NewReader(b[4:]), size, asking(func(n int64) error {
			if n < 0 {
				t.Fatalf("charged %d", n)
			}
			charged += n
			return nil
		}))
		have := len(b) - 4
		if bound := int64(max(firstBytes, growth*have, secondBytes*min(1, have/firstBytes))); charged > bound {
			t.Fatalf("%d bytes taken for %d that came", charged, have)
		}
		if (err == nil) != (have >= size) {
			t.Fatalf("%d of %d bytes: %v", have, size, err)
		}
		if err != nil {
			return
		}
		h, rest, err := parseHeader(frame)
		if err != nil || len(rest) != size-headerBytes || !bytes.Equal(frame, b[4:4+size]) || charged != int64(size) {
			t.Fatalf("%+v %v, %d of %d", h, err, len(rest), size)
		}
	})
}

// A small frame never waits for the main budget, even if large frames take the last of it right
// before its claim.
func TestSmallFramesDoNotQueueForTheMainBudget(t *testing.T) {
	s, err := New(Config{Handler: newEcho(), Listeners: []ListenerConfig{{}}, MaxBytes: 1 << 20})
	if err != nil {
		t.Fatal(err)
	}
	nc, other := net.Pipe()
	defer other.Close()
	defer nc.Close()
	c := newConn(s, &boundListener{}, "", nc) // its frame is to be read while the budget is free
	large := &account{b: s.budget}
	if err := large.grow(t.Context(), 1<<20); err != nil {
		t.Fatal(err)
	}
	defer time.AfterFunc(time.Second, c.cancel).Stop()
	if err := c.grow(smallFrame); err != nil {
		t.Fatalf("it waited: %v", err)
	}
	if used := s.reserve.inUse(); used != smallFrame {
		t.Errorf("%d bytes of the reserve are used", used)
	}
	c.acct.release()
	large.release()
	if err := c.grow(smallFrame); err != nil || s.budget.inUse() != smallFrame || s.reserve.inUse() != 0 {
		t.Errorf("%v: the next frame does not use the main budget", err)
	}
	c.acct.release()
}
