package partition

import (
	"bytes"
	"strings"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/partition/state"
)

// trimmedWithin is when a segment has lost its deleted records, at the latest.
const trimmedWithin = 4*time.Minute + 10*time.Second

// clusterWithSecret returns a replica whose active segment has a secret at offset 0, and then keptBytes of other records.
func clusterWithSecret(t *testing.T, keptBytes int, retention time.Duration) (*cluster, *node) {
	c := newCluster(t, 1, func(c *cluster) {
		c.cfg.Segment.SegmentBytes = 1 << 30
		c.cfg.Segment.RetentionAge = retention
		c.limits.MaintenanceInterval = time.Minute
	})
	c.elect(0, false)

	c.write("k", []byte("SECRET"))
	for ; keptBytes > 0; keptBytes -= 500 << 10 {
		c.writeStamped(c.clk.Now().Add(time.Hour).UnixMilli(), "k", bytes.Repeat([]byte("KEPT"), min(keptBytes, 500<<10)/4))
	}
	c.flushAll()
	return c, c.nodes[0]
}

func (c *cluster) moveLogStart(offset int64) {
	c.leader.p.role.Submit(&state.CommandProposal{Kind: state.CommandLogStart, Arg: offset})
	c.flow()
}

func (nd *node) filesHave(text string) bool {
	for _, name := range logFiles(nd.c.t, nd.p) {
		content, err := vfs.ReadFile(nd.fs, name, 1<<30)
		must(nd.c.t, err)
		if strings.Contains(string(content), text) {
			return true
		}
	}
	return false
}

func TestDeletedRecordsLeaveTheActiveSegment(t *testing.T) {
	c, nd := clusterWithSecret(t, 1<<20, -1)
	kept := nd.from(1)
	c.moveLogStart(1)
	if !nd.filesHave("SECRET") {
		t.Fatal("the secret was in no file")
	}

	c.advance(trimmedWithin)
	if nd.filesHave("SECRET") || !bytes.Equal(nd.from(1), kept) {
		t.Fatalf("the files %v have the deleted record, or lack others", logFiles(t, nd.p))
	}

	before := nd.fs.Stats()
	c.advance(20 * time.Minute)
	if after := nd.fs.Stats(); after.Writes != before.Writes {
		t.Errorf("%d further writes", after.Writes-before.Writes)
	}

	nd.crash(1, false)
	if !bytes.Equal(nd.from(1), kept) {
		t.Error("records are lost after a power cut")
	}
}

func TestARestartTrimsWithinSeconds(t *testing.T) {
	c, nd := clusterWithSecret(t, 100, -1)
	c.moveLogStart(1)
	c.flushAll()

	nd.crash(1, true)
	c.advance(15 * time.Second)
	if nd.filesHave("SECRET") {
		t.Error("the deleted record is still there")
	}
}

func TestABatchWithALiveRecordIsNotCopiedAgainAndAgain(t *testing.T) {
	c, nd := clusterWithSecret(t, 0, -1)
	c.fillAll(1) // It has the offsets 1 to 3.
	c.moveLogStart(2)
	c.advance(trimmedWithin)
	if nd.filesHave("SECRET") {
		t.Error("the deleted batch is still there")
	}

	nd.crash(1, true)
	files := strings.Join(logFiles(t, nd.p), " ")
	c.advance(20 * time.Minute)
	if now := strings.Join(logFiles(t, nd.p), " "); now != files {
		t.Errorf("%s has become %s", files, now)
	}
}

func TestOnlyRetentionLeavesItsRecordsInALargeSegment(t *testing.T) {
	for retention, stays := range map[time.Duration]bool{time.Second: true, 100 * 365 * 24 * time.Hour: false} {
		c, nd := clusterWithSecret(t, 17<<20, retention)
		c.moveLogStart(1)
		c.advance(trimmedWithin)
		if has := nd.filesHave("SECRET"); has != stays {
			t.Errorf("with a retention of %v, the files have the deleted record: %v", retention, has)
		}
	}
}
