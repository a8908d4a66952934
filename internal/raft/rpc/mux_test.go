package rpc

import (
	"context"
	"fmt"
	"testing"
)

// refuser is a Dispatcher that knows no method.
type refuser struct{}

func (refuser) HandleCall(_ context.Context, from int32, method uint16, body []byte) ([]byte, error) {
	return nil, fmt.Errorf("no method %#x for %s of node %d", method, body, from)
}

func echo(name string) Handler {
	return func(_ context.Context, from int32, body []byte) ([]byte, error) {
		return fmt.Appendf(nil, "%s has %s of node %d", name, body, from), nil
	}
}

func TestACallReachesTheHandlerOfItsMethod(t *testing.T) {
	m := NewMux(refuser{})
	m.Handle(MethodTier, echo("tier"))
	m.Handle(MethodLink, echo("link"))
	for method, want := range map[uint16]string{
		MethodTier:   "tier has x of node 2, <nil>",
		MethodLink:   "link has x of node 2, <nil>",
		MethodBackup: ", no method 0x1201 for x of node 2",
	} {
		answer, err := m.HandleCall(t.Context(), 2, method, []byte("x"))
		if got := fmt.Sprintf("%s, %v", answer, err); got != want {
			t.Errorf("method %#x: got %q, want %q", method, got, want)
		}
	}
}

func TestAMethodHasOnlyOneHandler(t *testing.T) {
	m := NewMux(refuser{})
	m.Handle(MethodTier, echo("first"))
	defer func() {
		if recover() == nil {
			t.Error("a second handler was registered")
		}
	}()
	m.Handle(MethodTier, echo("second"))
}
