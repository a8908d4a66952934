package restcatalog

import (
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/table/iceberg"
)

var orders = iceberg.Name{Namespace: []string{"eu", "my shop"}, Table: "a+b"}

func save(t *testing.T, text string) string {
	file := filepath.Join(t.TempDir(), "lake.properties")
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}

// serve returns a client of a server with TLS. The lines are further properties.
func serve(t *testing.T, lines string, handle http.HandlerFunc) *Catalog {
	server := httptest.NewTLSServer(handle)
	t.Cleanup(server.Close)
	ca := save(t, string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})))
	c, err := Open(save(t, "uri="+server.URL+"\nssl.cabundle="+ca+"\n"+lines))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c
}

func TestFilesAsPeopleSaveThem(t *testing.T) {
	for _, text := range []string{
		"\ufeffuri = http://h/api/ \r\ntoken: a=b\r\n",
		"\xff\xfe" + strings.Join(strings.Split("uri=http://h/api\r\ntoken=a=b", ""), "\x00") + "\x00",
		"# by Java\nuri=http\\://h/api/v1\ntoken=a\\=b",
		"uri=\"http://h/api\"\ntoken='Bearer a=b'",
		"spark.sql.catalog.lake org.apache.iceberg.spark.SparkCatalog\nspark.sql.catalog.lake.uri http://h/api\ntoken a=b",
		"iceberg.catalog.type=rest\niceberg.catalog.uri=http://h/api\niceberg.catalog.token=a=b",
	} {
		if c, err := Open(save(t, text)); err != nil || c.user.root() != "http://h/api/v1/" || c.token != "a=b" {
			t.Errorf("%q: got %v", text, err)
		}
	}
}

func TestBadFilesAreExplainedWithoutSecrets(t *testing.T) {
	for text, want := range map[string]string{
		"hush":                            "uri=https://",
		"uri=h:8181":                      "uri=https://",
		"uri=http://me:hush@h":            "without a password",
		"uri=thrift://h\ntype=hive":       "type=rest",
		"uri=http://h\ntoken=hush\\nx":    "one line",
		"uri=http://h\nheader.A=hush\\nx": "HTTP header",

		"spark.sql.catalog.a.uri=http://h\nspark.sql.catalog.b.token=hush":                       "several catalogs",
		"uri=http://h\nrest.auth.type=sigv4\nrest.signing-region=r\nrest.secret-access-key=hush": "together",
	} {
		_, err := Open(save(t, text))
		if !errors.Is(err, iceberg.ErrRefused) || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hush") {
			t.Errorf("%q: got %v, want %q", text, err, want)
		}
	}
}

func TestTheConfigurationShapesLaterRequests(t *testing.T) {
	c := serve(t, "warehouse=s3://a b\ntoken=t\nprefix=mine\nheader.A=mine", func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Query().Get("warehouse") == "s3://a b" {
			fmt.Fprintf(w, `{"defaults":{"header.A":"a","header.B":"b"},"overrides":{"prefix":"x/y%%2Fz","uri":"http://%s","store.ca":"f"}}`, r.Host)
			return
		}
		got := fmt.Sprint(r.RequestURI, r.Header["A"], r.Header["B"], r.Header["Authorization"])
		if want := "/v1/x/y%2Fz/namespaces/eu%1Fmy%20shop/tables/a%2Bb[mine] [b] [Bearer t]"; got != want {
			t.Errorf("got %s, want %s", got, want)
		}
		w.WriteHeader(http.StatusNotFound)
	})
	if _, err := c.Load(t.Context(), orders); !errors.Is(err, iceberg.ErrNoTable) || c.merged["store.ca"] != "" {
		t.Errorf("got %v with %v", err, c.merged)
	}
}

func TestEachFailureOfACommitHasOneClassAndNoSecret(t *testing.T) {
	for status, want := range map[int]error{
		200: iceberg.ErrUnknown, 302: iceberg.ErrRefused, 400: iceberg.ErrRefused, 401: iceberg.ErrRefused, 408: iceberg.ErrUnknown,
		409: iceberg.ErrConflict, 429: nil, 500: iceberg.ErrUnknown, 503: iceberg.ErrUnknown,
	} {
		c := serve(t, "token=hush1\nheader.X-Key=Basic hush2", func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(status)
			fmt.Fprint(w, `{"error":{"message":"hush1 and hush2"}}`)
		})
		_, err := c.Commit(t.Context(), &iceberg.Table{Name: orders}, iceberg.Change{})
		for _, class := range []error{iceberg.ErrUnknown, iceberg.ErrRefused, iceberg.ErrConflict} {
			if errors.Is(err, class) != (class == want) || strings.Contains(err.Error(), "hush") {
				t.Errorf("%d: got %v, want %v", status, err, want)
			}
		}
	}
}

func TestAFailedLoginIsNoMissingTable(t *testing.T) {
	var logins atomic.Int32
	c := serve(t, "credential=me:hush/:x\nscope=all", func(w http.ResponseWriter, r *http.Request) {
		switch body, _ := io.ReadAll(r.Body); {
		case r.URL.Path == "/v1/config":
			fmt.Fprint(w, "{}")
		case logins.Add(1) == 1:
			fmt.Fprint(w, `{"access_token":"first","expires_in":"0"}`)
		default:
			w.WriteHeader(http.StatusNotFound)
			fmt.Fprintf(w, `{"error":"gone","error_description":%q}`, body)
		}
	})
	_, err := c.Load(t.Context(), orders)
	if !errors.Is(err, iceberg.ErrRefused) || !strings.Contains(err.Error(), "id=me&client_secret=REDACTED&grant_type=client_credentials&scope=all") {
		t.Errorf("got %v", err)
	}
}

func TestRetryAfter(t *testing.T) {
	now := time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)
	for value, want := range map[string]time.Duration{
		"": 0, "soon": 0, "-1": 0, "7": 7 * time.Second, "999999": maxRetryAfter,
		"Tue, 01 Jan 2030 00:01:00 GMT": time.Minute, "Mon, 31 Dec 2029 00:00:00 GMT": 0,
	} {
		if got := retryAfter(http.Header{"Retry-After": {value}}, now); got != want {
			t.Errorf("%q: got %v, want %v", value, got, want)
		}
	}
}

func TestNoRequestIsSentBeforeRetryAfterEnds(t *testing.T) {
	for _, status := range []int{http.StatusTooManyRequests, http.StatusServiceUnavailable} {
		var requests atomic.Int64
		c := serve(t, "", func(w http.ResponseWriter, _ *http.Request) {
			requests.Add(1)
			w.Header().Set("Retry-After", "600")
			w.WriteHeader(status)
		})

		for _, want := range []int64{1, 1, 2} {
			_, err := c.Clone().Load(t.Context(), orders)
			if err == nil || errors.Is(err, iceberg.ErrRefused) || requests.Load() != want {
				t.Errorf("%d: got %v after %d requests, want %d", status, err, requests.Load(), want)
			}
			c.session.catalog.notBefore = c.session.catalog.notBefore.Add(-301 * time.Second)
		}
	}
}

func TestACommitUsesTheTablesOwnToken(t *testing.T) {
	const metadata = `{"table-uuid":"u","location":"/t","schemas":[{"type":"struct","schema-id":0,"fields":[]}]}`
	var issued atomic.Int64
	c := serve(t, "token=general", func(w http.ResponseWriter, r *http.Request) {
		want := "Bearer general"
		if r.Method == http.MethodPost {
			want = fmt.Sprint("Bearer own", issued.Load())
		}
		if got := r.Header.Get("Authorization"); got != want {
			t.Errorf("%s has %q, want %q", r.Method, got, want)
		}
		fmt.Fprintf(w, `{"metadata":%s,"config":{"token":"own%d"}}`, metadata, issued.Add(1))
	})

	for range 2 {
		table, err := c.Load(t.Context(), orders)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := c.Commit(t.Context(), table, iceberg.Change{}); err != nil {
			t.Fatal(err)
		}
	}
}

func TestClonesShareTheCatalogsTokenButNotThoseOfTables(t *testing.T) {
	const metadata = `{"table-uuid":"u","location":"/t","schemas":[{"type":"struct","schema-id":0,"fields":[]}]}`
	var issued atomic.Int64
	var providerDown atomic.Bool
	c := serve(t, "credential=me:secret", func(w http.ResponseWriter, r *http.Request) {
		last := filepath.Base(r.URL.Path)
		want := "Bearer general1"
		if r.Method == http.MethodPost {
			want = "Bearer own-" + last
		}

		switch {
		case last == "tokens" && providerDown.Load():
			w.WriteHeader(http.StatusBadGateway)
		case last == "tokens":
			fmt.Fprintf(w, `{"access_token":"general%d","expires_in":3600}`, issued.Add(1))
		case last == "forbidden", r.Header.Get("Authorization") != want:
			w.WriteHeader(http.StatusForbidden)
		default:
			fmt.Fprintf(w, `{"metadata":%s,"config":{"token":"own-%s"}}`, metadata, last)
		}
	})
	write := func(name string) error {
		clone := c.Clone()
		table, err := clone.Load(t.Context(), iceberg.Name{Namespace: []string{"shop"}, Table: name})
		if err != nil {
			return err
		}
		_, err = clone.Commit(t.Context(), table, iceberg.Change{})
		return err
	}

	var writers sync.WaitGroup
	for i := range 8 {
		writers.Go(func() {
			if err := write(fmt.Sprint("t", i)); err != nil {
				t.Error(err)
			}
		})
	}
	writers.Wait()
	if issued.Load() != 1 {
		t.Errorf("eight tables have taken %d tokens", issued.Load())
	}

	providerDown.Store(true)
	if err := write("forbidden"); err == nil {
		t.Error("a forbidden table was written")
	}
	if err := write("t0"); err != nil {
		t.Errorf("a forbidden table has cost the others their token: %v", err)
	}
}

// Each attempt of a forbidden table asks for a new token, until the identity provider limits that.
func TestAForbiddenTableDoesNotPauseTheOthers(t *testing.T) {
	const metadata = `{"table-uuid":"u","location":"/t","schemas":[{"type":"struct","schema-id":0,"fields":[]}]}`
	var asked atomic.Int64
	c := serve(t, "credential=me:secret", func(w http.ResponseWriter, r *http.Request) {
		switch filepath.Base(r.URL.Path) {
		case "tokens":
			n := asked.Add(1)
			if n > 5 {
				w.Header().Set("Retry-After", "300")
				w.WriteHeader(http.StatusTooManyRequests)
				return
			}
			fmt.Fprintf(w, `{"access_token":"t%d","expires_in":3600}`, n)
		case "forbidden":
			w.WriteHeader(http.StatusForbidden)
		default:
			fmt.Fprintf(w, `{"metadata":%s}`, metadata)
		}
	})

	forbidden := c.Clone()
	for range 10 {
		_, _ = forbidden.Load(t.Context(), iceberg.Name{Namespace: []string{"shop"}, Table: "forbidden"})
	}
	if _, err := c.Clone().Load(t.Context(), orders); err != nil {
		t.Errorf("with a valid token and a healthy catalog, after %d requests for tokens: %v", asked.Load(), err)
	}
}
