package objstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/base/throttle"
)

// Client is a Store that adds timeouts, retries and rate limits to another Store. Its errors name
// the key. Set the exported fields before use.
type Client struct {
	Store Store
	Clock clock.Clock
	// Timeout limits one attempt. The limit grows by another Timeout for each 4 MiB of data. The default is 20 s.
	Timeout time.Duration
	// Up and Down bound the bytes that are written and read. They may be nil.
	Up, Down *throttle.Limit

	// Requests and Failures count attempts, and Sent and Received the bytes of successful ones.
	Requests, Failures, Sent, Received atomic.Int64

	mu sync.Mutex
	// spacing is the time between two writes while the store throttles. It doubles with each ErrBusy, and shrinks with
	// each success. Reads do not wait, because consumers wait for them.
	spacing   time.Duration
	nextWrite time.Time
}

const attempts = 4

// Put implements Store. Retries have the same bytes, so it does not matter which one wins.
func (c *Client) Put(ctx context.Context, key string, data []byte) error {
	if err := c.spend(ctx, c.Up, len(data)); err != nil {
		return err
	}
	err := c.try(ctx, "writing "+key, true, int64(len(data)), func(ctx context.Context) error { return c.Store.Put(ctx, key, data) })
	if err == nil {
		c.Sent.Add(int64(len(data)))
	}
	return err
}

// Get implements Store.
func (c *Client) Get(ctx context.Context, key string, from, size int64) (b []byte, err error) {
	if err := c.spend(ctx, c.Down, int(size)); err != nil {
		return nil, err
	}
	err = c.try(ctx, "reading "+key, false, size, func(ctx context.Context) (err error) {
		if b, err = c.Store.Get(ctx, key, from, size); err == nil && size != Whole && int64(len(b)) != size {
			err = fmt.Errorf("the store has sent %d bytes of %d", len(b), size)
		}
		return err
	})
	if err == nil {
		c.Received.Add(int64(len(b)))
	}
	return b, err
}

// Delete implements Store.
func (c *Client) Delete(ctx context.Context, key string) error {
	return c.try(ctx, "deleting "+key, true, 0, func(ctx context.Context) error { return c.Store.Delete(ctx, key) })
}

// List implements Store.
func (c *Client) List(ctx context.Context, folder, page string) (names []string, next string, err error) {
	err = c.try(ctx, "listing "+folder, false, 0, func(ctx context.Context) (err error) {
		names, next, err = c.Store.List(ctx, folder, page)
		return err
	})
	return names, next, err
}

// Close ends the idle connections.
func (c *Client) Close() {
	if s, ok := c.Store.(io.Closer); ok {
		_ = s.Close() // Nothing depends on them.
	}
}

// spend waits until the rate limit l, which may be nil, allows a transfer, and then charges bytes to it.
func (c *Client) spend(ctx context.Context, l *throttle.Limit, bytes int) error {
	for l != nil && bytes > 0 {
		wait := l.Wait(c.Clock.Now())
		if wait <= 0 {
			l.Spend(bytes)
			break
		}
		if err := clock.Sleep(ctx, c.Clock, wait); err != nil {
			return err
		}
	}
	return nil
}

// try runs request with a timeout, and retries transient failures with exponential backoff. what describes the request
// in errors.
func (c *Client) try(ctx context.Context, what string, writes bool, size int64, request func(context.Context) error) error {
	timeout := cmp.Or(c.Timeout, 20*time.Second)
	for n, pause := 1, time.Duration(0); ; n++ {
		if writes {
			pause = max(pause, c.turn())
		}
		if err := cmp.Or(ctx.Err(), clock.Sleep(ctx, c.Clock, pause)); err != nil {
			return fmt.Errorf("%s: %w", what, err)
		}
		limited, cancel := clock.WithTimeout(ctx, c.Clock, timeout*time.Duration(1+size/(4<<20)))
		err := request(limited)
		cancel()
		if c.note(err, timeout); err == nil {
			return nil
		}
		if n == attempts || errors.Is(err, ErrMissing) || errors.Is(err, ErrRefused) {
			return fmt.Errorf("%s: %w", what, err)
		}
		// Jitter derived from the key spreads out the retries of requests that failed together.
		pause = timeout / 400 << n
		pause += time.Duration(crc32.ChecksumIEEE([]byte(what))) % pause
	}
}

// turn returns how long the next write has to wait.
func (c *Client) turn() time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := c.Clock.Now()
	wait := max(c.nextWrite.Sub(now), 0)
	c.nextWrite = now.Add(wait + c.spacing)
	return wait
}

// note counts an attempt, and adjusts the spacing of writes to its outcome.
func (c *Client) note(err error, timeout time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.Requests.Add(1); err == nil {
		c.spacing = c.spacing * 7 / 8
		return
	}
	if c.Failures.Add(1); errors.Is(err, ErrBusy) {
		c.spacing = min(max(2*c.spacing, timeout/2000), timeout/20)
	}
}
