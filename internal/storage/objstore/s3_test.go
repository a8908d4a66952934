package objstore

import (
	"context"
	"encoding/pem"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/chronik-go/chronik/internal/storage/objstore/buckettest"
)

func someKeys(t *testing.T) string {
	return buckettest.Keys(t, "AWS_ACCESS_KEY_ID=k", "AWS_SECRET_ACCESS_KEY=s")
}

func TestAmazonsAddresses(t *testing.T) {
	for _, c := range []struct{ bucket, region, addressing, want string }{
		{"b", "eu-west-1", "", "https://b.s3.eu-west-1.amazonaws.com"},
		{"b", "eu-west-1", inPath, "https://s3.eu-west-1.amazonaws.com/b"},
		{"b", "cn-north-1", "", "https://b.s3.cn-north-1.amazonaws.com.cn"},
		{"a.b", "cn-northwest-1", "", "https://s3.cn-northwest-1.amazonaws.com.cn/a.b"},
	} {
		if got, err := amazonURL(c.bucket, c.region, c.addressing); got != c.want {
			t.Errorf("%+v: %s (%v)", c, got, err)
		}
	}
}

func TestTheBucketMayBeInTheHostName(t *testing.T) {
	at := mock(t, func(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, r.Host, r.URL.Path) })
	s := open(t, "s3://b/prod", "endpoint=http://localhost:9000/", "addressing=virtual", someKeys(t))
	s.(*rest).client.Transport = &http.Transport{DialContext: func(context.Context, string, string) (net.Conn, error) {
		return net.Dial("tcp", strings.TrimPrefix(at, "http://"))
	}}
	if got, err := s.Get(t.Context(), "x", 0, Whole); string(got) != "b.localhost:9000/prod/x" {
		t.Errorf("the request went to %s (%v)", got, err)
	}
}

// The mock's policy demands signed headers on uploads. Like S3, it refuses them on other requests.
func TestUploadsAskForEncryption(t *testing.T) {
	const arn = "arn:aws:kms:eu-west-1:111122223333:key/1234"
	for parameters, want := range map[string]string{
		"sse=AES256":                        "AES256",
		"sse=aws:kms":                       "aws:kms",
		"sse=aws:kms&sse-kms-key-id=" + arn: "aws:kms" + arn,
	} {
		at := mock(t, func(w http.ResponseWriter, r *http.Request) {
			const header = "x-amz-server-side-encryption"
			got := r.Header.Get(header) + r.Header.Get(header+"-aws-kms-key-id")
			signed := strings.Contains(r.Header.Get("Authorization"), header)
			switch {
			case r.Method == http.MethodPut && (got != want || !signed):
				http.Error(w, "<Error><Code>AccessDenied</Code></Error>", http.StatusForbidden)
			case r.Method != http.MethodPut && got != "":
				w.WriteHeader(http.StatusBadRequest)
			}
		})
		says(t, open(t, "s3://b", "endpoint="+at, someKeys(t)).Put(t.Context(), "x", nil), "put sse=")
		s := open(t, "s3://b", "endpoint="+at, someKeys(t), parameters)
		if err := s.Put(t.Context(), "x", []byte("x")); err != nil {
			t.Errorf("%s: %v", parameters, err)
		}
		if _, err := s.Get(t.Context(), "x", 0, Whole); err != nil {
			t.Errorf("%s: %v", parameters, err)
		}
	}
}

func TestAPrivateAuthorityIsTrustedOnlyIfItIsNamed(t *testing.T) {
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	server.Config.ErrorLog = log.New(io.Discard, "", 0)
	server.StartTLS()
	defer server.Close()
	file := filepath.Join(t.TempDir(), "ca.pem")
	authority := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})
	if err := os.WriteFile(file, authority, 0o600); err != nil {
		t.Fatal(err)
	}
	endpoint := "endpoint=" + server.URL
	says(t, open(t, "s3://b", endpoint, someKeys(t)).Put(t.Context(), "x", nil), "ca=FILE")
	if err := open(t, "s3://b", endpoint, someKeys(t), "ca="+url.QueryEscape(file)).Put(t.Context(), "x", nil); err != nil {
		t.Error(err)
	}
}

func TestTheURLsProfileComesBeforeTheEnvironments(t *testing.T) {
	at := mock(t, func(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, r.Header.Get("Authorization")) })
	const secret = "aws_secret_access_key=s"
	keys := buckettest.Keys(t, "[a]", "aws_access_key_id=a", secret, "[b]", "aws_access_key_id=b", secret)
	t.Setenv("AWS_PROFILE", "b")
	for parameter, want := range map[string]string{"": "Credential=b/", "profile=a": "Credential=a/"} {
		got, err := open(t, "s3://b", "endpoint="+at, keys, parameter).Get(t.Context(), "x", 0, Whole)
		if !strings.Contains(string(got), want) {
			t.Errorf("%q: signed with %s (%v), want %s", parameter, got, err, want)
		}
	}
}

func TestParametersThatDoNotFitAreRefused(t *testing.T) {
	at := mock(t, func(http.ResponseWriter, *http.Request) { t.Error("Open has sent a request") })
	for parameters, want := range map[string]string{
		"sse=kms":                       "sse must be",
		"sse=AES256&sse-kms-key-id=k":   "needs sse=aws:kms",
		"addressing=host":               "must be virtual",
		"addressing=virtual":            "not an IP address",
		"profile=work":                  "needs credentials=FILE",
		"ca=" + os.DevNull:              "has no certificate",
		"ca=" + t.TempDir() + "/absent": "reading the CA certificate",
	} {
		_, err := Open("s3://b?endpoint=" + at + "&" + parameters)
		says(t, err, want)
	}
}

// Versioning can only be suspended. A deletion then frees the bytes, and leaves a marker with the version "null".
func TestOnlyEnabledVersioningKeepsDeletedObjects(t *testing.T) {
	for versioning, c := range map[string]struct {
		marker, version string
		kept            bool
	}{
		"off":       {},
		"enabled":   {marker: "true", version: "3HL4kqtJlcpXroDTDmJ", kept: true},
		"suspended": {marker: "true", version: "null"},
	} {
		at := mock(t, func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("X-Amz-Delete-Marker", c.marker)
			w.Header().Set("X-Amz-Version-Id", c.version)
			w.WriteHeader(http.StatusNoContent)
		})

		kept, err := DeleteAndCheck(t.Context(), open(t, "s3://b", "endpoint="+at, someKeys(t)), "x")
		if kept != c.kept || err != nil {
			t.Errorf("with versioning %s, kept is %v (%v)", versioning, kept, err)
		}
	}
}
