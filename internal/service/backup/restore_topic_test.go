package backup

import (
	"testing"
	"time"
	"uuid"

	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/storage/objformat"
)

func TestARestoreThatWouldLackItsRecordsIsRefused(t *testing.T) {
	with := func(name, value string) adminapi.BucketCommand {
		return adminapi.BucketCommand{Configs: map[string]string{name: value}}
	}
	tiered, local := objformat.Pin{Bytes: 1, Tiered: true}, objformat.Pin{Bytes: 1}
	for name, c := range map[string]struct {
		cmd     adminapi.BucketCommand
		pin     objformat.Pin
		refusal string
	}{
		"an empty topic of a backup":  {adminapi.BucketCommand{From: "b"}, objformat.Pin{}, ""},
		"an empty newest state":       {adminapi.BucketCommand{From: objformat.Newest}, objformat.Pin{}, "no records"},
		"the newest state":            {adminapi.BucketCommand{From: objformat.Newest}, tiered, ""},
		"tiering is left on":          {with(config.RemoteEnable, "true"), tiered, ""},
		"tiering is turned off":       {with(config.RemoteEnable, "false"), tiered, "stays tiered"},
		"a tiered topic is compacted": {with("cleanup.policy", "delete,compact"), tiered, "stays tiered"},
		"another topic is compacted":  {with("cleanup.policy", "compact"), local, ""},
	} {
		if err := checkRestore(c.cmd, []objformat.Pin{{}, c.pin}); !says(err, c.refusal) {
			t.Errorf("%s: %v, want %q", name, err, c.refusal)
		}
	}
}

func TestADeletedTopicIsRestoredOnlyIfItsNameIsUnambiguous(t *testing.T) {
	deleted := func(id byte, name string, after time.Duration) objformat.Deleted {
		return objformat.Deleted{Topic: objformat.Topic{ID: uuid.UUID{id}, Name: name}, At: noon.Add(after)}
	}
	all := []objformat.Deleted{
		deleted(1, "once", 1), deleted(1, "once", 2),
		deleted(2, "twice", 1), deleted(3, "twice", 2),
		deleted(4, "again", 0), deleted(5, "again", 1),
		deleted(6, "old", 0),
		deleted(7, "", 1),
	}
	for asked, c := range map[string]struct {
		id      byte
		refusal string
	}{
		"once":                {1, ""},
		"twice":               {0, "several topics named twice"},
		uuid.UUID{3}.String(): {3, ""},
		"again":               {5, ""},
		"old":                 {0, "no tiered topic"},
		uuid.UUID{7}.String(): {0, "no tiered topic"},
	} {
		got, err := chooseDeleted(all, asked, noon)
		if got.ID != (uuid.UUID{c.id}) || !says(err, c.refusal) {
			t.Errorf("%s: %v and %v, want id %d and %q", asked, got.ID, err, c.id, c.refusal)
		}
	}
}
