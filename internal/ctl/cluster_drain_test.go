package ctl

import (
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
)

// Internal topics can't be deleted, and the node stays in use even if the other topics are.
func TestADrainDoesNotAdviseToDeleteInternalTopics(t *testing.T) {
	lost := []kadm.PartitionDetail{{Topic: "__consumer_offsets"}, {Topic: "orders"}}
	text := withoutMajority(2, lost, true).Error()
	if strings.Contains(text, "topic delete") || !strings.Contains(text, "restore a backup") {
		t.Error(text)
	}
}
