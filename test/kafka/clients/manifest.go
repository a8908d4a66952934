package main

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// standardCases are the cases of every client whose manifest does not list its own.
var standardCases = []string{"create-topic", "produce-none", "produce-gzip", "produce-snappy", "produce-lz4", "produce-zstd",
	"group", "commit", "seek-time", "gaps", "list-offsets", "admin", "large", "records", "transactions"}

// longCases are left out by -brief.
var longCases = []string{"transactions", "exactly-once", "from-kafka", "to-kafka", "back-to-kafka",
	"queue-one-address", "queue-ordered", "queue-forbidden", "share-groups-tool",
	"scale-out", "rolling-restart", "static-instances", "switch-protocol", "streams-tool"}

// serializerCases are left out by -brief too, because their clients take long to install.
var serializerCases = []string{"avro", "json-schema", "protobuf", "refusals"}

// codecCase is the prefix of the cases whose records the runner checks on the disks.
const codecCase = "produce-"

// manifest is the content of a client.json.
type manifest struct {
	Toolchain      []string `json:"toolchain"` // required commands; a|b requires one of the two
	Clients        []client `json:"clients"`
	TimeoutSeconds int      `json:"timeout_seconds"`
	Alone          bool     `json:"alone"`         // it runs by itself, so only its own kills affect it
	Login          string   `json:"login"`         // SASL mechanism of the run over TLS; empty for none
	LoginClients   []string `json:"login_clients"` // clients of that run; empty for all
	LogsInAgain    bool     `json:"logs_in_again"` // on the same connection, before the session ends (KIP-368); others reconnect
	Registry       bool     `json:"registry"`      // it has one run, with the schema registry
}

type client struct {
	Name  string   `json:"name"`
	Cases []string `json:"cases"` // empty for standardCases
	More  []string `json:"more"`  // cases in addition to these
}

// program is a directory with a manifest and a run script, and the result of running it.
type program struct {
	manifest
	name, dir string
	round     string // in another run than the first, a suffix for the names of topics and groups
	overTLS   bool
	outcome   *outcome // nil unless the program as a whole failed or was skipped
	got       []line
	took      time.Duration
}

// outcome says why a program as a whole failed or was skipped.
type outcome struct {
	skipped    bool
	installing bool // it could not be installed
	why        string
}

// prefix returns the prefix of the topics of one of the program's clients.
func (p *program) prefix(c client) string {
	if len(p.Clients) == 1 {
		return p.name + p.round
	}
	return p.name + p.round + "." + c.Name
}

// discover finds the programs below root: the directories with a client.json.
func discover(root, only string) ([]*program, error) {
	var wanted []string
	if only != "" {
		wanted = strings.Split(only, ",")
	}
	var out []*program
	err := filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() || d.Name() != "client.json" {
			return err
		}
		p, err := readManifest(path)
		if err != nil {
			return err
		}
		if i := slices.IndexFunc(out, func(o *program) bool { return o.name == p.name }); i >= 0 {
			return fmt.Errorf("%s: %s has the same name", path, out[i].dir)
		}
		out = append(out, p)
		return nil
	})
	if err != nil {
		return nil, err
	}
	for _, w := range wanted {
		if !slices.ContainsFunc(out, func(p *program) bool { return p.name == w }) {
			return nil, fmt.Errorf("-only: there is no client %q below %s", w, root)
		}
	}
	if wanted != nil {
		out = slices.DeleteFunc(out, func(p *program) bool { return !slices.Contains(wanted, p.name) })
	}
	if len(out) == 0 {
		return nil, fmt.Errorf("there is no client.json below %s", root)
	}
	return out, nil
}

func readManifest(path string) (*program, error) {
	b, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	dir, err := filepath.Abs(filepath.Dir(path))
	if err != nil {
		return nil, err
	}
	p := &program{dir: dir, name: filepath.Base(dir)}
	d := json.NewDecoder(bytes.NewReader(b))
	d.DisallowUnknownFields()
	if err := d.Decode(&p.manifest); err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	if len(p.Toolchain) == 0 || len(p.Clients) == 0 || p.TimeoutSeconds < 1 {
		return nil, fmt.Errorf("%s: toolchain, clients and timeout_seconds are needed", path)
	}
	seen := map[string]bool{}
	for i, c := range p.Clients {
		if c.Name == "" || seen[c.Name] {
			return nil, fmt.Errorf("%s: every client needs a name of its own", path)
		}
		seen[c.Name] = true
		if len(c.Cases) == 0 {
			p.Clients[i].Cases = standardCases
		}
		p.Clients[i].Cases = slices.Concat(p.Clients[i].Cases, c.More)
	}
	return p, nil
}

// shorten removes longCases, and returns the programs that have others.
func shorten(programs []*program) []*program {
	var out []*program
	for _, p := range programs {
		for i, c := range p.Clients {
			p.Clients[i].Cases = slices.DeleteFunc(slices.Clone(c.Cases), func(name string) bool {
				return slices.Contains(longCases, name) || slices.Contains(serializerCases, name)
			})
		}
		p.Clients = slices.DeleteFunc(p.Clients, func(c client) bool { return len(c.Cases) == 0 })
		if len(p.Clients) > 0 {
			out = append(out, p)
		}
	}
	return out
}

// missing returns nil if every command is on the PATH. Otherwise the program is skipped, or fails
// if the command is required.
func missing(toolchain, required []string) *outcome {
	for _, t := range toolchain {
		names := strings.Split(t, "|")
		if slices.ContainsFunc(names, func(n string) bool { _, err := exec.LookPath(n); return err == nil }) {
			continue
		}
		o := &outcome{skipped: true, why: fmt.Sprintf("%s is not on the PATH", strings.Join(names, " or "))}
		if slices.ContainsFunc(names, func(n string) bool { return slices.Contains(required, n) }) {
			o.skipped, o.why = false, o.why+", but CHRONIK_CI_TOOLCHAINS says that it is there"
		}
		return o
	}
	return nil
}

// byTime returns the programs, those with the longest time limits first.
func byTime(programs []*program) []*program {
	out := slices.Clone(programs)
	slices.SortStableFunc(out, func(a, b *program) int { return cmp.Compare(b.TimeoutSeconds, a.TimeoutSeconds) })
	return out
}

// cases returns the names of the cases of all clients of the program.
func (p *program) cases() []string {
	var all []string
	for _, c := range p.Clients {
		for _, name := range c.Cases {
			if !slices.Contains(all, name) {
				all = append(all, name)
			}
		}
	}
	return all
}
