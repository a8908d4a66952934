package transport

import (
	"bytes"
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/raft/transport/peerpb"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

func TestAfterAnswerReleasesEveryAnswer(t *testing.T) {
	var held atomic.Int32
	a := newNode(t, 1)
	b := newNode(t, 2, func(c *Config, r *recorder) {
		c.KeepaliveTimeout = time.Hour
		r.onCall = func(ctx context.Context, _ int32, _ uint16, body []byte) ([]byte, error) {
			held.Add(1)
			AfterAnswer(ctx, func() { held.Add(-1) })
			if len(body) == 0 {
				return nil, errors.New("empty")
			}
			return body, nil
		}
	}).started()
	a.connect(b)
	for _, size := range []int{0, 1, 1024, 1025, 1 << 20} {
		body := bytes.Repeat([]byte{7}, size)
		if got, err := a.cl.Call(t.Context(), 2, 1, body); (err != nil) != (size == 0) || !bytes.Equal(got, body) {
			t.Errorf("%d bytes: got %d, %v", size, len(got), err)
		}
		poll.Until(t, bound, "released once", func() bool { return held.Load() == 0 })
	}
}

func TestAfterAnswerReleasesAnAnswerThatIsLost(t *testing.T) {
	var released atomic.Int32
	s := &Server{cfg: Config{KeepaliveTimeout: time.Millisecond}}
	resp, _ := s.watchAnswer(t.Context(), nil, nil, func(ctx context.Context, _ any) (any, error) {
		AfterAnswer(ctx, func() { released.Add(1) })
		return &peerpb.CallResponse{Body: make([]byte, 1<<20)}, nil
	})
	poll.Until(t, bound, "released", func() bool { return released.Load() == 1 })
	resp.(*outFrame).bufs.Free()
	if n := released.Load(); n != 1 {
		t.Errorf("released %d times", n)
	}
}
