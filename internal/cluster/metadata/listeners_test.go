package metadata

import (
	"fmt"
	"strings"
	"testing"
)

func TestNodesThatLackACommonListenerAreAvoided(t *testing.T) {
	// Blanks separate the nodes, and commas their listeners NAME:KIND. - is the unnamed listener,
	// and ? a founder that has not registered yet.
	for _, c := range []struct {
		what, nodes string
		gaps        int
		avoided     string
	}{
		{"all agree", "- - -", 0, "[]"},
		{"a first start", "A:SSL ? ?", 0, "[]"},
		{"the last founder is late", "A:SSL A:SSL ?", 0, "[]"},
		{"the first node gets a listener", "PLAINTEXT:PLAINTEXT,B:SSL - -", 1, "[]"},
		{"the last node lacks it", "A,B:SSL A,B:SSL A", 1, "[3]"},
		{"a second node joins without it", "A,B A", 1, "[2]"},
		{"the unnamed listener is missing", "- - A", 2, "[3]"},
		{"another protocol", "A:PLAINTEXT A:SSL A:SSL", 1, "[1]"},
		{"older nodes tell no protocol", "A A A:SSL", 0, "[]"},
		{"one address", "A,B:one-address A,B A", 0, "[]"},
		{"each node lacks one", "A,B B,C A,C", 3, "[]"},
	} {
		img := &Image{Nodes: map[int32]*Node{}}
		for i, listeners := range strings.Fields(c.nodes) {
			n := &Node{ID: int32(i + 1)}
			for l := range strings.SplitSeq(listeners, ",") {
				if name, kind, _ := strings.Cut(l, ":"); l == "-" {
					n.KafkaHost, n.KafkaPort = "host", 9092
				} else if l != "?" {
					n.Endpoints = append(n.Endpoints, Endpoint{Listener: name, Kind: kind})
				}
			}
			img.Nodes[n.ID] = n
		}
		if gaps := ListenerGaps(img.Nodes); len(gaps) != c.gaps || fmt.Sprint(img.Avoided()) != c.avoided {
			t.Errorf("%s: gaps %+v, avoided %v", c.what, gaps, img.Avoided())
		}
	}
}
