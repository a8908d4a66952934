package recordcmd

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

func TestOnlyWaitingRecordsStall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, ctx, cancel := newStall(t.Context(), time.Second, "t")
		defer cancel()
		alive := func(when string) {
			t.Helper()
			synctest.Wait()
			if ctx.Err() != nil {
				t.Fatalf("%s: %v", when, context.Cause(ctx))
			}
		}
		time.Sleep(time.Hour)
		alive("before the first record")
		s.sent()
		s.sent()
		time.Sleep(900 * time.Millisecond)
		s.answered()
		time.Sleep(900 * time.Millisecond)
		alive("while acknowledgements come")
		s.answered()
		time.Sleep(time.Hour)
		alive("while there is no input")
		s.sent()
		time.Sleep(2 * time.Second)
		if stalled := (stallError{}); !errors.As(context.Cause(ctx), &stalled) || stalled.topic != "t" {
			t.Errorf("a record waits for ever: %v", context.Cause(ctx))
		}
	})
}
