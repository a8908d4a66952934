package certs

import (
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/chronik-go/chronik/internal/base/inputs"
)

// RevokedFile lists certificates that a node refuses beside those of the cluster's RevocationList. It may be missing.
// Each line has a time as in RFC 3339 and, behind a space, a subject as Kafka writes it: certificates
// of this subject that were issued before that time are refused. So a name can get another certificate,
// and no list of issued certificates is needed. Lines that begin with # are comments.
const RevokedFile = "revoked"

// fileRevocations hold a time for each subject: its certificates that were valid by that time are refused.
type fileRevocations map[string]time.Time

// fileOffset is how much earlier the time in a RevokedFile is than Revocation.IssuedBefore. The file has the last start of
// validity that an Authority has given a revoked certificate.
const fileOffset = clockSkew + time.Second

// fileLine returns the line of a RevokedFile for a revocation.
func fileLine(r Revocation) string {
	return r.IssuedBefore.Add(-fileOffset).UTC().Format(time.RFC3339) + " " + r.Subject + "\n"
}

// parseRevocations reads the content of a RevokedFile.
func parseRevocations(text []byte) (fileRevocations, error) {
	r, line := fileRevocations{}, 0
	for l := range strings.Lines(string(text)) {
		line++
		if l = strings.TrimSpace(l); l == "" || strings.HasPrefix(l, "#") {
			continue
		}
		when, subject, _ := strings.Cut(l, " ")
		until, err := time.Parse(time.RFC3339, when)
		if subject = strings.TrimSpace(subject); err != nil || subject == "" {
			return nil, fmt.Errorf("line %d is not a time and a subject, for example 2006-01-02T15:04:05Z CN=alice", line)
		}
		if until.After(r[subject]) {
			r[subject] = until
		}
	}
	return r, nil
}

// Revoke adds a line to the RevokedFile of a directory: all certificates that Authority has issued so far to a common
// name or a subject are refused. Revoke waits for up to a second, because certificate times are in whole seconds, and
// the next certificate that is issued must not count as revoked.
func Revoke(dir, name string) error {
	before := time.Now().Truncate(time.Second).Add(time.Second)
	var all []Revocation
	for _, subject := range subjectsOf(name) {
		all = append(all, Revocation{subject, before})
	}

	if err := RecordRevocations(dir, all...); err != nil {
		return err
	}
	<-time.After(time.Until(before))
	return nil
}

// RecordRevocations adds lines to the RevokedFile of a directory.
func RecordRevocations(dir string, all ...Revocation) error {
	path := filepath.Join(dir, RevokedFile)
	text, err := inputs.ReadSettings(path)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	if _, err := parseRevocations(text); err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	var line []byte
	if len(text) > 0 && text[len(text)-1] != '\n' {
		line = append(line, '\n')
	}
	for _, r := range all {
		line = append(line, fileLine(r)...)
	}
	return appendTo(path, line)
}

// Unrevoke removes the line of a revocation from the RevokedFile of a directory, if there is one.
func Unrevoke(dir string, r Revocation) error {
	path := filepath.Join(dir, RevokedFile)
	text, err := inputs.ReadSettings(path)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}

	lines := slices.Collect(strings.Lines(string(text)))
	kept := strings.Join(slices.DeleteFunc(lines, func(line string) bool { return line == fileLine(r) }), "")
	if len(kept) == len(text) {
		return nil
	}
	return replace(path, []byte(kept), 0o644)
}

// subjectsOf returns the subjects that a typed name may stand for. Users see a certificate as the principal
// User:CN=alice, so they may type that.
func subjectsOf(name string) []string {
	subjects := []string{"CN=" + escape(name)}
	if subject := strings.TrimPrefix(name, "User:"); strings.Contains(subject, "=") {
		subjects = append(subjects, subject)
	}
	return subjects
}

// IssuedFile lists the subjects to which a CA has issued certificates, one a line. It only serves to notice a misspelt
// name, and may be missing or incomplete.
const IssuedFile = "issued"

// RecordIssue adds the subject of a certificate to the IssuedFile of a directory.
func RecordIssue(dir string, issued PEM) error {
	chain, err := parseCertificates(issued.Certificate)
	if err != nil {
		return err
	}

	subject, err := Subject(chain[0].RawSubject)
	if err != nil || slices.Contains(issuedSubjects(dir), subject) {
		return err
	}
	return appendTo(filepath.Join(dir, IssuedFile), []byte(subject+"\n"))
}

// WasIssued says whether the IssuedFile of a directory lists a common name or a subject.
func WasIssued(dir, name string) bool {
	issued := issuedSubjects(dir)
	return slices.ContainsFunc(subjectsOf(name), func(subject string) bool { return slices.Contains(issued, subject) })
}

func issuedSubjects(dir string) []string {
	text, _ := inputs.ReadFile(filepath.Join(dir, IssuedFile), inputs.MaxList) // An unreadable file lists nothing.
	return strings.Split(string(text), "\n")
}

// appendTo appends to a file, durably. Neither a failure nor another writer can remove the earlier
// lines.
func appendTo(path string, line []byte) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o644)
	if err != nil {
		return err
	}
	_, err = f.Write(line)
	return firstError(err, f.Sync(), f.Close())
}

// check returns an error if a certificate is revoked.
func (r fileRevocations) check(c *x509.Certificate) error {
	if len(r) == 0 {
		return nil
	}
	subject, err := Subject(c.RawSubject)
	if err != nil {
		return err
	}
	if until, ok := r[subject]; ok && !c.NotBefore.After(until) {
		return errRevoked(subject)
	}
	return nil
}

// Revoked returns an error if the file of revoked certificates lists the certificate.
func (s *Store) Revoked(c *x509.Certificate) error { return s.Current().revoked.check(c) }

// FileRevocations returns the content of the file of revoked certificates.
func (s *Store) FileRevocations() RevocationList {
	var all []Revocation
	for subject, until := range s.Current().revoked {
		all = append(all, Revocation{subject, WithinRange(until.Add(fileOffset))})
	}
	return RevocationList{}.With(all...)
}
