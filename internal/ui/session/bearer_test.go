package session

import (
	"bytes"
	"context"
	"testing"
)

func TestATokenLeavesTheMachineOnlyEncrypted(t *testing.T) {
	for _, c := range []struct {
		Options
		addr string
		sent bool
	}{
		{Options{}, "h.test:1", false},
		{Options{}, "[::1]:1", true},
		{Options{TLS: true}, "h.test:1", true},
		{Options{AllowPlain: true}, "h.test:1", true},
	} {
		c.Token = func(context.Context) (string, error) { return "a.b.c", nil }
		mechanisms, err := c.mechanisms()
		if err != nil {
			t.Fatal(err)
		}
		// This only builds the first message, and connects to nothing.
		if _, message, err := mechanisms[0].Authenticate(t.Context(), c.addr); bytes.Contains(message, []byte("a.b.c")) != c.sent {
			t.Errorf("%+v: %q, %v", c, message, err)
		}
	}
}
