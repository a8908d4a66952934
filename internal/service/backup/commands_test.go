package backup

import (
	"slices"
	"strings"
	"testing"

	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/storage/objformat"
)

// says reports whether err contains a text or, if that is empty, whether err is nil.
func says(err error, text string) bool {
	if err == nil {
		return text == ""
	}
	return text != "" && strings.Contains(err.Error(), text)
}

func TestANewBackupReplacesOnlyFailedOnes(t *testing.T) {
	failed := byUser(2, objformat.Failed)
	for name, c := range map[string]struct {
		name          string
		all, replaced backups
		refusal       string
	}{
		"a new name":             {"new", backups{failed}, nil, ""},
		"that of a failed one":   {"mine", backups{bySchedule(3, objformat.Failed), failed}, backups{failed}, ""},
		"that of a complete one": {"mine", backups{failed, byUser(1, objformat.Done)}, nil, "exists"},
		"that of a running one":  {"mine", backups{byUser(1, objformat.Begun)}, nil, "exists"},
		"a scheduled name":       {"scheduled-x", nil, nil, "by itself"},
		"an invalid name":        {"a.b", nil, nil, "can't be named"},
		"too many":               {"new", make(backups, maxBackups), nil, "delete some"},
	} {
		replaced, err := decideCreate(c.name, c.all)
		if !slices.Equal(replaced, c.replaced) || !says(err, c.refusal) {
			t.Errorf("%s: %v and %v, want %v and %q", name, replaced, err, c.replaced, c.refusal)
		}
	}
}

func TestACommandDeletesOnlyTheBackupsThatItNames(t *testing.T) {
	mine := backups{byUser(2, objformat.Failed), byUser(1, objformat.Done)}
	all := append(backups{bySchedule(3, objformat.Done)}, mine...)
	for name, c := range map[string]struct {
		cmd     adminapi.BucketCommand
		deleted backups
		refusal string
	}{
		"all with the name": {adminapi.BucketCommand{Delete: "mine"}, mine, ""},
		"an unknown name":   {adminapi.BucketCommand{Delete: "min"}, nil, "no backup named"},
		"two names":         {adminapi.BucketCommand{Create: "mi", Delete: "ne"}, nil, "two commands"},
	} {
		deleted, err := decideDelete(c.cmd, all)
		if !slices.Equal(deleted, c.deleted) || !says(err, c.refusal) {
			t.Errorf("%s: %v and %v, want %v and %q", name, deleted, err, c.deleted, c.refusal)
		}
	}
}
