package console

import (
	"context"
	"net/http"
	"strings"
	"testing"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/node"
	"github.com/chronik-go/chronik/internal/node/history"
	"github.com/chronik-go/chronik/internal/node/nodetest"
)

// fixedIO is a node whose history has nothing but the given I/O.
type fixedIO struct {
	*node.Node
	io []history.NodeIO
}

func (n fixedIO) History(context.Context, history.Query) (history.Answer, []int32) {
	return history.Answer{IO: n.io}, nil
}

func serveIO(t *testing.T, io ...history.NodeIO) *site {
	return siteOf(t, nodetest.Start(t, 1, func(n *node.Node) node.Console { return New(fixedIO{n, io}) }, enforced))
}

func TestIOIsShownByClassToThoseWhoSeeAllTopics(t *testing.T) {
	s := serveIO(t, history.NodeIO{Node: 1, Points: []map[string]history.IO{
		nil,
		{"cold_read": {Bytes: 100, Operations: 10, Wait: 0.5}},
		{"cold_read": {Bytes: 300, Operations: 30, Wait: 0.3}, "newer": {Bytes: 2}},
	}})
	s.shows("/nodes", `"Cold reads">200 B/s<`, `"Cold reads">20/s<`, `"Cold reads">20 ms<`, `"newer">1 B/s<`, "/node/io?node=1")
	s.shows("/node/io?node=1", "Bytes <b>300 B/s", "Operations <b>30/s", "Wait per operation <b>10 ms", "peak 50 ms")
	if status, _ := s.ask("GET", "/node/io?node=2", nil); status != http.StatusNotFound {
		t.Errorf("an unknown node: %d", status)
	}

	s.topic("covert", 1)
	s.permit(auth.Allow, auth.Describe, auth.Cluster, auth.ClusterName, "*")
	for _, user := range []string{"ann", "stranger"} {
		s.logIn(user)
		_, nodes := s.ask("GET", "/nodes", nil)
		status, _ := s.ask("GET", "/node/io?node=1", nil)
		if status != http.StatusForbidden || strings.Contains(nodes, "Disk I/O") {
			t.Errorf("%s gets %d for the graphs, and these nodes:\n%s", user, status, nodes)
		}
	}
}

func TestNodesWithoutIOCountersAreHidden(t *testing.T) {
	s := serveIO(t)
	if body := s.page("/nodes"); strings.Contains(body, "Disk I/O") {
		t.Error(body)
	}
	s.shows("/node/io?node=1", "reports no I/O")
}

func TestRemoteReplicationIsShownForTheNodesThatUseIt(t *testing.T) {
	points := []map[string]history.IO{{"commit": {Bytes: 1}}}
	s := serveIO(t, history.NodeIO{Node: 1, Points: points, Replication: history.Replication{Bucket: 900, Direct: 100}})
	s.shows("/nodes", `"Through the bucket">900 B/s<`, `"Directly">100 B/s<`, `"Traffic saved">90 %<`)

	s = serveIO(t, history.NodeIO{Node: 1, Points: points, Replication: history.Replication{Failing: true}})
	s.shows("/nodes", "the bucket fails")

	if body := serveIO(t, history.NodeIO{Node: 1, Points: points}).page("/nodes"); strings.Contains(body, "Remote replication") {
		t.Error(body)
	}
}
