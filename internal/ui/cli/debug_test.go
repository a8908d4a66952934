package cli

import (
	"archive/zip"
	"compress/gzip"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path"
	"path/filepath"
	"strings"
	"testing"

	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/node/nodetest"
	"github.com/chronik-go/chronik/internal/testutil/long"
	"github.com/chronik-go/chronik/internal/testutil/poll"
	"github.com/chronik-go/chronik/internal/ui/session"
)

// bundled runs chronik debug bundle, and returns the archive's files with the profiles decompressed.
func bundled(t *testing.T, cpuProfile string) map[string]string {
	t.Helper()
	out := must(t, "", "debug", "bundle", "--out", "-", "--cpu-profile", cpuProfile)
	archive, err := zip.NewReader(strings.NewReader(out), int64(len(out)))
	if err != nil {
		t.Fatal(err)
	}
	files := map[string]string{}
	for _, f := range archive.File {
		r, err := f.Open()
		if err == nil && path.Ext(f.Name) == ".pprof" {
			r, err = gzip.NewReader(r)
		}
		if err != nil {
			t.Fatal(err)
		}
		content, err := io.ReadAll(r)
		if err != nil || path.Ext(f.Name) == ".json" && !json.Valid(content) {
			t.Fatalf("%s is invalid: %v", f.Name, err)
		}
		files[strings.TrimPrefix(f.Name, "chronik-debug/")] = string(content)
	}
	return files
}

// planted begins every record and secret of the test. Its length is a multiple of three, so it has a fixed form in base64.
const planted = "PLANTEDxy"

// plantInSettings gives a node a secret in every place that takes one. The services that they are for refuse connections,
// so the node logs errors about them.
func plantInSettings(t *testing.T, cfg *config.Node) {
	closed := unused(t)
	cfg.BootstrapUserFile = savedSecret(t, "admin:"+planted+"admin")
	cfg.MetricsTokenFile = savedSecret(t, planted+strings.Repeat("token", 8))
	t.Setenv("AZURE_STORAGE_SAS_TOKEN", "sv=1&sig="+planted+"sas")
	t.Setenv("AZURE_STORAGE_KEY", base64.StdEncoding.EncodeToString([]byte(planted)))
	cfg.Remote.URL = "azblob://container/prefix?account=test&endpoint=http://" + closed
	cfg.LinksDir = t.TempDir()
	link := "bootstrap.servers=" + closed + "\nsecurity.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\n" +
		`sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required username="u" password="` + planted + `link";`
	if err := os.WriteFile(filepath.Join(cfg.LinksDir, "source.properties"), []byte(link), 0o600); err != nil {
		t.Fatal(err)
	}
	cfg.Kafka[config.OAuthKeys] = "https://u:" + planted + "url@" + closed + "/keys?a=b&key=" + planted + "query"
	cfg.Kafka[config.OAuthIssuer] = "issuer"
	cfg.Kafka[config.OAuthAudience] = "audience"
	cfg.Kafka["password.encoder.secret"] = planted + "config"
}

// plantOverHTTP sends a record with each kind of credential, and checks that only the right one is accepted.
func plantOverHTTP(t *testing.T, gateway string) {
	basic := func(login string) string { return "Basic " + base64.StdEncoding.EncodeToString([]byte(login)) }
	for header, want := range map[string]int{
		basic("admin:" + planted + "admin"): http.StatusOK,
		basic("admin:" + planted + "wrong"): http.StatusUnauthorized,
		basic(planted + "swapped:admin"):    http.StatusUnauthorized,
		"Bearer " + planted + "bearer":      http.StatusUnauthorized,
	} {
		req, err := http.NewRequest(http.MethodPost, "http://"+gateway+"/topics/orders/records?key="+planted, strings.NewReader(planted))
		if err != nil {
			t.Fatal(err)
		}
		req.Header.Set("Authorization", header)
		req.Close = true
		resp, err := http.DefaultClient.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		resp.Body.Close()
		if resp.StatusCode != want {
			t.Errorf("%s: %s", header, resp.Status)
		}
	}
}

func TestADebugBundleHasNoRecordsOrSecrets(t *testing.T) {
	long.Test(t)
	t.Chdir(t.TempDir())
	must(t, "", "cert", "ca")
	must(t, "", "cert", "node", "1", "127.0.0.1")
	key, err := os.ReadFile("node-1/node.key")
	if err != nil {
		t.Fatal(err)
	}
	gateway := unused(t)
	registry := unused(t)
	single(t, func(cfg *config.Node) {
		cfg.KafkaAddr = "sasl_plaintext://127.0.0.1:0"
		cfg.CertsDir = "node-1"
		cfg.HTTP.Addr = gateway
		cfg.Registry.Addr = registry
		plantInSettings(t, cfg)
	})
	logInAs(t, planted+"swapped", "admin")
	chronik(t, "", "topic", "list")
	logInAs(t, "admin", planted+"admin")
	must(t, planted+"user", "user", "create", "ann", "--from", "-")
	must(t, planted+"value\n", "produce", "orders", "-k", planted+"key", "-H", planted+"name="+planted+"header")
	must(t, "", "consume", "orders", "-g", "readers", "--from", "start", "-n", "1")
	must(t, `{"type":"enum","name":"`+planted+`","symbols":["a"]}`, "schema", "register", "s", "-", "--registry", registry)
	chronik(t, "", "link", "create", "source", "--topics", "x", "--execute")
	for _, name := range []string{"ssl.key.password", "ssl.keystore.key", "sasl.jaas.config", "delegation.token.master.key"} {
		chronik(t, "", "config", "alter", "broker:1", "--set", name+"="+planted) // A rejected value must not show either.
	}
	plantOverHTTP(t, gateway)

	var files map[string]string
	poll.NoError(t, bound, func() error {
		files = bundled(t, "100ms")
		for name, parts := range map[string][]string{
			"cli-version.json": {Version()}, "status.json": {`"healthy"`}, "cluster.yaml": {"name: ann"}, "groups.json": {"readers"},
			"partitions.txt": {"topic=orders partition=0 leader=1"}, "broker-configs.json": {"/keys?REDACTED"},
			"node-1/version.json": {Version()}, "node-1/settings.txt": {"password.encoder.secret=(not shown)"},
			"node-1/metrics.txt": {"chronik_partitions"}, "node-1/goroutines.txt": {"multiraft"},
			"node-1/heap.pprof": {"inuse_space"}, "node-1/cpu.pprof": {"nanoseconds"},
			"node-1/log.txt": {"serving clients", "a login was refused", "invalid credentials", "not a JSON Web Token", "JWKS", "by=User:admin"},
		} {
			for _, part := range parts {
				if !strings.Contains(files[name], part) {
					return fmt.Errorf("%s lacks %q\n%s", name, part, files["missing.txt"])
				}
			}
		}
		return nil
	})
	checkNoSecrets(t, files, strings.Split(string(key), "\n")[2])
}

// checkNoSecrets looks for planted in its usual encodings, and for further secrets.
func checkNoSecrets(t *testing.T, files map[string]string, secrets ...string) {
	t.Helper()
	secrets = append(secrets, planted, base64.StdEncoding.EncodeToString([]byte(planted)), hex.EncodeToString([]byte(planted)))
	for name, content := range files {
		for _, secret := range secrets {
			if at := strings.Index(content, secret); at >= 0 {
				t.Errorf("%s has a secret: %.300q", name, content[max(at-200, 0):])
			}
		}
	}
}

func TestADebugBundleHasNoSecretsThatTheStoreRepeats(t *testing.T) {
	long.Test(t)
	t.Setenv("AWS_ACCESS_KEY_ID", planted+"/swapped")
	t.Setenv("AWS_SECRET_ACCESS_KEY", planted+"secret")
	t.Setenv("AWS_SESSION_TOKEN", planted+strings.Repeat("token", 100))
	service := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.WriteHeader(http.StatusForbidden)
		fmt.Fprintf(w, "<Error><Code>InvalidAccessKeyId</Code><Message>No key %s with the token %s</Message></Error>",
			os.Getenv("AWS_ACCESS_KEY_ID"), r.Header.Get("X-Amz-Security-Token"))
	}))
	t.Cleanup(service.Close)
	single(t, func(cfg *config.Node) {
		cfg.Remote.URL = "s3://bucket/prefix?endpoint=" + service.URL
	})
	var files map[string]string
	poll.NoError(t, bound, func() error {
		files = bundled(t, "0")
		if log := files["node-1/log.txt"]; !strings.Contains(log, "InvalidAccessKeyId") {
			return fmt.Errorf("the log lacks the error:\n%s", log)
		}
		return nil
	})
	checkNoSecrets(t, files)
}

func TestADebugBundleNeedsAnAdministrator(t *testing.T) {
	asDeployer(t)
	file := filepath.Join(t.TempDir(), "b.zip")
	collects := func(wantCode int, want string) {
		t.Helper()
		if code, out, errs := chronik(t, "", "debug", "bundle", "--out", file, "--cpu-profile", "0"); code != wantCode || !strings.Contains(out+errs, want) {
			t.Fatalf("code %d, want %q\n%s%s", code, want, out, errs)
		}
	}
	collects(1, "needs an administrator")
	logInAs(t, "admin", "sesame")
	applied(t, "cluster: {configs: {authorizer.mode: off}}", "--execute", 0, "all changes")
	logInAs(t, "ci", "first")
	collects(1, "needs an administrator")
	logInAs(t, "admin", "sesame")
	collects(0, file)
	collects(1, "file exists")
	if info, err := os.Stat(file); err != nil || info.Mode().Perm() != 0o600 || info.Size() == 0 {
		t.Errorf("the archive: %v, %v", info, err)
	}

	t.Setenv(session.UserVariable, "")
	t.Setenv(session.PasswordVariable, "")
	single(t, func(cfg *config.Node) { cfg.Kafka[config.AuthorizerMode] = config.AuthorizerEnforce })
	file = "-"
	collects(1, "needs an administrator")
}

func TestADebugBundleHasAllReachableNodesInProxyMode(t *testing.T) {
	long.Test(t)
	nodes := nodetest.Start(t, 3, nil, func(cfg *config.Node) {
		cfg.KafkaAddr = unused(t)
		cfg.ProxyMode = true
	})
	reach(t, nodes[1].KafkaAddr())
	if err := nodes[2].Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	files := bundled(t, "0")
	for _, n := range nodes[:2] {
		if log := files[fmt.Sprintf("node-%d/log.txt", n.ID())]; !strings.Contains(log, "kafka="+n.KafkaAddr()) {
			t.Errorf("the log of node %d:\n%s", n.ID(), log)
		}
	}
	if !strings.Contains(files["missing.txt"], "node-3: ") {
		t.Errorf("missing:\n%s", files["missing.txt"])
	}
}
