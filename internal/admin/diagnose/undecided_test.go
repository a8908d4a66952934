package diagnose

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/cluster/adminapi"
)

func TestUndecidedChangesComeFromTheField(t *testing.T) {
	for _, c := range []struct{ field, message, want string }{
		{`["a","b"]`, "other words", "a, b"},
		{`null`, "no leader; undecided changes: a", ""},
		{"", "no leader", ""},
	} {
		resp := &kmsg.DescribeQuorumResponse{ErrorMessage: &c.message, UnknownTags: tagsWith(adminapi.UndecidedTag, c.field)}
		if got := undecidedOf(resp); got != c.want {
			t.Errorf("%+v: %q", c, got)
		}
	}
}

// tagsWith returns one tagged field, or none for an empty text.
func tagsWith(tag uint32, text string) (tags kmsg.Tags) {
	if text != "" {
		tags.Set(tag, []byte(text))
	}
	return tags
}
