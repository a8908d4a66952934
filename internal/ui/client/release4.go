package client

import (
	"strings"

	"github.com/chronik-go/chronik/internal/cluster/metadata"
)

// Commands read fields, never messages. Nodes of release 0.4.0 lack some of those fields, and their
// messages can't change any more. This file makes the fields from them, for answers without the
// field. objformat.Usage.Answering does the same for the bucket.

// undecidedIn stands in for metadata.UndecidedTag.
func undecidedIn(message string) string {
	_, changes, _ := strings.Cut(message, "; undecided changes: ")
	return changes
}

// superOnlyIn stands in for auth.SuperOnlyTag.
func superOnlyIn(message string) bool { return strings.HasPrefix(message, "Only a super user") }

// obstaclesIn stands in for metadata.LinkStatus.Obstacles.
func obstaclesIn(notes []string) (all []metadata.Obstacle) {
	for _, note := range notes {
		if rest, ok := strings.CutPrefix(note, "the promotion of "); ok {
			topic, _, _ := strings.Cut(rest, " ")
			all = append(all, metadata.Obstacle{Topic: topic, Note: note})
		}
	}
	return all
}
