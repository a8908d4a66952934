package certs

import (
	"cmp"
	"crypto/x509"
	"fmt"
	"maps"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"time"
	"unicode/utf8"
)

// Revocation revokes the certificates that a subject has got before some time, from any CA. So the subject can get a new
// certificate, and nobody needs a list of those that were issued.
type Revocation struct {
	// Subject is formatted as the function Subject does it.
	Subject string `json:"subject"`
	// IssuedBefore is in whole seconds, like the times in a certificate.
	IssuedBefore time.Time `json:"issued_before"`
}

// WithinRange returns the closest time that a Revocation can have. JSON has no form for some others.
func WithinRange(t time.Time) time.Time {
	const endOfYear9999 = 253402300799
	return time.Unix(min(max(t.Unix(), 0), endOfYear9999), 0).UTC()
}

// maxSubject bounds the bytes of a revoked subject.
const maxSubject = 1024

// subjectSyntax matches what Subject returns. Other spellings of a subject would match no certificate.
var subjectSyntax = func() *regexp.Regexp {
	types := strings.Join(slices.Sorted(maps.Values(attributes)), "|")
	attribute := `(` + types + `|\d+(\.\d+)+)=(\\.|[^,+=\\])*`
	return regexp.MustCompile(`^` + attribute + `([,+]` + attribute + `)*$`)
}()

// ParseSubject returns the subject for a common name, a subject, or a principal such as User:CN=alice.
func ParseSubject(name string) (string, error) {
	if strings.TrimSpace(name) == "" {
		return "", fmt.Errorf("%q is not a name", name)
	}

	subject := strings.TrimPrefix(name, "User:")
	if !strings.Contains(subject, "=") {
		subject = "CN=" + escape(subject)
	}
	return subject, CheckSubject(subject)
}

// CheckSubject returns an error unless a text has the form of a subject.
func CheckSubject(subject string) error {
	if len(subject) > maxSubject || !utf8.ValidString(subject) || !subjectSyntax.MatchString(subject) {
		return fmt.Errorf("%.100q is not a subject: write it as Kafka does, such as CN=alice,OU=sales,O=Acme, "+
			"without spaces after the commas, in up to %d bytes", subject, maxSubject)
	}
	return nil
}

// backdated is a name in the certificates of an Authority. It says that they were issued clockSkew after they became valid.
var backdated = &url.URL{Scheme: "chronik", Host: "backdated"}

// issuedAt returns when a certificate was issued, or an earlier time if its CA does not tell.
func issuedAt(c *x509.Certificate) time.Time {
	if slices.ContainsFunc(c.URIs, func(u *url.URL) bool { return u.String() == backdated.String() }) {
		return c.NotBefore.Add(clockSkew)
	}
	return c.NotBefore
}

// RevocationList is sorted by subject and time, and never changes. It keeps a subject's earlier revocations, so that
// undoing a mistaken one does not undo those too.
type RevocationList []Revocation

func compareRevocations(a, b Revocation) int {
	return cmp.Or(strings.Compare(a.Subject, b.Subject), a.IssuedBefore.Compare(b.IssuedBefore))
}

// Has reports whether the list has exactly this revocation.
func (l RevocationList) Has(r Revocation) bool {
	_, found := slices.BinarySearchFunc(l, r, compareRevocations)
	return found
}

// With returns the list with more revocations.
func (l RevocationList) With(more ...Revocation) RevocationList {
	all := slices.Concat(l, more)
	slices.SortFunc(all, compareRevocations)
	return slices.CompactFunc(all, func(a, b Revocation) bool { return compareRevocations(a, b) == 0 })
}

// Without returns the list without a revocation.
func (l RevocationList) Without(r Revocation) RevocationList {
	i, found := slices.BinarySearchFunc(l, r, compareRevocations)
	if !found {
		return l
	}
	return slices.Concat(l[:i], l[i+1:])
}

// Latest returns the revocation of a subject that covers all its others.
func (l RevocationList) Latest(subject string) (Revocation, bool) {
	end, _ := slices.BinarySearchFunc(l, subject, func(r Revocation, subject string) int {
		return cmp.Or(strings.Compare(r.Subject, subject), -1)
	})
	if end == 0 || l[end-1].Subject != subject {
		return Revocation{}, false
	}
	return l[end-1], true
}

// Lacks returns the subjects of which another list revokes more certificates than this one.
func (l RevocationList) Lacks(other RevocationList) (subjects []string) {
	for _, r := range other {
		if own, _ := l.Latest(r.Subject); own.IssuedBefore.Before(r.IssuedBefore) {
			subjects = append(subjects, r.Subject)
		}
	}
	return slices.Compact(subjects)
}

// Check returns an error if a certificate is revoked.
func (l RevocationList) Check(c *x509.Certificate) error {
	if len(l) == 0 {
		return nil
	}

	subject, err := Subject(c.RawSubject)
	if err != nil {
		return err
	}
	if r, found := l.Latest(subject); found && issuedAt(c).Before(r.IssuedBefore) {
		return errRevoked(subject)
	}
	return nil
}

func errRevoked(subject string) error {
	return fmt.Errorf("the certificate of %s was revoked", subject)
}
