package cli

import (
	"strings"
	"testing"
)

func TestOffsetsAreDeletedForOneTopic(t *testing.T) {
	single(t)
	must(t, "", "topic", "create", "old", "kept", "-p", "2")
	must(t, "", "group", "seek", "g", "--to", "start", "-t", "old,kept", "--execute")
	for args, says := range map[string]string{
		"g -t old": "--execute", "g --execute": "name one topic", "g -t old -t kept --execute": "name one topic",
		"g -t olt --execute": `topic "olt"`, "h -t old --execute": `group "h"`,
	} {
		if code, _, errs := chronik(t, "", strings.Fields("group delete-offsets "+args)...); code != 1 || !strings.Contains(errs, says) {
			t.Errorf("%s: %d %s", args, code, errs)
		}
	}
	deleted := must(t, "", "group", "delete-offsets", "g", "-t", "old", "--execute")
	if out := must(t, "", "group", "offsets", "g"); strings.Contains(out, "old") || strings.Count(out, "kept") != 2 {
		t.Errorf("after the deletion:\n%s", out)
	}
	must(t, deleted, "group", "seek", "g", "--to-file", "-", "--execute")
	if out := must(t, "", "group", "offsets", "g"); strings.Count(out, "old") != 2 {
		t.Errorf("the command's output does not bring the offsets back:\n%s", out)
	}
}
