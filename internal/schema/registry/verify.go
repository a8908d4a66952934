package registry

import (
	"errors"
	"slices"
	"strings"
	"uuid"

	"github.com/chronik-go/chronik/internal/schema/catalog"
	"github.com/chronik-go/chronik/internal/schema/guard"
)

// verifyMethod is the request method with which a broker asks the registry's leader to check the schemas of
// produced records. Clients do not use it.
const verifyMethod = "VERIFY"

// verifyClaims answers a list of claims with a list of the subjects that make them true, without their contexts. A
// false claim gets an empty string.
func verifyClaims(c *call) (any, error) {
	var claims []guard.Claim
	if err := c.decodeBody(&claims); err != nil {
		return nil, err
	}
	found, err := c.leader.read(func(all *catalog.Catalog) (any, error) { return versionsNamed(all, claims), nil })
	if err != nil {
		return nil, err
	}
	subjects := make([]string, len(claims))
	for i, versions := range found.([][]*catalog.Version) {
		if subjects[i], err = c.leader.subjectAmong(versions, claims[i].Subject); err != nil {
			return nil, err
		}
	}
	return subjects, nil
}

// versionsNamed returns for each claim the versions of all contexts that have its id or its GUID.
func versionsNamed(all *catalog.Catalog, claims []guard.Claim) [][]*catalog.Version {
	byRef := map[guard.Ref][]*catalog.Version{}
	found := make([][]*catalog.Version, len(claims))
	for i, claim := range claims {
		switch ref := claim.Ref; {
		case byRef[ref] != nil: // Thousands of subjects may have one schema.
		case ref.GUID != uuid.Nil():
			byRef[ref] = versionsWithGUID(all, ref.GUID.String())
		default:
			byRef[ref] = all.ByNumber(ref.ID)
		}
		found[i] = byRef[claim.Ref]
	}
	return found
}

func versionsWithGUID(all *catalog.Catalog, guid string) []*catalog.Version {
	return slices.DeleteFunc(all.ByGUID(guid), func(v *catalog.Version) bool { return v.GUID != guid })
}

// subjectAmong returns the name of the wanted subject if one of the versions belongs to it, or "". With the record
// name strategies (wanted.ByRecord), the subject must be wanted.Name followed by the full name of a record type
// that the version defines.
func (l *leader) subjectAmong(versions []*catalog.Version, wanted guard.Subject) (string, error) {
	for _, v := range versions {
		_, name := catalog.Split(v.Subject)
		if !wanted.ByRecord && name == wanted.Name {
			return name, nil
		}
		if record, ok := strings.CutPrefix(name, wanted.Name); ok && wanted.ByRecord {
			if ok, err := l.describes(v, record); ok || err != nil {
				return name, err
			}
		}
	}
	return "", nil
}

// describes reports whether a version defines the record type with the given full name. If the version can't be parsed,
// its text need only contain the last part of the name, so that its producers are not blocked.
func (l *leader) describes(v *catalog.Version, record string) (ok bool, err error) {
	if !strings.Contains(v.Text, record[strings.LastIndexByte(record, '.')+1:]) {
		return false, nil
	}
	err = l.withParser(func() error {
		parsed, err := l.parseStored(v)
		ok = err == nil && parsed.Describes(record)
		return err
	})
	if errors.Is(err, errUnreadable) || isRefusal(err) {
		return true, nil
	}
	return ok, err
}
