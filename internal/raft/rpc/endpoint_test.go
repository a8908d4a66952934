package rpc

import (
	"context"
	"errors"
	"slices"
	"testing"
)

type note struct{ Text string }

var errRefused, errDown = errors.New("refused"), errors.New("down")

// exclaim answers every note, but also fails for one.
func exclaim(_ context.Context, req note) (note, error) {
	resp := note{req.Text + "!"}
	if req.Text == "no" {
		return resp, errRefused
	}
	return resp, nil
}

// network leads from node 1 to node 2, and records the bodies that travel. Other nodes are down.
type network struct {
	node2  *Mux
	bodies []string
}

func (n *network) Call(ctx context.Context, node int32, method uint16, body []byte) ([]byte, error) {
	if node != 2 {
		return nil, errDown
	}
	n.bodies = append(n.bodies, string(body))
	answer, err := n.node2.HandleCall(ctx, 1, method, body)
	if err != nil {
		return nil, err
	}
	n.bodies = append(n.bodies, string(answer))
	return answer, nil
}

func TestCall(t *testing.T) {
	for name, c := range map[string]struct {
		node       int32
		keepHTML   bool
		text, want string
		err        error
		bodies     []string
	}{
		"this node":          {node: 1, text: "a", want: "a!"},
		"this node fails":    {node: 1, text: "no", want: "no!", err: errRefused},
		"another node":       {node: 2, text: "a", want: "a!", bodies: []string{`{"Text":"a"}`, `{"Text":"a!"}`}},
		"another node fails": {node: 2, text: "no", err: errRefused, bodies: []string{`{"Text":"no"}`}},
		"a node is down":     {node: 3, text: "a", err: errDown},
		"HTML is escaped": {
			node: 2, text: "<", want: "<!", bodies: []string{`{"Text":"\u003c"}`, `{"Text":"\u003c!"}`},
		},
		"HTML is kept": {
			node: 2, keepHTML: true, text: "<", want: "<!", bodies: []string{`{"Text":"<"}`, `{"Text":"<!"}`},
		},
	} {
		t.Run(name, func(t *testing.T) {
			peers := &network{node2: NewMux(refuser{})}
			e := Endpoint[note, note]{Method: MethodLink, Node: 1, Peers: peers, Serve: exclaim, KeepHTML: c.keepHTML}
			e.Register(peers.node2)
			got, err := e.Call(t.Context(), c.node, note{c.text})
			if got.Text != c.want || !errors.Is(err, c.err) {
				t.Errorf("got %q and %v, want %q and %v", got.Text, err, c.want, c.err)
			}
			if !slices.Equal(peers.bodies, c.bodies) {
				t.Errorf("the network has carried %q, want %q", peers.bodies, c.bodies)
			}
		})
	}
}

// Both ends refuse what is no message, and skip the members that a later release has added.
func TestBothEndsDecodeAlike(t *testing.T) {
	for body, valid := range map[string]bool{``: false, `{"Text":`: false, `[1]`: false, `{"Text":"a","Later":1}`: true} {
		peers := &network{node2: NewMux(refuser{})}
		Endpoint[note, note]{Method: MethodLink, Serve: exclaim}.Register(peers.node2)
		if _, err := peers.node2.HandleCall(t.Context(), 1, MethodLink, []byte(body)); (err == nil) != valid {
			t.Errorf("the request %q: %v", body, err)
		}

		peers.node2.Handle(MethodTier, func(context.Context, int32, []byte) ([]byte, error) { return []byte(body), nil })
		e := Endpoint[note, note]{Method: MethodTier, Node: 1, Peers: peers}
		if _, err := e.Call(t.Context(), 2, note{}); (err == nil) != valid {
			t.Errorf("the response %q: %v", body, err)
		}
	}
}

func TestARequestWithoutJSONIsNotSent(t *testing.T) {
	peers := &network{node2: NewMux(refuser{})}
	e := Endpoint[func(), note]{Method: MethodLink, Node: 1, Peers: peers}
	if _, err := e.Call(t.Context(), 2, func() {}); err == nil || len(peers.bodies) > 0 {
		t.Errorf("got %v after sending %q", err, peers.bodies)
	}
}
