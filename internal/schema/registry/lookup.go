package registry

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/chronik-go/chronik/internal/schema"
	"github.com/chronik-go/chronik/internal/schema/catalog"
)

// lookUp answers with the version of a subject that has the posted schema.
func lookUp(c *call) (any, error) {
	found, err := c.evaluate(func(n *candidate) (change, error) {
		among := c.filterDeleted(n.versions)
		if len(among) == 0 {
			return nil, errNoSubject(c.subject)
		}
		found, err := n.find(among, func() error { return errNoSchema })
		if err != nil {
			return nil, err
		}
		return noChange(found), nil
	})
	if err != nil {
		return nil, err
	}
	return c.versionAnswer(*found.(*catalog.Version))
}

// find returns the last of some versions that has the posted schema. If there is none, it calls
// ifMissing and returns nil with that function's error. ifMissing may use the parsed schema, and
// may parse others.
func (n *candidate) find(among []*catalog.Version, ifMissing func() error) (*catalog.Version, error) {
	// Most clients post a text that is stored already, which then needs no parser.
	found := findSameText(among, &n.version)
	if found != nil {
		return found, nil
	}
	err := n.call.leader.withParser(func() (err error) {
		found, err = n.parseAndFind(among)
		if err != nil || found != nil {
			return err
		}
		return ifMissing()
	})
	return found, err
}

// parseAndFind parses the candidate. It returns the last of some versions that has the printed
// text, or else the last one with an equivalent schema, or nil.
func (n *candidate) parseAndFind(among []*catalog.Version) (*catalog.Version, error) {
	if err := n.parse(); err != nil {
		return nil, err
	}
	if found := findSameText(among, &n.version); found != nil {
		return found, nil
	}
	normal := n.parsed.Normal()
	normalize := n.call.flag("normalize") || n.config["normalize"] == true
	for _, v := range slices.Backward(among) {
		stored, err := n.fingerprints.of(n.call.leader, v)
		if err != nil {
			return nil, err
		}
		if stored.matches(normal, normalize) && sameExceptText(v, &n.version) {
			return v, nil
		}
	}
	return nil, nil
}

// findSameText returns the last of some versions that matches the posted one and has exactly its
// text, or nil.
func findSameText(among []*catalog.Version, posted *catalog.Version) *catalog.Version {
	for _, v := range slices.Backward(among) {
		if v.Text == posted.Text && sameExceptText(v, posted) {
			return v
		}
	}
	return nil
}

// sameExceptText compares the types and the references of two versions. It compares the metadata
// and the rules only if the posted version has some.
func sameExceptText(stored, posted *catalog.Version) bool {
	switch {
	case stored.SchemaType != posted.SchemaType:
		return false
	case posted.Metadata != nil && !bytes.Equal(stored.Metadata, posted.Metadata):
		return false
	case posted.RuleSet != nil && !bytes.Equal(stored.RuleSet, posted.RuleSet):
		return false
	case len(stored.References) != len(posted.References):
		return false
	}
	return slices.Equal(sortedByName(stored.References), sortedByName(posted.References))
}

func sortedByName(references []catalog.Reference) []catalog.Reference {
	byName := func(a, b catalog.Reference) int { return cmp.Compare(a.Name, b.Name) }
	return slices.SortedFunc(slices.Values(references), byName)
}

// fingerprint tells whether a stored version has the same schema as a posted one. That of a version
// which can't be parsed is zero, and matches nothing.
type fingerprint struct {
	normal [sha256.Size]byte // the hash of the schema's normal form
	// foreign says that another registry has printed the text, which may have changed its order.
	foreign bool
}

// matches reports whether a posted schema with another text counts as the stored one. Equal normal
// forms are enough only if the client asks for that, or if the stored text is foreign.
func (f fingerprint) matches(normal [sha256.Size]byte, normalize bool) bool {
	return f.normal == normal && (normalize || f.foreign)
}

// fingerprints is a cache, so that the versions of a subject are parsed only once.
type fingerprints struct {
	known sync.Map // from fingerprintKey to fingerprint
	added atomic.Int64
}

type fingerprintKey struct {
	context    string
	schemaType schema.Type
	guid       string
}

// maxFingerprints is after how many additions the cache is emptied. That also removes the
// fingerprints of deleted versions.
const maxFingerprints = 100_000

// of returns the fingerprint of a stored version.
func (f *fingerprints) of(l *leader, v *catalog.Version) (fingerprint, error) {
	key := fingerprintKey{catalog.ContextOf(v.Subject), v.SchemaType, v.GUID}
	if known, ok := f.known.Load(key); ok {
		return known.(fingerprint), nil
	}
	computed, err := computeFingerprint(l, v)
	if err != nil {
		return fingerprint{}, err
	}
	if f.added.Add(1)%maxFingerprints == 0 {
		f.known.Clear()
	}
	f.known.Store(key, computed)
	return computed, nil
}

func computeFingerprint(l *leader, v *catalog.Version) (fingerprint, error) {
	parsed, err := l.parseStored(v)
	if isRefusal(err) {
		return fingerprint{}, nil
	}
	if err != nil {
		return fingerprint{}, err
	}
	printed, _ := parsed.Print() // A text that can't be printed here counts as foreign.
	return fingerprint{normal: parsed.Normal(), foreign: printed != v.Text}, nil
}
