// Package buckettest starts object storage emulators on the loopback interface. The URL parameters
// that it returns always name an endpoint and a credentials file, so no request goes elsewhere.
package buckettest

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/testutil/freeport"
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
	at := serve(t, "CHRONIK_VERSITYGW", nil, "--access", "key", "--secret", "secret", "--quiet", "--port", "127.0.0.1:PORT", "posix", withBucket(t))
	return "endpoint=" + at.String(), Keys(t, "AWS_ACCESS_KEY_ID=key", "AWS_SECRET_ACCESS_KEY=secret")
}

// Google is like S3, for the fake-gcs-server in CHRONIK_FAKE_GCS, which checks neither credentials
// nor checksums. It takes uploads only at signed URLs, and its errors lack Google's codes. A proxy
// makes up for both.
func Google(t testing.TB) (endpoint, keys string) {
	t.Helper()
	at := serve(t, "CHRONIK_FAKE_GCS", nil, "-scheme", "http", "-host", "127.0.0.1", "-port", "PORT", "-public-host", "127.0.0.1",
		"-backend", "memory", "-log-level", "error", "-data", withBucket(t))
	at.RawQuery = "X-Goog-Algorithm=none"
	forward := httputil.NewSingleHostReverseProxy(at)
	forward.ModifyResponse = func(resp *http.Response) error {
		if resp.StatusCode == http.StatusNotFound {
			resp.Body.Close()
			resp.Header.Del("Content-Length")
			resp.Body = io.NopCloser(strings.NewReader("<Error><Code>NoSuchKey</Code></Error>"))
		}
		return nil
	}
	proxy := httptest.NewServer(forward)
	t.Cleanup(proxy.Close)
	return "endpoint=" + proxy.URL, Keys(t, "AWS_ACCESS_KEY_ID=key", "AWS_SECRET_ACCESS_KEY=secret")
}

// Azure is like S3, for the azurite-blob in CHRONIK_AZURITE.
func Azure(t testing.TB) (endpoint, keys string) {
	t.Helper()
	at := serve(t, "CHRONIK_AZURITE", []string{"AZURITE_ACCOUNTS=ours:c2VjcmV0"},
		"--inMemoryPersistence", "--silent", "--blobHost", "127.0.0.1", "--blobPort", "PORT")
	signature := hmac.New(sha256.New, []byte("secret"))
	signature.Write([]byte("PUT" + strings.Repeat("\n", 12) + "x-ms-version:2021-08-06\n/ours/ours/tests\nrestype:container"))
	create, _ := http.NewRequestWithContext(t.Context(), http.MethodPut, at.String()+"/ours/tests?restype=container", nil)
	create.Header.Set("X-Ms-Version", "2021-08-06")
	create.Header.Set("Authorization", "SharedKey ours:"+base64.StdEncoding.EncodeToString(signature.Sum(nil)))
	resp, err := http.DefaultClient.Do(create)
	if err != nil {
		t.Fatal(err)
	}
	if resp.Body.Close(); resp.StatusCode != http.StatusCreated {
		t.Fatal("creating the container: ", resp.Status)
	}
	return "account=ours&endpoint=" + at.String() + "/ours", Keys(t, "AZURE_STORAGE_KEY=c2VjcmV0")
}

// withBucket returns a new directory that has the empty directory "tests".
func withBucket(t testing.TB) string {
	t.Helper()
	dir := t.TempDir()
	if err := os.Mkdir(filepath.Join(dir, "tests"), 0o700); err != nil {
		t.Fatal(err)
	}
	return dir
}

func serve(t testing.TB, variable string, env []string, args ...string) *url.URL {
	t.Helper()
	if os.Getenv(variable) == "" {
		t.Skip("make suite NAME=tiered or make suite NAME=emulators runs this: it needs " + variable)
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
			return &url.URL{Scheme: "http", Host: "127.0.0.1:" + port}
		} else if time.Now().After(end) {
			t.Fatal(err)
		}
	}
}
