package client

import (
	"strings"

	"github.com/chronik-go/chronik/internal/cluster/adminapi"
)

// Commands read fields, never messages. Nodes of release 0.4.0 lack some of those fields, and their
// messages can't change any more. This file makes the fields from them, for answers without the
// field. adminapi.BucketUsage.Answering does the same for the bucket.

// undecidedIn stands in for adminapi.UndecidedTag.
func undecidedIn(message string) string {
	_, changes, _ := strings.Cut(message, "; undecided changes: ")
	return changes
}

// superOnlyIn stands in for adminapi.SuperOnlyTag.
func superOnlyIn(message string) bool { return strings.HasPrefix(message, "Only a super user") }

// obstaclesIn stands in for adminapi.LinkStatus.Obstacles.
func obstaclesIn(notes []string) (all []adminapi.Obstacle) {
	for _, note := range notes {
		if rest, ok := strings.CutPrefix(note, "the promotion of "); ok {
			topic, _, _ := strings.Cut(rest, " ")
			all = append(all, adminapi.Obstacle{Topic: topic, Note: note})
		}
	}
	return all
}
