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
	"github.com/chronik-go/chronik/internal/coord/group"
	"github.com/chronik-go/chronik/internal/kafka/access"
	"github.com/chronik-go/chronik/internal/kafka/proxy"
	"github.com/chronik-go/chronik/internal/kafka/request"
	"github.com/chronik-go/chronik/internal/storage/record"
)

// test/features/audit checks that the declared events are logged.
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

func TestTheFirstFailuresOfARequestAreNamedAndTheOthersCounted(t *testing.T) {
	l, out := annsChanges(t)
	l.rc.Key = kmsg.DeleteGroups.Int16()
	l.announceList("groups", slices.Repeat([]string{"g"}, 2000))
	for range 1000 {
		l.result(fmt.Errorf("a secret: %w", context.DeadlineExceeded), audit.GroupDeleted, "group", "g")
		l.result(group.ErrNonEmptyGroup, audit.GroupDeleted, "group", "g")
	}
	l.end()

	text := out.String()
	for _, want := range []string{
		`msg="a change was requested" api=DeleteGroups groups="g, g, g, g, g, g, g, g, g, g" and_others=1990 by=User:ann host=10.0.0.7`,
		`msg="a requested change has failed" api=DeleteGroups error=NON_EMPTY_GROUP and_others=995 by=User:ann`,
		`msg="a requested change has failed" api=DeleteGroups group=g error=REQUEST_TIMED_OUT by=User:ann`,
		`msg="a requested change has failed" api=DeleteGroups error=REQUEST_TIMED_OUT and_others=995 by=User:ann`,
	} {
		if !strings.Contains(text, want) || strings.Count(text, "\n") != 3+loggedNames {
			t.Errorf("want 13 lines, and %s in:\n%s", want, text)
		}
	}
}

func TestOtherChangesOfARequestDoNotHideADestructiveOne(t *testing.T) {
	l, out := annsChanges(t)
	for i := range 2 * loggedNames {
		l.configs(configChange{alteration: alteration{name: fmt.Sprint(i)}, after: map[string]string{"compression.type": "lz4"}})
	}
	l.configs(configChange{alteration: alteration{name: "victim"}, after: map[string]string{"retention.ms": "1"}})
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

func TestAllOffsetsWithAnUnknownOutcomeAreLogged(t *testing.T) {
	l, out := annsChanges(t)
	l.subject = []any{"group", "g"}
	l.announce()

	results := partitionResults{}
	for i := range 2 * loggedNames {
		results.add(fmt.Sprint("t", i), kerr.RequestTimedOut.Code, audit.Offset{New: 7})
	}
	l.commits(results, &effects{}, "group", "g")
	if text := out.String(); strings.Count(text, "new=0:7") != 2*loggedNames || strings.Contains(text, "group=g group=g") {
		t.Error(text)
	}
}

func TestALeaveIsLoggedUnlessItIsKnownToBeTheMembersOwn(t *testing.T) {
	for name, c := range map[string]struct {
		did  *effects
		code int16
		want audit.Event
	}{
		"its own":           {&effects{}, 0, ""},
		"an unknown member": {&effects{}, kerr.UnknownMemberID.Code, ""},
		"another client's":  {&effects{facts: effectFacts{OtherClient: true}}, 0, audit.MemberRemoved},
		"a timeout":         {&effects{}, kerr.RequestTimedOut.Code, audit.Requested},
	} {
		l, out := annsChanges(t)
		l.leave("g", []group.LeaveMember{{Member: "m"}}, &kmsg.LeaveGroupResponse{ErrorCode: c.code}, c.did)

		text := out.String()
		if strings.Contains(text, "member=m by=User:ann") != (c.want != "") || !strings.Contains(text, string(c.want)) {
			t.Errorf("%s: %q", name, text)
		}
	}
}

func TestRemovesOthers(t *testing.T) {
	type members = []group.LeaveMember
	for name, c := range map[string]struct {
		members members
		want    bool
	}{
		"nobody":              {nil, false},
		"a member leaves":     {members{{Member: "m"}}, false},
		"a static one leaves": {members{{Member: "m", Instance: new("i")}}, false},
		"by the instance id":  {members{{Instance: new("i")}}, true},
		"several members":     {members{{Member: "m"}, {Member: "n"}}, true},
	} {
		if got := removesOthers(c.members); got != c.want {
			t.Errorf("%s: %v", name, got)
		}
	}
}

func TestEffectsPassBetweenNodes(t *testing.T) {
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
		if _, ok := decode(&effects{}, resp.AppendTo(nil)).replaced("t", 3); ok {
			t.Errorf("version %d: a response without effects has replaced an offset", version)
		}
	}
}

func TestACommitIsMergedOnlyIfItIsKnownToAdvance(t *testing.T) {
	const unknown, commits = -2, audit.Unmerged + 2
	for old, lines := range map[int64]int{10: audit.Unmerged, 50: audit.Unmerged, 51: commits, -1: commits, unknown: commits} {
		l, out := annsChanges(t)
		did := &effects{}
		if old != unknown {
			did.noteReplaced(record.TopicPartition{Topic: "t"}, old)
		}

		for range commits {
			results := partitionResults{}
			results.add("t", 0, audit.Offset{New: 50})
			l.commits(results, did, "group", "g")
		}
		if got := strings.Count(out.String(), "\n"); got != lines {
			t.Errorf("commits of 50 that replace %d:\n%s", old, out)
		}
	}
}
