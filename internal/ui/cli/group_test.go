package cli

import (
	"strings"
	"testing"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/ui/session"
)

// docs/cluster-links.md has the operator switch the consumers when the description says "lag 0". A
// partition without a leader may have unread records.
func TestAGroupWithAnUnknownLagDoesNotShowLagZero(t *testing.T) {
	var out strings.Builder
	s := &session.Session{Options: &session.Options{}, Out: &out}
	showGroup(s, client.GroupDetail{Group: "shop", TotalLag: -1, Unknown: 1, Partitions: []client.PartitionLag{
		{Topic: "orders", Committed: 5, End: 5},
		{Topic: "orders", Partition: 1, Committed: 3, End: -1, Lag: -1, Error: "LEADER_NOT_AVAILABLE"},
	}})
	if strings.Contains(out.String(), "lag 0") || !strings.Contains(out.String(), "lag unknown") {
		t.Error(out.String())
	}
}
