package certs

import (
	"crypto/x509"
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestARevocationCoversWhatAnyCAHasIssuedBeforeIt(t *testing.T) {
	files, err := NewAuthority("ca", time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	ca, err := ReadAuthority(files)
	if err != nil {
		t.Fatal(err)
	}
	issued, err := ca.Client("alice", time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	chain, err := parseCertificates(issued.Certificate)
	if err != nil {
		t.Fatal(err)
	}

	ours := chain[0]
	at := ours.NotBefore.Add(clockSkew)
	foreign := &x509.Certificate{RawSubject: ours.RawSubject, NotBefore: at}
	for name, c := range map[string]*x509.Certificate{"a backdated certificate": ours, "one of another CA": foreign} {
		earlier := RevocationList{}.With(Revocation{"CN=alice", at}, Revocation{"CN=alic", at.Add(time.Hour)},
			Revocation{"CN=alice,O=Acme", at.Add(time.Hour)})
		later := Revocation{"CN=alice", at.Add(time.Second)}

		if err := earlier.Check(c); err != nil {
			t.Errorf("%s that was issued after the revocation: %v", name, err)
		}
		if earlier.With(later).Check(c) == nil {
			t.Errorf("%s is accepted although it is revoked", name)
		}
		if undone := earlier.With(later, later).Without(later); !slices.Equal(undone, earlier) {
			t.Errorf("undoing a revocation leaves %v", undone)
		}
	}
}

func TestOnlySubjectsThatCanMatchAreAccepted(t *testing.T) {
	for name, want := range map[string]string{
		"alice": "CN=alice", "User:CN=alice": "CN=alice", "alice, of sales": `CN=alice\, of sales`,
		`CN=a\=b+UID=7,1.2.840.113549.1.9.1=#1600`: `CN=a\=b+UID=7,1.2.840.113549.1.9.1=#1600`,

		"": "", " ": "", "cn=alice": "", "CN=alice, O=Acme": "", "/O=Acme/CN=alice": "", "\xff=": "", strings.Repeat("a", maxSubject): "",
	} {
		got, err := ParseSubject(name)
		if (err != nil) != (want == "") || err == nil && got != want {
			t.Errorf("%.40q gives %q, %v", name, got, err)
		}
	}
}

func TestTheFileHasTheSameRevocationsAsTheList(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, RevokedFile)
	const forever = "# by hand\n9999-12-31T23:59:59Z CN=bob\n"
	if err := os.WriteFile(path, []byte(forever), 0o600); err != nil {
		t.Fatal(err)
	}
	alice := Revocation{"CN=alice", WithinRange(time.Now())}
	if err := RecordRevocations(dir, alice); err != nil {
		t.Fatal(err)
	}

	text, _ := os.ReadFile(path)
	parsed, err := parseRevocations(text)
	if err != nil {
		t.Fatal(err)
	}
	var s Store
	s.current.Store(&Pair{revoked: parsed})
	inFile := s.FileRevocations()
	if lacking := (RevocationList{alice}).Lacks(inFile); !inFile.Has(alice) || !slices.Equal(lacking, []string{"CN=bob"}) {
		t.Errorf("the file has %v, and the list lacks %v", inFile, lacking)
	}
	if _, err := json.Marshal(inFile); err != nil {
		t.Error(err)
	}

	err = Unrevoke(dir, alice)
	if text, _ = os.ReadFile(path); err != nil || string(text) != forever {
		t.Errorf("the file is left with %q, %v", text, err)
	}
}
