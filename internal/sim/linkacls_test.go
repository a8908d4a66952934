package sim

import (
	"context"
	"testing"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/cluster/controller"
	"github.com/chronik-go/chronik/internal/sim/source"
)

func readingACL(topic, user, host string, p auth.Permission) auth.ACL {
	return auth.ACL{
		Resource: auth.Resource{Type: auth.Topic, Name: topic, Pattern: auth.Literal}, Principal: auth.User(user),
		Host: host, Operation: auth.Read, Permission: p,
	}
}

func TestNoMirrorIsCreatedWithoutItsDenials(t *testing.T) {
	mirrored(t, "delete", func(l *linked, _ *source.Partition) {
		l.source.ACLs = []auth.ACL{readingACL("*", "eve", "*", auth.Allow)}
		l.Sleep(3 * linkLimits.TopicsEvery)
		l.source.ACLs = append(l.source.ACLs, readingACL("wages", "eve", "*", auth.Deny), readingACL("t", "bob", "10.0.0.0/8", auth.Deny))
		l.source.Create("wages", "delete", 0)
		l.awaitStatus("no ACL is copied")
		l.Sleep(3 * linkLimits.TopicsEvery)
		l.require(l.w.LatestImage().Topics.At("wages") == nil, "eve may read what the source denies her")
		l.source.ACLs = l.source.ACLs[:2]
		l.topic("wages")
	})
}

func TestALinkGrantsNoTopicThatOnlySharesItsName(t *testing.T) {
	mirrored(t, "delete", func(l *linked, _ *source.Partition) {
		node := l.w.Nodes[0].Process
		l.w.Spawn(node, func() {
			node.Core.Controller().CreateTopics(context.Background(), []controller.NewTopic{{Name: "wages", Partitions: 1, ReplicationFactor: 3}}, false)
		})
		l.topic("wages")
		l.source.Create("wages", "delete", 0)
		l.source.ACLs = []auth.ACL{readingACL("wages", "eve", "*", auth.Allow), readingACL("t", "eve", "*", auth.Allow)}
		l.Sleep(3 * linkLimits.TopicsEvery)
		got := l.w.LatestImage().ACLs.List(auth.Everything)
		l.require(len(got) == 1 && got[0] == l.source.ACLs[1], "the ACLs are %v", got)
		l.awaitStatus("is not a mirror of this link")
	})
}

func TestAPromotedTopicKeepsItsDenials(t *testing.T) {
	mirrored(t, "delete", func(l *linked, _ *source.Partition) {
		l.source.Create("u", "delete", 0)
		denial := readingACL("t", "eve", "*", auth.Deny)
		l.source.ACLs = []auth.ACL{denial, readingACL("u", "eve", "*", auth.Deny)}
		l.promote("t", false, 0)
		l.source.ACLs = nil
		l.Sleep(3 * linkLimits.TopicsEvery)
		got := l.w.LatestImage().ACLs.List(auth.Everything)
		l.require(len(got) == 1 && got[0] == denial, "the ACLs are %v", got)
		l.awaitStatus("it covers a promoted topic")
	})
}
