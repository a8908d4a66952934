// Package buckettest starts object stores on the loopback interface. Each URL that it returns has
// an endpoint and a file of keys, so nothing is sent elsewhere.
package buckettest

import (
	"net"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/freeport"
)

// Keys writes lines to a file, and returns the parameter of a URL that names it.
func Keys(t testing.TB, lines ...string) string {
	t.Helper()
	name := filepath.Join(t.TempDir(), "keys")
	if err := os.WriteFile(name, []byte(strings.Join(lines, "\n")), 0o600); err != nil {
		t.Fatal(err)
	}
	return "credentials=" + url.QueryEscape(name)
}

// S3 starts the versitygw that CHRONIK_VERSITYGW names, with the bucket "tests". It returns the
// parameters of a URL. Without the variable it skips the test.
func S3(t testing.TB) (endpoint, keys string) {
	t.Helper()
	dir := t.TempDir()
	if err := os.Mkdir(filepath.Join(dir, "tests"), 0o700); err != nil {
		t.Fatal(err)
	}
	endpoint = serve(t, "CHRONIK_VERSITYGW", nil, "--access", "key", "--secret", "secret", "--quiet", "--port", "127.0.0.1:PORT", "posix", dir)
	return endpoint, Keys(t, "AWS_ACCESS_KEY_ID=key", "AWS_SECRET_ACCESS_KEY=secret")
}

// Azure is S3 for the azurite-blob in CHRONIK_AZURITE, which has no container yet.
func Azure(t testing.TB) (endpoint, keys string) {
	t.Helper()
	endpoint = serve(t, "CHRONIK_AZURITE", []string{"AZURITE_ACCOUNTS=ours:c2VjcmV0"}, "--inMemoryPersistence", "--silent", "--blobHost", "127.0.0.1", "--blobPort", "PORT")
	return "account=ours&" + endpoint + "/ours", Keys(t, "AZURE_STORAGE_KEY=c2VjcmV0")
}

func serve(t testing.TB, variable string, env []string, args ...string) (endpoint string) {
	t.Helper()
	if os.Getenv(variable) == "" {
		t.Skip("make tiered runs this: it needs " + variable)
	}
	ports, err := freeport.Ports(1)
	if err != nil {
		t.Fatal(err)
	}
	port := strconv.Itoa(ports[0])
	for i := range args {
		args[i] = strings.Replace(args[i], "PORT", port, 1)
	}
	cmd := exec.Command(os.Getenv(variable), args...)
	cmd.Env, cmd.Dir, cmd.Stderr = append(env, "PATH="+os.Getenv("PATH")), t.TempDir(), os.Stderr
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = cmd.Process.Kill(), cmd.Wait() })
	for end := time.Now().Add(2 * time.Minute); ; time.Sleep(20 * time.Millisecond) {
		if conn, err := net.Dial("tcp", "127.0.0.1:"+port); err == nil {
			conn.Close()
			return "endpoint=http://127.0.0.1:" + port
		} else if time.Now().After(end) {
			t.Fatal(err)
		}
	}
}
