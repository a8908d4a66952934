// Package internal holds only tests. This one enforces the import layering of the packages below it.
package internal

import (
	"errors"
	"fmt"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// A folder is one row of the architecture (docs/internals/architecture.md, "Packages").
type folder struct {
	name string
	// packages has each package of the folder, and the others of the same folder that it may import. Names are
	// relative to the folder, and "." is the folder's own package.
	packages map[string][]string
}

// folders are the folders of internal/, in the order of their imports: a package may import all earlier folders.
var folders = []folder{
	{"testutil", map[string][]string{
		"docpage": nil, "freeport": nil, "leaktest": nil, "long": nil, "numbered": nil, "poll": nil, "retried": nil, "testenv": nil,
	}},
	{"base", map[string][]string{
		"budget": nil, "clock": nil, "cow": nil, "crc": nil, "defaults": nil, "flaghelp": nil, "iosched": {"vfs", "waits"},
		"inputs": nil, "loglines": nil, "patterns": nil, "printable": nil, "pseudonyms": nil,
		"netlimit": {"waits"}, "partitioner": nil, "probe": nil, "ratelog": {"clock"},
		"semaphore": {"clock", "waits"}, "socket": nil, "spool": nil,
		"throttle": nil, "uuids": nil, "version": nil, "vfs": nil, "waits": {"clock"},
	}},
	{"config", map[string][]string{".": {"charset"}, "charset": nil}},
	{"storage", map[string][]string{
		"record":           nil,
		"batchgen":         nil,
		"notation":         nil,
		"diskspace":        nil,
		"extent":           nil,
		"wal":              {"extent"},
		"segment/compact":  {"record"},
		"segment/buffer":   nil,
		"segment/files":    nil,
		"segment/index":    {"record"},
		"segment/manifest": {"segment/index"},
		"migrate":          {"record", "segment/files", "segment/manifest", "segment/index"},
		"segment/salvage":  {"record", "segment/files", "segment/manifest", "migrate"},
		"segment": {
			"extent", "record", "segment/buffer", "segment/compact", "segment/files", "segment/manifest", "segment/index",
		},
		"objstore":            nil,
		"objstore/buckettest": nil,
		"objformat":           {"objstore", "record", "segment/manifest", "segment/index"},
	}},
	{"raft", map[string][]string{
		"rpc":                  nil,
		"transport/peerpb":     nil,
		"transport":            {"transport/peerpb"},
		"remote":               {"rpc", "transport"},
		"multiraft/leadership": nil,
		"multiraft/admission":  nil,
		"multiraft/roster":     {"multiraft/leadership", "transport"},
		"multiraft/membership": nil,
		"multiraft/proposals":  {"multiraft/leadership", "multiraft/roster"},
		"multiraft/followers":  {"multiraft/leadership", "multiraft/roster", "transport"},
		"multiraft/quiet":      {"transport"},
		"multiraft/journal":    nil,
		"multiraft/lineage":    nil,
		"multiraft/caching":    {"multiraft/leadership", "multiraft/roster"},
		"multiraft/succession": {"multiraft/followers", "multiraft/leadership", "multiraft/roster"},
		"multiraft/reads":      {"multiraft/proposals", "multiraft/roster"},
		"multiraft": {
			"multiraft/admission", "multiraft/caching", "multiraft/followers", "multiraft/journal",
			"multiraft/leadership", "multiraft/lineage", "multiraft/membership", "multiraft/proposals",
			"multiraft/quiet", "multiraft/reads", "multiraft/roster", "multiraft/succession",
			"transport",
		},
	}},
	{"auth", map[string][]string{
		"audit":                 nil,
		".":                     {"audit"},
		"certs":                 nil,
		"certs/certstest":       {"certs"},
		"clientgrant":           nil,
		"jaas":                  nil,
		"kerberos":              nil,
		"kerberos/kerberostest": nil,
		"oidc":                  nil,
		"tokens":                {".", "oidc"},
		"tokens/tokenstest":     {"oidc", "tokens"},
		"quota":                 nil,
	}},
	{"cluster", map[string][]string{
		"policy":                  nil,
		"metadata":                {"policy"},
		"metadata/metadatatest":   {"metadata"},
		"adminapi":                {"metadata", "policy"},
		"gossip":                  {"metadata"},
		"placement":               nil,
		"controller/controllerpb": nil,
		"controller":              {"adminapi", "controller/controllerpb", "gossip", "metadata", "placement", "policy", "quorum"},
		"controller/bootstrap":    {"controller", "metadata"},
		"balancer":                {"controller", "gossip", "health", "metadata", "placement"},
		"expiry":                  {"adminapi", "metadata"},
		"health":                  nil,
		"quorum":                  {"metadata"},
		"timesync":                nil,
	}},
	{"partition", map[string][]string{
		"backlog":   nil,
		"share":     nil,
		"store":     nil,
		"producers": nil,
		"catchup":   {"store"},
		"integrity": {"catchup", "store"},
		"state":     {"backlog", "catchup", "integrity", "producers", "share"},
		"role":      {"backlog", "state"},
		"appender":  {"state", "store"},
		"reader":    {"integrity", "role", "state", "store"},
		".": {
			"appender", "backlog", "catchup", "integrity", "producers", "reader", "role", "share", "state", "store",
		},
		"cleaner": {"."},
		"scrub":   {".", "integrity"},
	}},
	// Package coord runs the state machines that group and txn are. It knows neither.
	{"coord", map[string][]string{
		".":                nil,
		"group/consumer":   {"."},
		"group/rebalances": nil,
		"group/share":      {"group/consumer"},
		"group/streams":    {"group/consumer"},
		"group/timelag":    nil,
		"group":            {".", "group/consumer", "group/rebalances", "group/share", "group/streams", "group/timelag"},
		"txn":              {"."},
	}},
	{"schema", map[string][]string{
		".":        nil,
		"catalog":  {"."},
		"connect":  {"."},
		"guard":    nil,
		"registry": {".", "catalog", "guard"},
		"resolver": {".", "catalog"},
	}},
	{"records", map[string][]string{
		".":        {"serde"},
		"importer": nil,
		"search":   nil,
		"serde":    nil,
	}},
	{"service", map[string][]string{
		"erasure":   nil,
		"reconcile": nil,
		"recovery":  nil,
		"tier":      nil,
		"backup":    {"tier"},
		"link":      nil,
		"link/dial": nil,
	}},
	// The server and the broker do not know each other. The node connects them.
	{"kafka", map[string][]string{
		"payload":    nil,
		"server":     {"payload"},
		"wire":       nil,
		"capacity":   nil,
		"activity":   nil,
		"proxy":      {"wire"},
		"access":     {"capacity"},
		"request":    {"access", "activity", "capacity", "payload", "proxy", "wire"},
		"sharefetch": {"access", "capacity", "payload", "proxy", "request"},
		"fetch":      {"access", "capacity", "payload", "proxy", "request", "wire"},
		"produce":    {"capacity", "proxy", "request"},
		"broker":     {"access", "activity", "capacity", "fetch", "payload", "produce", "proxy", "request", "sharefetch", "wire"},
	}},
	{"gateway", map[string][]string{".": nil}},
	{"node", map[string][]string{
		"diagnostics": nil,
		"history":     nil,
		"httpserver":  nil,
		".":           {"diagnostics", "history", "httpserver"},
		"nodetest":    {"."},
	}},
	{"daemon", map[string][]string{"kafkaenv": nil, "pod": nil, ".": {"kafkaenv"}}},
	{"sim", map[string][]string{
		"engine":  nil,
		"checks":  {"engine"},
		"clients": {"checks", "engine"},
		"faults":  {"checks", "clients", "engine"},
		"source":  {"engine"},
		".":       {"checks", "clients", "engine", "faults", "source"},
	}},
	{"admin", map[string][]string{
		"dataloss":    nil,
		"client":      {"dataloss"},
		"diagnose":    {"client"},
		"change":      {"client", "dataloss", "diagnose"},
		"clusterfile": {"change", "client", "dataloss"},
	}},
	{"ui", map[string][]string{
		"profile":    nil,
		"sso":        {"profile"},
		"bundle":     nil,
		"kafkatools": nil,
		"console":    nil,
		"procattr":   nil,
		"inspect":    nil,
		"worker":     {"procattr"},
		"session":    {"profile", "sso"},
		"recordcmd":  {"session", "worker"},
		"cli":        {"bundle", "console", "inspect", "procattr", "profile", "recordcmd", "session", "sso"},
	}},
	{"table", map[string][]string{
		"iceberg":             nil,
		"iceberg/files":       {"iceberg"},
		"iceberg/dircatalog":  {"iceberg", "iceberg/files"},
		"iceberg/restcatalog": {"iceberg", "iceberg/files"},
		"iceberg/icebergtest": {"iceberg", "iceberg/restcatalog"},

		"columns/typed":    nil,
		"columns/datafile": nil,
		"columns":          {"columns/datafile", "columns/typed"},
		"source":           nil,
		".":                {"columns", "iceberg", "source"},
		"command":          {".", "columns", "source", "iceberg", "iceberg/dircatalog", "iceberg/restcatalog"},
	}},
}

// public has the packages that other programs import, and what they may import. "." is the module's root.
var public = map[string][]string{
	".":           {"node", "config", "base/vfs"},
	"chroniktest": {"node", "config", "cluster/controller", "base/vfs", "testutil/freeport"},
}

// testOnly are the packages that only tests may import.
var testOnly = []string{
	"testutil/docpage", "testutil/freeport", "testutil/leaktest", "testutil/long", "testutil/poll", "testutil/retried", "testutil/testenv",
}

// upwardTests are the test files that may import some packages of a later folder. They check the advice that the
// command line gives for the state of real nodes, and the help of all commands.
var upwardTests = map[string][]string{
	"internal/ui/cli/docs_test.go":          {"table/command"},
	"internal/ui/cli/help_test.go":          {"table/command"},
	"internal/node/advice_test.go":          {"admin/client", "admin/diagnose"},
	"internal/node/damagestatus_test.go":    {"admin/client", "admin/diagnose"},
	"internal/node/settings_test.go":        {"admin/client", "admin/diagnose"},
	"internal/node/share_directors_test.go": {"admin/client", "admin/diagnose"},
	"internal/node/share_requeue_test.go":   {"admin/client"},
	"internal/node/share_health_test.go":    {"admin/diagnose"},
	"internal/node/degraded_test.go":        {"admin/client", "admin/diagnose"},
	"internal/node/racks_test.go":           {"admin/client", "admin/diagnose"},
}

// free are the folders outside of internal/ that may import anything.
var free = []string{"cmd", "test", "bench", "deploy"}

const listIt = "list it in folders, internal/layers_test.go"

// checkImports returns, sorted, one line for every import in the module at root that the rules forbid, and
// the packages it read.
func checkImports(root, module string) (bad []string, seen map[string]bool, err error) {
	seen = make(map[string]bool)
	fset := token.NewFileSet()
	err = filepath.WalkDir(root, func(p string, e fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		name := e.Name()
		if e.IsDir() {
			if p != root && (strings.HasPrefix(name, ".") || strings.HasPrefix(name, "_") || name == "testdata" || name == "vendor") {
				return filepath.SkipDir
			}
			return nil
		}
		if !strings.HasSuffix(name, ".go") {
			return nil
		}
		// Whatever its build tags: what is forbidden on one system is forbidden on all.
		f, err := parser.ParseFile(fset, p, nil, parser.ImportsOnly)
		if err != nil {
			return err
		}
		rel, err := filepath.Rel(root, p)
		if err != nil {
			return err
		}
		rel = filepath.ToSlash(rel)
		seen[path.Dir(rel)] = true
		for _, spec := range f.Imports {
			imp, err := strconv.Unquote(spec.Path.Value)
			if err != nil {
				return err
			}
			if strings.HasPrefix(imp, "github.com/apache/iceberg-go/") {
				bad = append(bad, fmt.Sprintf("%s imports %s: only the root package of iceberg-go is small enough", rel, imp))
			}
			to, ours := inModule(imp, module)
			if !ours {
				continue
			}
			if why := forbids(rel, to); why != "" {
				bad = append(bad, fmt.Sprintf("%s:%d imports %s: %s", rel, fset.Position(spec.Pos()).Line, imp, why))
			}
		}
		return nil
	})
	for dir := range seen {
		pkg, internal := strings.CutPrefix(dir, "internal/")
		if _, _, known := locate(pkg); internal && !known {
			bad = append(bad, fmt.Sprintf("%s: unknown package: %s", dir, listIt))
		}
	}
	slices.Sort(bad)
	return bad, seen, err
}

// inModule returns the import's folder in the module, "." for its root.
func inModule(imp, module string) (string, bool) {
	if imp == module {
		return ".", true
	}
	return strings.CutPrefix(imp, module+"/")
}

// locate returns the index in folders of a package of internal/, and the package's name within that folder.
func locate(pkg string) (row int, name string, known bool) {
	top, name, below := strings.Cut(pkg, "/")
	if !below {
		name = "."
	}
	row = slices.IndexFunc(folders, func(f folder) bool { return f.name == top })
	if row < 0 {
		return 0, "", false
	}
	_, known = folders[row].packages[name]
	return row, name, known
}

// forbids says why a file may not import the package in the directory to, or returns "". Both paths are relative to
// the module's root.
func forbids(file, to string) string {
	from := path.Dir(file)
	if top, _, _ := strings.Cut(from, "/"); slices.Contains(free, top) {
		return ""
	}
	self, fromInternal := strings.CutPrefix(from, "internal/")
	target, toInternal := strings.CutPrefix(to, "internal/")
	// Packages such as node/nodetest count as tests.
	test := strings.HasSuffix(file, "_test.go") || fromInternal && strings.HasSuffix(from, "test")
	if mayImport, ok := public[from]; ok {
		if slices.Contains(mayImport, target) || test && (to == from || slices.Contains(testOnly, target)) {
			return ""
		}
		return "a public package imports only what public lists, here " + strings.Join(mayImport, ", ")
	}
	switch {
	case from == "internal":
		return "internal itself holds no code that imports any"
	case !fromInternal && public[to] != nil:
		return "" // This is a program of a reader, such as README's.
	case !fromInternal:
		return "a folder the architecture does not name: list it in free, internal/layers_test.go, if it may import anything"
	case !toInternal:
		return "internal packages import internal packages only: not the root package, not cmd, test or bench"
	case slices.Contains(testOnly, target) && !test:
		return "only tests may import it"
	case slices.Contains(upwardTests[file], target):
		return ""
	}
	return forbidsInternal(self, target, test)
}

// forbidsInternal says why one package of internal/ may not import another, or returns "".
func forbidsInternal(self, target string, test bool) string {
	myRow, myName, selfKnown := locate(self)
	theirRow, theirName, targetKnown := locate(target)
	switch {
	case !selfKnown || !targetKnown:
		return "unknown package: " + listIt
	case theirRow < myRow:
		return ""
	case theirRow > myRow:
		return fmt.Sprintf("upward, from %s to %s: declare an interface in %s and let node plug it in",
			folders[myRow].name, folders[theirRow].name, self)
	case test || slices.Contains(folders[myRow].packages[myName], theirName):
		return "" // A test may use every neighbour.
	}
	return fmt.Sprintf("within %s, the architecture does not list this import for %s", folders[myRow].name, self)
}

// moduleRoot finds the folder of go.mod and the module's name.
func moduleRoot(t *testing.T) (root, module string) {
	t.Helper()
	dir, err := os.Getwd()
	if err != nil {
		t.Fatal(err)
	}
	for {
		b, err := os.ReadFile(filepath.Join(dir, "go.mod"))
		if err == nil {
			for line := range strings.Lines(string(b)) {
				if name, ok := strings.CutPrefix(line, "module "); ok {
					return dir, strings.TrimSpace(name)
				}
			}
			t.Fatalf("no module line in %s/go.mod", dir)
		}
		if !errors.Is(err, fs.ErrNotExist) || dir == filepath.Dir(dir) {
			t.Fatalf("no go.mod above the test: %v", err)
		}
		dir = filepath.Dir(dir)
	}
}

func TestImportsPointDownward(t *testing.T) {
	root, module := moduleRoot(t)
	bad, seen, err := checkImports(root, module)
	if err != nil {
		t.Fatal(err)
	}
	for _, b := range bad {
		t.Error(b)
	}
	// A walk that misses the packages would find nothing wrong with them.
	for _, f := range folders {
		for name := range f.packages {
			if dir := path.Join("internal", f.name, name); !seen[dir] {
				t.Errorf("%s is listed in folders, but was not found", dir)
			}
		}
	}
}

// The chronik command is compiled for Windows too, without what a node needs of POSIX. The server
// is compiled without the simulator.
func TestProgramsAreCompiledWithoutWhatTheyDoNotNeed(t *testing.T) {
	for _, c := range []struct{ system, program, without string }{{"windows", "chronik", "base/vfs"}, {"linux", "chronik-server", "sim"}} {
		cmd := exec.Command("go", "list", "-deps", "../cmd/"+c.program)
		cmd.Env = append(os.Environ(), "GOOS="+c.system)
		out, err := cmd.Output()
		if err != nil || !strings.Contains(string(out), "/internal/daemon\n") || strings.Contains(string(out), "/internal/"+c.without+"\n") {
			t.Errorf("%s for %s must not import internal/%s: %v", c.program, c.system, c.without, err)
		}
	}
}

// docs/internals/architecture.md, "Iceberg tables", has the reasons.
func TestOnlyTheCommandLineLinksTablesAndOnlyTheRootOfIcebergGo(t *testing.T) {
	const iceberg = "github.com/apache/iceberg-go"
	_, module := moduleRoot(t)
	tables := []string{module + "/internal/table", iceberg, "github.com/parquet-go/"}
	for program, forbidden := range map[string][]string{
		"..":                    tables,
		"../chroniktest":        tables,
		"../cmd/chronik-server": tables,
		"./table/command":       {module + "/internal/ui/cli\n"},
		"../cmd/chronik":        {iceberg + "/table", iceberg + "/catalog", "github.com/aws/"},
	} {
		out, err := exec.Command("go", "list", "-deps", program).Output()
		if err != nil {
			t.Fatalf("%s: %v", program, err)
		}
		for _, prefix := range forbidden {
			if strings.Contains(string(out), "\n"+prefix) {
				t.Errorf("%s must not link %s", program, prefix)
			}
		}
	}
}

// Each forbidden kind of import, planted into a small tree, is found, with file, line and reason;
// each allowed kind is not.
func TestPlantedImportsAreFound(t *testing.T) {
	const module = "example.com/m"
	for _, c := range []struct {
		file, imports, want string // want: part of the line reported, "" where the import is allowed
	}{
		{"internal/storage/wal/log.go", "internal/raft/multiraft", "upward, from storage to raft"},
		{"internal/partition/p.go", "internal/kafka/broker", "upward, from partition to kafka"},
		{"internal/storage/wal/log_windows.go", "internal/node", "upward"},
		{"internal/storage/wal/log_test.go", "internal/raft/multiraft", "upward"},
		{"internal/node/n.go", "internal/ui/cli", "upward, from node to ui"},
		{"internal/node/n_test.go", "internal/admin/client", "upward, from node to admin"},
		{"internal/node/advice_test.go", "internal/ui/cli", "upward, from node to ui"},
		{"internal/raft/transport/peerpb/pb.go", "internal/raft/multiraft", "within raft"},
		{"internal/coord/c.go", "internal/coord/group", "within coord"},
		{"internal/coord/group/g.go", "internal/coord/txn", "within coord"},
		{"internal/base/vfs/v.go", "internal/base/clock", "within base"},
		{"internal/node/httpserver/a.go", "internal/node", "within node"},
		{"internal/kafka/server/s.go", "internal/kafka/broker", "within kafka"},
		{"internal/partition/store/s.go", "internal/partition", "within partition"},
		{"internal/partition/store/s.go", "internal/partition/catchup", "within partition"},
		{"internal/partition/novel/n.go", "internal/partition/store", "list it in folders"},
		{"internal/novel/n.go", "internal/base/vfs", "list it in folders"},
		{"internal/storage/wal/log.go", "internal/novel", "list it in folders"},
		{"internal/novel/n.go", "", "internal/novel: unknown package"},
		{"internal/storage/wal/log.go", "cmd/chronik", "internal packages import internal packages only"},
		{"internal/storage/wal/log.go", ".", "internal packages import internal packages only"},
		{"internal/storage/wal/log.go", "internal/testutil/long", "only tests may import it"},
		{"internal/testutil/long/k.go", "internal/storage/wal", "upward, from testutil to storage"},
		{"internal/x.go", "internal/storage/wal", "internal itself"},
		{"chronik.go", "internal/kafka/broker", "a public package imports only what public lists, here node, config, base/vfs"},
		{"chroniktest/c.go", "internal/kafka/broker", "a public package imports only"},
		{"chroniktest/c.go", "internal/testutil/long", "a public package imports only"},
		{"tools/gen.go", "internal/storage/wal", "a folder the architecture does not name"},

		{"internal/partition/p.go", "internal/partition/catchup", ""},
		{"internal/partition/catchup/c.go", "internal/partition/store", ""},
		{"internal/node/n.go", "internal/storage/wal", ""},
		{"internal/node/n.go", "internal/node/httpserver", ""},
		{"internal/node/advice_test.go", "internal/admin/client", ""},
		{"internal/ui/cli/server.go", "internal/node", ""},
		{"internal/storage/segment/s.go", "internal/storage/record", ""},
		{"internal/storage/segment/s.go", "internal/base/vfs", ""},
		{"internal/cluster/controller/bootstrap/b.go", "internal/cluster/controller", ""},
		{"internal/storage/wal/log_test.go", "internal/testutil/long", ""},
		{"internal/storage/record/r_test.go", "internal/storage/segment", ""},
		{"internal/storage/wal/testdata/x.go", "internal/node", ""},
		{"cmd/chronik/main.go", "internal/ui/cli", ""},
		{"test/faults/cluster/c_test.go", "internal/storage/wal", ""},
		{"chronik.go", "internal/node", ""},
		{"hello/main.go", ".", ""},
		{"hello/main_test.go", "chroniktest", ""},
		{"chronik_test.go", ".", ""},
		{"chroniktest/c_test.go", "chroniktest", ""},
		{"chronik_test.go", "internal/testutil/long", ""},
	} {
		root := t.TempDir()
		plant(t, root, c.file, path.Join(module, c.imports), c.imports != "")
		bad, _, err := checkImports(root, module)
		if err != nil {
			t.Fatal(err)
		}
		switch all := strings.Join(bad, "\n"); {
		case c.want == "" && len(bad) > 0:
			t.Errorf("%s may import %q, but: %s", c.file, c.imports, all)
		case c.want != "" && !strings.Contains(all, c.want):
			t.Errorf("%s importing %q: got %q, want a line with %q", c.file, c.imports, all, c.want)
		case c.want != "" && c.imports != "" && !strings.HasPrefix(all, c.file+":6 imports "+path.Join(module, c.imports)+": "):
			t.Errorf("%q does not begin with file, line and import", all)
		}
	}
}

// An import planted into a copy of what the real module imports is found by the real rules.
func TestPlantedImportInTheRealTreeIsFound(t *testing.T) {
	root, module := moduleRoot(t)
	dir := t.TempDir()
	if err := os.CopyFS(filepath.Join(dir, "internal", "base", "vfs"), os.DirFS(filepath.Join(root, "internal", "base", "vfs"))); err != nil {
		t.Fatal(err)
	}
	before, _, err := checkImports(dir, module)
	if err != nil || len(before) > 0 {
		t.Fatalf("before planting: %q, %v", before, err)
	}
	plant(t, dir, "internal/base/vfs/planted.go", module+"/internal/node", true)
	after, _, err := checkImports(dir, module)
	if err != nil || len(after) != 1 || !strings.HasPrefix(after[0], "internal/base/vfs/planted.go:6 ") {
		t.Fatalf("after planting: %q, %v", after, err)
	}
}

func plant(t *testing.T, root, file, imp string, withImport bool) {
	t.Helper()
	src := "package p\n"
	if withImport {
		src += "\nimport (\n\t\"fmt\"\n\n\t_ \"" + imp + "\"\n)\n\nvar _ = fmt.Sprint\n"
	}
	name := filepath.Join(root, filepath.FromSlash(file))
	if err := os.MkdirAll(filepath.Dir(name), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(name, []byte(src), 0o644); err != nil {
		t.Fatal(err)
	}
}
