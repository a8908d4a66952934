package main

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// folder writes the directory of a client, and returns its program.
func folder(t *testing.T, manifest, script string) *program {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "fake")
	if err := os.Mkdir(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	for name, text := range map[string]string{"client.json": manifest, "run": "#!/bin/sh\n" + script} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	p, err := readManifest(filepath.Join(dir, "client.json"))
	if err != nil {
		t.Fatal(err)
	}
	return p
}

const oneCase = `{"toolchain": ["sh"], "clients": [{"name": "fake", "cases": ["admin"]}], "timeout_seconds": 60}`

// execIt runs the script of a program without a cluster.
func execIt(t *testing.T, ctx context.Context, p *program, ci bool) row {
	t.Helper()
	p.got, p.outcome = p.exec(ctx, options{dir: t.TempDir(), cache: t.TempDir()}, "", nil)
	return p.evaluate(p.Clients[0], ci)
}

func TestWhatAProgramPrintsIsComparedWithItsManifest(t *testing.T) {
	say := func(name, result, detail string) string {
		return `echo '{"client":"fake","version":"1","case":"` + name + `","result":"` + result + `","detail":"` + detail + "\"}'\n"
	}
	for name, c := range map[string]struct {
		script, result, why string
		ci                  bool
	}{
		"all is well":              {say("admin", "ok", ""), "ok", "", true},
		"a failed case":            {say("admin", "failed", "no such thing"), "FAILED", "admin: no such thing", false},
		"a case that is missing":   {"", "FAILED", "admin: not reported", false},
		"a case twice":             {say("admin", "ok", "") + say("admin", "ok", ""), "FAILED", "twice", false},
		"a case nobody expects":    {say("admin", "ok", "") + say("more", "ok", ""), "FAILED", "more: not among", false},
		"a result that is none":    {say("admin", "fine", ""), "FAILED", `result "fine"`, false},
		"unsupported":              {say("admin", "unsupported", "no admin"), "ok", "", true},
		"unsupported, but not why": {say("admin", "unsupported", ""), "FAILED", "without a reason", false},
		"dead after its cases":     {say("admin", "ok", "") + "echo help >&2; exit 3", "FAILED", "help", false},
		"a log on standard output": {"echo hello\n" + say("admin", "ok", ""), "FAILED", "hello", false},
		"half a line":              {say("admin", "ok", "") + "printf '{'", "FAILED", "does not end", false},
		"too much":                 {"yes | head -c 300000 | tr -d '\\n'", "FAILED", "more than", false},
		"cannot run":               {"echo no network >&2; exit 77", "skipped", "no network", false},
		"cannot run, but should":   {"echo no network >&2; exit 77", "FAILED", "no network", true},
		"two versions of one":      {say("admin", "ok", "") + strings.ReplaceAll(say("admin", "ok", ""), `"1"`, `"2"`), "FAILED", "version", false},
		"a child that outlives it": {say("admin", "ok", "") + "sleep 1000 &\n", "FAILED", "left processes", false},
	} {
		t.Run(name, func(t *testing.T) {
			if strings.Contains(c.script, "&\n") { // the whole linger has to pass
				defer func(was time.Duration) { linger = was }(linger)
				linger = time.Second
			}
			r := execIt(t, t.Context(), folder(t, oneCase, c.script), c.ci)
			why := strings.Join(append(r.failures, r.skipped), "\n")
			if r.result() != c.result || !strings.Contains(why, c.why) {
				t.Errorf("%s: %q; want %s: %q", r.result(), why, c.result, c.why)
			}
		})
	}
}

func TestBriefRunsLeaveOutWhatTakesLong(t *testing.T) {
	some := folder(t, `{"toolchain": ["sh"], "clients": [{"name": "a", "cases": ["admin", "transactions"]}, {"name": "b", "cases": ["exactly-once"]}], "timeout_seconds": 1}`, "")
	none := folder(t, `{"toolchain": ["sh"], "clients": [{"name": "c", "cases": ["from-kafka"]}], "timeout_seconds": 1}`, "")
	left := shorten([]*program{none, some})
	if len(left) != 1 || left[0] != some || len(some.Clients) != 1 || strings.Join(some.cases(), " ") != "admin" {
		t.Errorf("left are %d programs, of the second %v", len(left), some.Clients)
	}
}

func TestAProgramThatHangsIsEnded(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	began := filepath.Join(t.TempDir(), "began")
	go func() {
		defer cancel()
		for end := time.Now().Add(time.Minute); time.Now().Before(end); time.Sleep(10 * time.Millisecond) {
			if _, err := os.Stat(began); err == nil {
				return
			}
		}
	}()
	r := execIt(t, ctx, folder(t, oneCase, "echo waiting >&2; touch "+began+"; sleep 1000"), false)
	if why := strings.Join(r.failures, "\n"); !strings.Contains(why, "did not end in time") || !strings.Contains(why, "waiting") {
		t.Errorf("a program that hangs: %q", why)
	}
}

func TestAMissingToolchainIsASkipUnlessItShouldBeThere(t *testing.T) {
	const none = "no-such-command-1"
	if o := missing([]string{"sh", none + "|sh"}, nil); o != nil {
		t.Errorf("one of two commands is enough: %+v", o)
	}
	if o := missing([]string{"sh", none}, []string{"sh"}); o == nil || !o.skipped {
		t.Errorf("a missing command: %+v", o)
	}
	if o := missing([]string{none}, []string{none}); o == nil || o.skipped {
		t.Errorf("a missing command that CI says is there: %+v", o)
	}
	p := folder(t, strings.Replace(oneCase, `"sh"`, `"`+none+`"`, 1), "")
	p.outcome = missing(p.Toolchain, nil)
	if r := p.evaluate(p.Clients[0], true); r.result() != "skipped" {
		t.Errorf("a missing toolchain in CI: %s %q", r.result(), r.failures)
	}
}

func TestProgramsKeepToTheirSlots(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var programs []*program
		for i := range 9 {
			programs = append(programs, &program{manifest: manifest{Alone: i%4 == 3}})
		}

		var running, ran atomic.Int32
		inSlots(3, programs, func(p *program) {
			running.Add(1)
			time.Sleep(time.Second) // The fake clock advances only once all that can start have started.
			if n := running.Load(); n > 3 || (p.Alone && n > 1) {
				t.Errorf("%d programs ran in 3 slots, of which one has alone=%v", n, p.Alone)
			}

			time.Sleep(time.Second)
			running.Add(-1)
			ran.Add(1)
		})

		if ran.Load() != 9 {
			t.Errorf("%d programs of 9 ran", ran.Load())
		}
	})
}

func TestTheTableGoesBetweenItsMarkers(t *testing.T) {
	path := filepath.Join(t.TempDir(), "doc.md")
	tab := newTable([]row{{client: "b", version: "2", ok: 1, cases: 2, notes: []string{"admin (none | at all)"}}, {client: "a", skipped: "no java"}})
	if err := os.WriteFile(path, []byte("# x\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	if err := tab.writeInto(path); err == nil {
		t.Error("a file without markers takes the table")
	}
	if err := os.WriteFile(path, []byte("before\n"+beginMark+"\nold\n"+endMark+"\nafter\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	for range 2 { // the second writing replaces the first
		if err := tab.writeInto(path); err != nil {
			t.Fatal(err)
		}
	}
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	got := string(b)
	for _, want := range []string{"before\n", "\nafter\n", `| b | 2 | 1/2 |  | admin (none \| at all) |`, "| a |  | 0/0 |  | skipped: no java |"} {
		if strings.Count(got, want) != 1 {
			t.Errorf("%q is there %d times in\n%s", want, strings.Count(got, want), got)
		}
	}
	if strings.Contains(got, "old") || strings.Index(got, "| a |") > strings.Index(got, "| b |") {
		t.Errorf("not the table:\n%s", got)
	}
}

func TestTheTableNamesEachLimitOnceAndNoCase(t *testing.T) {
	p := &program{manifest: manifest{Clients: []client{{Name: "a", Cases: []string{"admin", "transactions"}}}}}
	p.got = []line{
		{Client: "a", Case: "admin", Result: "ok", Detail: "cannot delete groups"},
		{Client: "a", Case: "transactions", Result: "unsupported", Detail: "no transactional producer"},
	}
	plain, overTLS := p.evaluate(p.Clients[0], true), p.evaluate(p.Clients[0], true)
	got := newTable(withLogins([]row{plain}, []row{overTLS})).markdown()
	if want := "| cannot delete groups; no transactional producer |\n"; !strings.HasSuffix(got, want) {
		t.Errorf("the table does not end with %q:\n%s", want, got)
	}
}

func TestEveryFolderOfTheMatrixHasAScript(t *testing.T) {
	programs, err := discover(".", "")
	if err != nil {
		t.Fatal(err)
	}
	for _, p := range programs {
		if st, err := os.Stat(filepath.Join(p.dir, "run")); err != nil || st.Mode()&0o111 == 0 {
			t.Errorf("%s: run is not an executable: %v", p.name, err)
		}
	}
}

func TestRunsOverTLSAreCountedWithTheClientsRow(t *testing.T) {
	p := &program{
		manifest: manifest{
			Login: "PLAIN", LoginClients: []string{"b"},
			Clients: []client{{Name: "a", Cases: []string{"admin"}}, {Name: "b", Cases: []string{"admin"}}},
		},
	}
	q := p.loggingIn()
	q.got = []line{
		{Client: "b", Version: "1", Case: "create-topic", Result: "ok"},
		{Client: "b", Version: "1", Case: "session", Result: "failed", Detail: "no end"},
	}
	rows := withLogins([]row{{client: "a", ok: 1, cases: 1}, {client: "b", ok: 1, cases: 1}}, []row{q.evaluate(q.Clients[0], true)})
	if len(rows) != 2 || len(q.Clients) != 1 || rows[0].login != "" || rows[0].failed() {
		t.Errorf("a client without a login: %+v", rows)
	}
	if r := rows[1]; r.login != "PLAIN, 1/5" || r.cases != 1 || !r.failed() || !strings.Contains(r.failures[0], "over TLS, session: no end") {
		t.Errorf("a client whose login failed: %+v", r)
	}
	p.outcome = &outcome{skipped: true}
	if p.loggingIn() != nil {
		t.Error("a program that cannot run shall run over TLS")
	}
}
