package tier

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/chronik-go/chronik/internal/storage/objformat"
)

func TestOnlyTheOwnerUsesTheBucket(t *testing.T) {
	us := objformat.Owner{Epoch: 2, Cluster: "us"}
	them := objformat.Owner{Epoch: 3, Cluster: "them"}
	for name, c := range map[string]struct {
		ownership
		want   error
		advice string
	}{
		"the owner":                   {ownership{owner: us, claimed: true}, nil, ""},
		"a new cluster":               {ownership{}, ErrUnclaimed, ""},
		"a claim not yet committed":   {ownership{owner: us}, ErrUnclaimed, ""},
		"another cluster's bucket":    {ownership{owner: them}, ErrForeign, "another prefix"},
		"a bucket that is taken over": {ownership{owner: them, claimed: true}, ErrForeign, "must stop"},
		"an empty bucket":             {ownership{claimed: true}, errOtherBucket, ""},
		"two claims of one epoch": {
			ownership{owner: objformat.Owner{Epoch: 2, Cluster: "us and them"}, claimed: true}, ErrForeign, "",
		},
		"a copy has run": {
			ownership{owner: us, claimed: true, marks: []string{"copied-2"}}, errCopied, "owner/copied-2",
		},
		"an excluded node": {
			ownership{owner: us, claimed: true, incarnation: 10, marks: []string{"recovered-2-a"}}, errRecovered, "owner/recovered-2-a",
		},
		"the recovered cluster":              {ownership{owner: us, claimed: true, incarnation: 10, marks: []string{"recovered-2-0"}}, nil, ""},
		"an earlier owner was recovered":     {ownership{owner: us, claimed: true, marks: []string{"recovered-1-0"}}, nil, ""},
		"a copy of an earlier owner has run": {ownership{owner: us, claimed: true, marks: []string{"copied-1"}}, nil, ""},
	} {
		c.cluster = "us"
		err := checkOwner(c.ownership)
		if !errors.Is(err, c.want) || err != nil && !strings.Contains(err.Error(), c.advice) {
			t.Errorf("%s: %v, want %v with %q", name, err, c.want, c.advice)
		}
	}
}

func TestACopyRunsIfItsMarkHasReplacedThisOne(t *testing.T) {
	const own, sameDir, otherDir = "a-1", "a-2", "b-1"
	for name, c := range map[string]struct {
		marks   []string
		written bool
		want    presenceAction
		others  []string
	}{
		"the first start":              {nil, false, writeMark, nil},
		"a restart":                    {[]string{sameDir}, false, writeMark, []string{sameDir}},
		"nothing has changed":          {[]string{own, otherDir}, true, keepMark, nil},
		"a write that seemed to fail":  {[]string{own}, false, keepMark, nil},
		"a predecessor's late write":   {[]string{own, sameDir}, true, keepMark, []string{sameDir}},
		"the mark was deleted by hand": {[]string{otherDir}, true, writeMark, nil},
		"another mark has replaced it": {[]string{sameDir, otherDir}, true, reportCopy, []string{sameDir}},
	} {
		got, others := decidePresence(c.marks, "a-", own, c.written)
		if got != c.want || !slices.Equal(others, c.others) {
			t.Errorf("%s: action %d with %q, want %d with %q", name, got, others, c.want, c.others)
		}
	}
}
