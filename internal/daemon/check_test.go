//go:build unix

package daemon

import (
	"context"
	"io"
	"log/slog"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spf13/pflag"

	"github.com/chronik-go/chronik/internal/auth/certs/certstest"
	"github.com/chronik-go/chronik/internal/auth/kerberos/kerberostest"
	"github.com/chronik-go/chronik/internal/auth/tokens/tokenstest"
	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/node"
)

const bound = 90 * time.Second // the limit of every wait

// starts returns why a node with valid settings does not get ready.
func starts(t *testing.T, args []string, log *slog.Logger) error {
	t.Helper()
	f, _ := parseServer(args, io.Discard)
	if _, _, err := f.load(log); err != nil {
		t.Fatalf("%v: %v", args, err)
	}
	n, err := node.Open(node.Options{Config: f.cfg, Logger: log, FS: vfs.Unsynced{}, Tune: &node.Tuning{Ballast: 1 << 20}})
	if err != nil {
		return err
	}
	defer n.Close(context.Background())
	select {
	case <-n.Ready():
	case <-n.Failed():
	case <-time.After(bound):
		t.Fatalf("%v: the node hangs", args)
	}
	return n.Err()
}

// Every setting that names a URL, a file or a directory needs a case here.
func TestCheckAndStartAgree(t *testing.T) {
	const oauth = "--kafka-config=sasl.oauthbearer."
	const accepted, doubted, refused = "accepted", "doubted", "refused"
	t.Chdir(t.TempDir())
	if err := os.Rename(certstest.New(t, "ca").Dir(2), "two"); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile("empty", nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile("keytab", kerberostest.Keytab(t, kerberostest.NewKey("kafka/h1")), 0o600); err != nil {
		t.Fatal(err)
	}
	issuer := tokenstest.New(t).URL()
	sso := "--oidc-client-id=c --console-url=https://127.0.0.1 --oidc-issuer=" + issuer
	cases := map[string]string{
		"--remote-url=file:bucket?regoin=x":                                refused,
		"--remote-url=s3://b?endpoint=http://127.0.0.1:9&credentials=none": refused,
		"--restore-from=ftp://b --restore --remote-url=file:bucket":        refused,
		"--remote-replication-url=file:replication?regoin=x":               refused,
		"--remote-replication-url=file:replication --rack=a":               accepted,
		"--certs-dir=none": refused,
		"--certs-dir=two --node-id=1 --raft-addr=127.0.0.1:0": refused,
		"--client-ca=none --certs-dir=two":                    refused,
		"--certificate-names=RULE:(":                          refused,
		"--kerberos-keytab=empty --kerberos-realm=R":          refused,
		"--kerberos-keytab=keytab --kerberos-realm=R":         accepted,
		"--kerberos-keytab=keytab --kerberos-realm=R --kafka-config=sasl.kerberos.principal.to.local.rules=RULE:": refused,
		"--metrics-token-file=none":                                      refused,
		"--audit-log=none/audit":                                         refused,
		"--audit-log=two":                                                refused,
		"--bootstrap-user-file=none":                                     refused,
		"--bootstrap-user-file=empty":                                    refused,
		"--bootstrap-user-cert=empty --certs-dir=two --node-id=2":        refused,
		"--bootstrap-user-cert=two/node.crt --certs-dir=two --node-id=2": accepted,
		"--certs-dir=two --node-id=2":                                    refused,
		oauth + "jwks.endpoint.url=file:///none/keys " + oauth + "expected.issuer=i " + oauth + "expected.audience=a": refused,
		"--oidc-client-secret-file=none " + sso:                 refused,
		"--oidc-ca-file=none " + sso:                            refused,
		"--oidc-issuer=" + issuer + "/wrong --oidc-client-id=c": accepted,
		"--console-url=https://127.0.0.1":                       accepted,
		"--data-dir=empty":                                      doubted,
		"--data-dir=two":                                        doubted,
		"--oidc-service-issuer=" + issuer + "?prefix=ci:&audience=a&ca-file=none":                                                     refused,
		"--oidc-service-issuer=" + issuer + "?prefix=ci:&audience=a":                                                                  accepted,
		"--links-dir=none --remote-url=file:bucket --metrics-token-file=none --admin-addr= --audit-log=new/audit --data-dir=new/data": accepted,
	}
	var tried []string
	for flags, want := range cases {
		args := strings.Fields("--kafka-addr=127.0.0.1:0 --admin-addr=127.0.0.1:0 --data-dir=" + t.TempDir() + " " + flags)
		got := accepted
		code, _, errs := check(args...)
		if code != 0 {
			got = refused
		} else if strings.Contains(errs, "the start may fail") {
			got = doubted
		}
		if err := starts(t, args, slog.New(slog.DiscardHandler)); got != want || (err == nil) != (want == accepted) {
			t.Errorf("%s: %s, want %s; the start: %v\n%s", flags, got, want, err, errs)
		}
		first, _, _ := strings.Cut(flags, "=")
		tried = append(tried, first)
	}
	f, _ := parseServer(nil, io.Discard)
	f.fs.VisitAll(func(flag *pflag.Flag) {
		if slices.Contains([]string{"url", "file", "dir"}, flag.Value.Type()) && !slices.Contains(tried, "--"+flag.Name) {
			t.Errorf("no case begins with --%s", flag.Name)
		}
	})
	// A cluster that has its first users no longer needs their file.
	if code, _, errs := check("--data-dir=new/data", "--bootstrap-user-file=none"); code != 0 || !strings.Contains(errs, "the start may fail") {
		t.Errorf("code %d, %s", code, errs)
	}
}

func TestCheckNotesABucketsMissingDirectory(t *testing.T) {
	dir := t.TempDir()
	for flags, want := range map[string]int{
		"--remote-url=file://DIR":                                               0,
		"--remote-url=file://DIR/none":                                          1,
		"--remote-url=file://DIR --restore --restore-from=file://DIR/none":      1,
		"--remote-url=file://DIR/none --restore --restore-from=file://DIR/gone": 2,
	} {
		code, _, errs := check(strings.Fields(strings.ReplaceAll("--data-dir=DIR/data "+flags, "DIR", dir))...)
		if code != 0 || strings.Count(errs, "create or mount the directory") != want {
			t.Errorf("%s: code %d, want %d notes:\n%s", flags, code, want, errs)
		}
	}
}

func TestCheckNotesAKeytabOfAnotherHost(t *testing.T) {
	keytab := kerberostest.File(t, kerberostest.Keytab(t, kerberostest.NewKey("kafka/h1.example.test")))
	for listener, noted := range map[string]bool{
		"sasl_plaintext://127.0.0.1:0?advertised=H1.example.test:9092": false,
		"sasl_plaintext://127.0.0.1:0?advertised=h1:9092":              false,
		"sasl_plaintext://127.0.0.1:0?advertised=h1.example:9092":      false,
		"sasl_plaintext://127.0.0.1:0?advertised=h:9092":               true,
		"sasl_plaintext://127.0.0.1:0?advertised=h2.example.test:9092": true,
		"plaintext://127.0.0.1:0?advertised=h2.example.test:9092":      false,
	} {
		code, _, errs := check("--data-dir="+t.TempDir(), "--kafka-addr="+listener, "--kerberos-keytab=FILE:"+keytab,
			"--kerberos-realm=R", "--kafka-config=super.users=User:alice")
		if code != 0 || strings.Contains(errs, "no principal for the advertised host") != noted {
			t.Errorf("%s: code %d\n%s", listener, code, errs)
		}
	}
}
