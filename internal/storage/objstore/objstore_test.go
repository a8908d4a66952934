package objstore

import (
	"bytes"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/storage/objstore/buckettest"
)

func open(t *testing.T, place string, parameters ...string) Store {
	t.Helper()
	s, err := Open(place + "?" + strings.Join(parameters, "&"))
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func says(t *testing.T, err error, want string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("got %v, want an error with %q", err, want)
	}
}

// meddling asks for short pages, and sends a wrong checksum with the bytes "spoilt".
type meddling struct{ dialect }

func (m meddling) paging(page string) url.Values {
	q := m.dialect.paging(page)
	q.Set(map[bool]string{true: "maxresults", false: "max-keys"}[q.Has("comp")], "2")
	return q
}

func (m meddling) describe(h http.Header, data []byte) {
	m.dialect.describe(h, bytes.TrimPrefix(data, []byte("spoil")))
}

func keepsTheContract(t *testing.T, s Store) {
	t.Helper()
	ctx := t.Context()
	if r, ok := s.(*rest); ok {
		r.dialect = meddling{r.dialect}
		if s.Put(ctx, "f/spoilt", []byte("spoilt")) == nil {
			t.Error("the store takes bytes with a wrong checksum")
		}
	}
	for _, key := range []string{"f/c", "f/a.x", "f/b/1", "f/b/2", "f/d", "f/e", "f/c", "g"} {
		if err := s.Put(ctx, key, []byte("of "+key)); err != nil {
			t.Fatal(err)
		}
	}
	whole, err1 := s.Get(ctx, "f/a.x", 0, Whole)
	part, err2 := s.Get(ctx, "f/a.x", 3, 3)
	deleted := errors.Join(s.Delete(ctx, "f/d"), s.Delete(ctx, "f/d"))
	names, err3 := Names(ctx, s, "f/")
	none, err4 := Names(ctx, s, "none/")
	if got := fmt.Sprintf("%s,%s,%s,%s,%v", whole, part, names, none, errors.Join(err1, err2, err3, err4, deleted)); got != "of f/a.x,f/a,[a.x b/ c e],[],<nil>" {
		t.Error(got)
	}
	if _, err := s.Get(ctx, "f/d", 0, 1); !errors.Is(err, ErrMissing) {
		t.Errorf("a deleted object: %v", err)
	}
}

func refuses(t *testing.T, s Store, want string) {
	t.Helper()
	_, read := s.Get(t.Context(), "g", 0, 1)
	_, listed := Names(t.Context(), s, "f/")
	for _, err := range []error{read, listed, s.Put(t.Context(), "g", []byte("x"))} {
		says(t, err, want)
	}
}

func TestStoreInADirectory(t *testing.T) {
	keepsTheContract(t, open(t, "file://"+t.TempDir()))
	refuses(t, open(t, "file://"+t.TempDir()+"/unmounted"), "create or mount")
}

func TestStoreS3(t *testing.T) {
	endpoint, keys := buckettest.S3(t)
	const region = "region=us-east-1"
	keepsTheContract(t, open(t, "s3://tests/a/b", endpoint, keys, region))
	refuses(t, open(t, "s3://absent", endpoint, keys, region), "does not exist: create it")
	refuses(t, open(t, "s3://tests", endpoint, keys, "region=eu-west-1"), "the region is wrong")
	refuses(t, open(t, "s3://tests", endpoint, buckettest.Keys(t, "AWS_ACCESS_KEY_ID=key", "AWS_SECRET_ACCESS_KEY=wrong"), region), "check the credentials")

	google := open(t, "gs://tests/google", endpoint, keys)
	google.(*rest).dialect.(*s3).region = "us-east-1"
	keepsTheContract(t, google)
}

func TestStoreAzure(t *testing.T) {
	endpoint, keys := buckettest.Azure(t)
	keepsTheContract(t, open(t, "azblob://tests/a", endpoint, keys))
	refuses(t, open(t, "azblob://absent", endpoint, keys), "does not exist: create it")
	refuses(t, open(t, "azblob://tests/a", endpoint, buckettest.Keys(t, "AZURE_STORAGE_KEY=d3Jvbmc=")), "check the credentials")
}

func mock(t *testing.T, h http.HandlerFunc) string {
	server := httptest.NewServer(h)
	t.Cleanup(server.Close)
	return server.URL
}

func TestAnswersAreExplained(t *testing.T) {
	for _, c := range []struct {
		status     int
		code, want string
	}{
		{400, "ExpiredToken", "renew the credentials"},
		{403, "RequestTimeTooSkewed", "clock differs"}, {301, "PermanentRedirect", "region=eu-north-1"}, {503, "SlowDown", "throttles"},
		{403, "QuotaExceeded", "is full"}, {404, "", "bucket does not exist"}, {500, "InternalError", "has failed"}, {200, "", "did not return a bucket listing"},
	} {
		at := mock(t, func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("X-Amz-Bucket-Region", "eu-north-1")
			w.WriteHeader(c.status)
			fmt.Fprintf(w, "<Error><Code>%s</Code></Error>", c.code)
		})
		_, err := Names(t.Context(), open(t, "s3://b", "endpoint="+at, buckettest.Keys(t, "AWS_ACCESS_KEY_ID=k", "AWS_SECRET_ACCESS_KEY=s")), "f/")
		says(t, err, c.want)
	}
}

func TestBadURLsAreRefusedWithoutTheirSecrets(t *testing.T) {
	local := "?endpoint=http://127.0.0.1:1&" + buckettest.Keys(t)
	for address, want := range map[string]string{
		"bucket": "not a URL", "s3://key:hush@b" + local: "no credentials: they come", "s3://b" + local + "&secret=hush": "unknown parameter",
		"s3://b/../x" + local: "only letters", "s3://b:9000" + local: "endpoint=", "s3://b?endpoint=127.0.0.1": "must have the form",
		"file://x/y": "file:///", "s3://b" + local: "needs AWS_ACCESS_KEY_ID", "azblob://b" + local + "&account=a": "needs AZURE_STORAGE_KEY",
	} {
		_, err := Open(address)
		if says(t, err, want); strings.Contains(fmt.Sprint(err), "hush") {
			t.Error(err)
		}
	}
}

func TestKeysComeFromAFileThatChangesOrFromTheInstance(t *testing.T) {
	at := mock(t, func(w http.ResponseWriter, r *http.Request) {
		switch {
		case strings.HasSuffix(r.URL.Path, "/role"):
			fmt.Fprint(w, `{"Code":"Success","AccessKeyID":"lent","SecretAccessKey":"s","Token":"t","Expiration":"2100-01-01T00:00:00Z"}`)
		case strings.HasPrefix(r.URL.Path, "/latest/"):
			fmt.Fprint(w, "role")
		default:
			fmt.Fprint(w, r.Header.Get("Authorization"))
		}
	})
	for _, name := range []string{"PROFILE", "WEB_IDENTITY_TOKEN_FILE", "CONTAINER_CREDENTIALS_RELATIVE_URI", "CONTAINER_CREDENTIALS_FULL_URI"} {
		t.Setenv("AWS_"+name, "")
	}
	t.Setenv("AWS_EC2_METADATA_SERVICE_ENDPOINT", at)
	signs := func(s Store, key string) {
		t.Helper()
		patient := &Client{Store: s, Clock: clock.System{}, Timeout: time.Minute}
		if got, err := patient.Get(t.Context(), "x", 0, Whole); !bytes.Contains(got, []byte("Credential="+key+"/")) {
			t.Errorf("signed with %q (%v), want the key %s", got, err, key)
		}
	}
	signs(open(t, "s3://b", "endpoint="+at, "credentials=instance"), "lent")

	keys := buckettest.Keys(t, "AWS_ACCESS_KEY_ID=old", "AWS_SECRET_ACCESS_KEY=s")
	s := open(t, "s3://b", "endpoint="+at, keys)
	signs(s, "old")
	q, _ := url.ParseQuery(keys)
	if err := os.WriteFile(q.Get("credentials"), []byte("[default]\naws_access_key_id = new\naws_secret_access_key = s\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	signs(s, "new")
}
