package broker

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/auth/audit"
	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/cluster/controller"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/coord/group"
	"github.com/chronik-go/chronik/internal/kafka/access"
	"github.com/chronik-go/chronik/internal/kafka/proxy"
	"github.com/chronik-go/chronik/internal/kafka/request"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
	"github.com/chronik-go/chronik/internal/storage/record"
)

// test/audit checks that the declared events are logged.
func TestEveryAPIDeclaresItsAuditEntries(t *testing.T) {
	losesNothing := []kmsg.Key{kmsg.AlterReplicaLogDirs, kmsg.ElectLeaders, kmsg.UpdateFeatures}
	for a := range served() {
		name := request.APIName(a.key)
		if !a.audit.Valid() {
			t.Errorf("%s does not say what it writes to the audit log: set api.audit", name)
		}
		if a.administers() && len(a.audit.Events) == 0 && !slices.Contains(losesNothing, kmsg.Key(a.key)) {
			t.Errorf("%s needs a permission to create, alter or delete, but logs nothing", name)
		}
	}
}

func annsRequest() *request.Context {
	return &request.Context{Subject: access.Subject{Who: access.NewCaller(auth.User("ann").Alone(), "10.0.0.7")}}
}

func annsChanges(t *testing.T) (*changeLog, *bytes.Buffer) {
	out := &bytes.Buffer{}
	l := &changeLog{audit: auth.NewAudit(slog.New(slog.NewTextHandler(out, nil)), clock.System{}), rc: annsRequest()}
	t.Cleanup(l.audit.Flush)
	return l, out
}

func TestAFailedChangeIsLoggedIfItMayHaveTakenEffect(t *testing.T) {
	for err, logged := range map[error]bool{
		context.Canceled:              true, // The client has hung up.
		context.DeadlineExceeded:      true,
		controller.ErrNoLeader:        true,
		multiraft.ErrUnknownOutcome:   true,
		group.ErrNotCoordinator:       true,
		group.ErrNotAvailable:         true,
		request.ErrShortResult:        true,
		group.ErrLoading:              false,
		group.ErrNonEmptyGroup:        false,
		controller.ErrUnknownTopic:    false,
		kerr.GroupAuthorizationFailed: false,
	} {
		l, out := annsChanges(t)
		l.result(fmt.Errorf("a secret: %w", err), audit.GroupDeleted, "group", "g")

		text := out.String()
		complete := strings.Contains(text, `msg="a request may have taken effect" change="a group was deleted" error=`) &&
			strings.HasSuffix(text, " group=g by=User:ann host=10.0.0.7\n")
		if complete != logged || (text != "") != logged || strings.Contains(text, "secret") {
			t.Errorf("%v: %q", err, text)
		}
	}
}

func TestOtherChangesOfARequestDoNotHideADestructiveOne(t *testing.T) {
	l, out := annsChanges(t)
	for i := range 2 * loggedNames {
		l.configs(nil, configChange{alteration: alteration{name: fmt.Sprint(i)}, after: map[string]string{"compression.type": "lz4"}})
	}
	l.configs(nil, configChange{alteration: alteration{name: "victim"}, after: map[string]string{"retention.ms": "1"}})
	if !strings.Contains(out.String(), "name=victim config=retention.ms new=1 by=User:ann") {
		t.Error(out)
	}

	out.Reset()
	f := newDryFleet(t, 1, func(_ int32, c *Config) { c.Logger = slog.New(slog.NewTextHandler(out, nil)) })
	f.nodes[1].b.changedTopics(annsRequest(), audit.TopicsDeleted, append(slices.Repeat([]string{"t"}, loggedNames), "victim"))
	if text := out.String(); strings.Count(text, "\n") != 2 || !strings.Contains(text, "topics=victim by=User:ann") {
		t.Error(text)
	}
}

func TestANodeWithOldMetadataLogsAChangeThatLooksLikeNone(t *testing.T) {
	short := map[string]string{"retention.ms": "1", "compression.type": "lz4"}
	c := configChange{alteration: alteration{edits: []config.Op{{Name: "retention.ms", Value: new("1")}}}, before: short, after: short}
	if names := c.changedNames(); len(names) > 0 {
		t.Errorf("with current metadata, %v have changed", names)
	}

	c.outdated = true
	if names := c.changedNames(); !slices.Equal(names, []string{"retention.ms"}) {
		t.Errorf("with old metadata, %v have changed", names)
	}
}

func TestRemovesOthers(t *testing.T) {
	type members = []kmsg.LeaveGroupRequestMember
	for name, c := range map[string]struct {
		members members
		want    bool
	}{
		"a version before 3":    {nil, false},
		"a member leaves":       {members{{MemberID: "m", Reason: new("the consumer is being closed")}}, false},
		"a static one leaves":   {members{{MemberID: "m", InstanceID: new("i")}}, false},
		"by the instance id":    {members{{InstanceID: new("i")}}, true},
		"several members":       {members{{MemberID: "m"}, {MemberID: "n"}}, true},
		"Java's admin client's": {members{{MemberID: "m", Reason: new(adminLeaveReason)}}, true},
	} {
		if got := removesOthers(c.members); got != c.want {
			t.Errorf("%s: %v", name, got)
		}
	}
}

// In a rolling upgrade, either node of a forwarded commit may be of a release that knows no effects.
func TestEffectsPassBetweenNodesOfDifferentReleases(t *testing.T) {
	for version := apis[kmsg.OffsetCommit].min; version <= apis[kmsg.OffsetCommit].max; version++ {
		req := &kmsg.OffsetCommitRequest{Version: version}
		resp := &kmsg.OffsetCommitResponse{Version: version, Topics: make([]kmsg.OffsetCommitResponseTopic, 1)}
		atCoordinator := &effects{}
		atCoordinator.noteReplaced(record.TopicPartition{Topic: "t", Partition: 3}, 70)
		withEffects := atCoordinator.attach(&request.Context{FromPeer: true}, resp).AppendTo(nil)

		decode := func(did *effects, body []byte) *effects {
			answer := did.asking(req).ResponseKind()
			err := proxy.DecodeAnswer(answer, answerShape(req.Key()), body)
			if err != nil || len(withoutEffects[*kmsg.OffsetCommitResponse](answer).Topics) != 1 {
				t.Fatalf("version %d: %v, %+v", version, err, answer)
			}
			return did
		}
		decode(nil, withEffects)
		if old, ok := decode(&effects{}, withEffects).replaced("t", 3); !ok || old != 70 {
			t.Errorf("version %d: the replaced offset is %d", version, old)
		}
		if !decode(&effects{}, resp.AppendTo(nil)).missing {
			t.Errorf("version %d: the missing effects were not noticed", version)
		}
	}
}

func TestACommitIsMergedOnlyIfItIsKnownToAdvance(t *testing.T) {
	const unknown = -2
	for old, lines := range map[int64]int{10: 1, 50: 1, 51: 3, -1: 3, unknown: 3} {
		l, out := annsChanges(t)
		did := &effects{}
		if old != unknown {
			did.noteReplaced(record.TopicPartition{Topic: "t"}, old)
		}

		for range 3 {
			results := partitionResults{}
			results.add("t", 0, audit.Offset{New: 50})
			l.commits(results, did, "group", "g")
		}
		if got := strings.Count(out.String(), "\n"); got != lines {
			t.Errorf("three commits of 50 that replace %d:\n%s", old, out)
		}
	}
}
