package clusterfile

import (
	"fmt"
	"strings"
	"testing"
)

func lines(count int, format string) string {
	var text strings.Builder
	for i := range count {
		fmt.Fprintf(&text, format, i)
	}
	return text.String()
}

func TestAFileBeyondALimitIsRejectedWithOneMessage(t *testing.T) {
	topics := "x-topics: &all [" + lines(3000, "t%d,") + "]\n"
	for want, text := range map[string]string{
		"more than 200000 ACLs": topics + "acls:\n" + lines(3000, "- {principal: u%d, allow: read, topic: *all}\n"),
		"more than 1000 keys":   "topics:\n- name: a\n  configs:\n" + lines(1001, "    k%d: 1\n"),
		"anchors repeat":        topics + "policies:\n" + lines(3000, "- {prefix: p%d, protect: *all}\n"),
	} {
		_, err := Parse([]Source{{Path: "f", Text: []byte(text)}}, Secrets{})
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("want %q, got %.300v", want, err)
		}
	}
}

func TestAnchorsMayRepeatWhatAClusterTakes(t *testing.T) {
	text := "x-topics: &all [" + lines(100, "t%d,") + "]\nacls:\n" + lines(1000, "- {principal: u%d, allow: read, topic: *all}\n")
	file, err := Parse([]Source{{Path: "f", Text: []byte(text)}}, Secrets{})
	if err != nil || len(file.acls) != 100_000 {
		t.Errorf("%d ACLs, %v", len(file.acls), err)
	}
}
