package client

import (
	"errors"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/cluster/adminapi"
)

// tagsWith returns one tagged field, or none for an empty text.
func tagsWith(tag uint32, text string) (tags kmsg.Tags) {
	if text != "" {
		tags.Set(tag, []byte(text))
	}
	return tags
}

func TestSuperOnlyComesFromTheField(t *testing.T) {
	for _, c := range []struct {
		field, message string
		want           bool
	}{
		{"true", "other words", true},
		{"false", "Only a super user may", false},
		{"", "Only super users, and users with an ACL", false},
	} {
		err := changeError(kerr.ClusterAuthorizationFailed.Code, &c.message, new(tagsWith(adminapi.SuperOnlyTag, c.field)))
		if errors.As(err, new(SuperOnly)) != c.want || !errors.Is(err, kerr.ClusterAuthorizationFailed) {
			t.Errorf("%+v: %#v", c, err)
		}
	}
}

func TestObstaclesComeFromTheField(t *testing.T) {
	for _, c := range []struct {
		notes     []string
		obstacles []adminapi.Obstacle
		want      []string
	}{
		{[]string{"b is late", "general"}, []adminapi.Obstacle{{Topic: "b", Note: "b is late"}, {Topic: "a", Note: "cut off"}}, []string{"general", "cut off"}},
	} {
		var l Link
		l.Notes, l.Obstacles = c.notes, c.obstacles
		if got := l.PromotionNotes([]string{"a"}); !slices.Equal(got, c.want) {
			t.Errorf("%+v: %q", c, got)
		}
	}
}
