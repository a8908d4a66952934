package client

import (
	"strings"

	"github.com/chronik-go/chronik/internal/cluster/adminapi"
)

// Commands read structured fields of responses, and never parse message texts. Nodes of release 0.4.0 lack some of
// those fields, but their message texts can't change any more. So this file derives the missing fields from the texts.
// adminapi.BucketUsage.Answering does the same for object storage.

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
