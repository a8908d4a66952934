package cli

import (
	"strings"
	"testing"
	"time"
)

// exchange is a command, whose arguments are separated by spaces, and what it must answer.
type exchange struct {
	command string
	code    int
	out     string // the words of its output; * stands for any
	says    string // a part of its standard error
}

func converse(t *testing.T, all ...exchange) {
	t.Helper()
	for _, x := range all {
		code, out, errs := chronik(t, "", strings.Fields(x.command)...)
		if code != x.code || x.out != "*" && strings.Join(strings.Fields(out), " ") != x.out || !strings.Contains(errs, x.says) {
			t.Errorf("%s: code %d\n%s%s", x.command, code, out, errs)
		}
	}
}

func TestConsumeSelectsRecords(t *testing.T) {
	beside(t)
	single(t)
	for _, created := range []bool{true, false} {
		if code, _, errs := chronik(t, "n=1\nn=20\nn=3\n", "produce", "t", "-p", "0"); code != 0 || strings.Contains(errs, "was created") != created {
			t.Fatalf("code %d: %s", code, errs)
		}
	}
	converse(t,
		exchange{"consume t --where n>2 -n 3", 0, "n=20 n=3 n=20", "the expression n > 2"},
		exchange{"consume t --where m>2 -e", 0, "", "has m."},
		exchange{"consume t --from 1 --until 3", 0, "n=20 n=3", ""},
		exchange{"consume t --until -1 --where n==3 --isolation committed", 0, "n=3", ""},
		exchange{"consume t --from 5 --until 99", 0, "n=3", "lies beyond"},
		exchange{"consume t --until 7d", 0, "", "no records from start until 7d"},
		exchange{"consume t --until 3 -g g", 1, "", "--until can't"},
		exchange{"consume t --where x --share g", 1, "", "--where can't"},
		exchange{"consume t -o -5", 1, "", "--from -5"})
}

func TestPatternsChooseTopics(t *testing.T) {
	beside(t)
	single(t)
	converse(t,
		exchange{"topic create a.1 ab1 _own -p 1", 0, "", ""},
		exchange{"topic create a.1 b -p 1 --if-not-exists", 0, "", "a.1 exists, and stays as it is\nb created"},
		exchange{"topic delete a* --execute", 1, "", "--match"},
		exchange{"topic delete a* --match", 1, "*", "nothing was changed"},
		exchange{"topic delete z* --match --execute", 0, "", "nothing matches z*"})
	if out := must(t, "", "topic", "list", "a.?"); !strings.Contains(out, "a.1") || strings.Count(out, "\n") != 2 {
		t.Errorf("a pattern lists\n%s", out)
	}
	must(t, "", "topic", "delete", "--match", "*", "a*", "--execute")
	if out := must(t, "", "topic", "list"); !strings.Contains(out, "_own") || strings.Count(out, "\n") != 2 {
		t.Errorf("these are left:\n%s", out)
	}
}

func TestAGroupTakesOffsetsFromElsewhere(t *testing.T) {
	beside(t)
	single(t)
	must(t, "", "topic", "create", "t", "-p", "2")
	must(t, "a\nb\nc\n", "produce", "t", "-p", "1")
	must(t, "t,0,0\nt,1,2\n", "group", "seek", "old", "--to-file", "-", "--execute")
	must(t, "", "group", "seek", "new/group", "--to-group", "old", "--execute")
	for _, form := range []string{"table", "json"} {
		must(t, must(t, "", "group", "offsets", "old", "-o", form), "group", "seek", "new/"+form, "--to-file", "-", "--execute")
	}
	for _, group := range []string{"new/group", "new/table", "new/json"} {
		converse(t, exchange{"group seek " + group + " --to-group old -p 1", 1, "TOPIC PARTITION FROM TO t 1 2 2", "nothing was changed"})
	}
	if code, _, errs := chronik(t, "t,1,4", "group", "seek", "old", "--to-file", "-", "--execute"); code != 1 || !strings.Contains(errs, "beyond the end") {
		t.Errorf("code %d: %s", code, errs)
	}
	converse(t, exchange{"group seek old --to-group nobody", 1, "", "group nobody"})
	// Groups can't be listed until all partitions of the offsets are loaded.
	for end := time.Now().Add(bound); time.Now().Before(end); time.Sleep(20 * time.Millisecond) {
		if code, _, _ := chronik(t, "", "group", "list"); code == 0 {
			break
		}
	}
	converse(t,
		exchange{"group delete --match new* --execute", 0, "", "new/group deleted\nnew/json deleted\nnew/table deleted"},
		exchange{"group list n* -o json", 0, "[]", ""},
		exchange{"group delete old --execute", 0, "", "old deleted"})
}
