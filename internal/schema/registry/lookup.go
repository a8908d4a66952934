package registry

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"errors"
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
	// A client that may not read an indirect import still finds a stored version, and learns nothing else.
	if !slices.ContainsFunc(among, func(v *catalog.Version) bool { return sameExceptText(v, &n.version) }) {
		if err := n.checkImports(); err != nil {
			return nil, err
		}
	}
	err := n.call.leader.withParser(func() (err error) {
		found, err = n.parseAndFind(among)
		if found != nil || err != nil && !isRefusal(err) {
			return err
		}
		if err := cmp.Or(n.checkImports(), err); err != nil {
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
		return n.findUnreadable(among, err)
	}
	if found := findSameText(among, &n.version); found != nil {
		return found, nil
	}
	return n.findEquivalent(among)
}

// findEquivalent returns the last of some versions that has the parsed candidate in another spelling, or nil. A version
// with the same normal form is preferred to one with only the same loose hash.
func (n *candidate) findEquivalent(among []*catalog.Version) (found *catalog.Version, err error) {
	if len(among) == 0 {
		return nil, nil
	}
	normal, looseHash := n.parsed.Normal(), n.parsed.LooseHash()
	for _, v := range slices.Backward(among) {
		writtenOut := mayBeWrittenOut(v, n.version)
		if !writtenOut && !sameExceptText(v, &n.version) {
			continue
		}
		stored, err := n.fingerprints.of(n.call.leader, v, writtenOut)
		switch {
		case err != nil:
			return nil, err
		case stored.normal == normal && (n.normalizes() || stored.foreign):
			return v, nil
		case stored.looseHash == looseHash && (n.normalizes() || stored.foreign || stored.sorted || writtenOut):
			found = cmp.Or(found, v)
		}
	}
	return found, nil
}

// mayBeWrittenOut reports whether a posted schema may be a stored one with the types of its references written out. The
// classes that Avro's compiler generates carry their schemas in that form.
func mayBeWrittenOut(stored *catalog.Version, posted catalog.Version) bool {
	if posted.Type() != schema.Avro || len(posted.References) > 0 || len(stored.References) == 0 {
		return false
	}
	posted.References = stored.References
	return sameExceptText(stored, &posted)
}

// findUnreadable is for a candidate that parse has refused. It returns the last of some versions that
// can't be parsed either, and differs only in spaces and comments. Otherwise it returns the refusal.
func (n *candidate) findUnreadable(among []*catalog.Version, refusal error) (*catalog.Version, error) {
	if !isRefusal(refusal) {
		return nil, refusal
	}
	tokenHash := schema.TokenHash(n.version.Text)
	for _, v := range slices.Backward(among) {
		if !sameExceptText(v, &n.version) {
			continue
		}
		stored, err := n.fingerprints.of(n.call.leader, v, false)
		if err != nil {
			return nil, err
		}
		if stored.tokenHash == tokenHash {
			return v, nil
		}
	}
	return nil, refusal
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

// fingerprint holds the hashes by which a stored version is matched with a posted schema. A version that can't be
// parsed has only tokenHash.
type fingerprint struct {
	normal, looseHash, tokenHash [sha256.Size]byte // see schema.Schema.Normal, LooseHash and schema.TokenHash
	// foreign says that another registry has printed the text, which may have changed its order.
	foreign bool
	// sorted says that the text is normalized, here or by another registry, so its original order is lost.
	sorted bool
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
	resolved   bool
}

// maxFingerprints is the number of additions after which the cache is emptied. That also removes the fingerprints of
// deleted versions.
const maxFingerprints = 100_000

// of returns the fingerprint of a stored version. With resolved it has only the loose hash, with the references written
// out.
func (f *fingerprints) of(l *leader, v *catalog.Version, resolved bool) (fingerprint, error) {
	key := fingerprintKey{catalog.ContextOf(v.Subject), v.SchemaType, v.GUID, resolved}
	if known, ok := f.known.Load(key); ok {
		return known.(fingerprint), nil
	}
	computed, err := computeFingerprint(l, v, resolved)
	if err != nil {
		return fingerprint{}, err
	}
	if f.added.Add(1)%maxFingerprints == 0 {
		f.known.Clear()
	}
	f.known.Store(key, computed)
	return computed, nil
}

func computeFingerprint(l *leader, v *catalog.Version, resolved bool) (fingerprint, error) {
	parsed, err := l.parseStored(v)
	if errors.Is(err, errUnreadable) || isRefusal(err) {
		return fingerprint{tokenHash: schema.TokenHash(v.Text)}, nil
	}
	if err != nil {
		return fingerprint{}, err
	}
	if resolved {
		return fingerprint{looseHash: parsed.ResolvedLooseHash()}, nil
	}
	printed, _ := parsed.Print() // A text that can't be printed here counts as foreign.
	normalized, _ := parsed.PrintNormalized()
	return fingerprint{
		normal: parsed.Normal(), looseHash: parsed.LooseHash(), foreign: printed != v.Text, sorted: normalized == v.Text,
	}, nil
}
