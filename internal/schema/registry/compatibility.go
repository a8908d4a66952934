package registry

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/chronik-go/chronik/internal/schema"
	"github.com/chronik-go/chronik/internal/schema/catalog"
)

const (
	// transitive is the suffix of the compatibility levels that compare with all versions, not only the last.
	transitive = "_TRANSITIVE"
	// maxReasons is the number of incompatibilities after which no further version is compared.
	maxReasons = 100
	// detailsHidden replaces reasons that could name the fields of an import that the client may not read.
	detailsHidden = "the details need the permission Read on all that it imports"
)

// checkCompatibility compares the posted schema with the version that the path names. If the path names no version, it
// says whether the schema is compatible enough to be registered.
func checkCompatibility(c *call) (any, error) {
	return c.evaluate(func(n *candidate) (change, error) {
		reasons, err := n.compareAsRequested()
		if err != nil {
			return nil, err
		}
		result := map[string]any{"is_compatible": len(reasons) == 0}
		if c.flag("verbose") {
			result["messages"] = append([]string{}, reasons...) // An empty list must not become null.
		}
		return noChange(result), nil
	})
}

// compareAsRequested returns the reasons why the candidate fails checkCompatibility.
func (n *candidate) compareAsRequested() (reasons []string, err error) {
	c := n.call
	live := catalog.Live(n.versions)
	if c.version == 0 || c.version == latest && len(live) == 0 {
		// A schema that the subject has already is compatible.
		_, err = n.find(live, func() (err error) {
			reasons, err = n.compareWithPredecessors()
			return err
		})
		return reasons, err
	}
	named, err := pickVersion(live, c.subject, c.version)
	if err != nil {
		return nil, err
	}
	if err := n.checkImports(); err != nil {
		return nil, err
	}
	err = c.leader.withParser(func() (err error) {
		if err := n.parse(); err != nil {
			return err
		}
		reasons, err = n.compareWith([]*catalog.Version{named})
		return err
	})
	return reasons, err
}

// compareWithPredecessors returns the reasons why the parsed candidate can't be the subject's next version. The
// candidate first inherits any missing metadata and rules from the last version, because its metadata choose its
// predecessors.
func (n *candidate) compareWithPredecessors() ([]string, error) {
	live := catalog.Live(n.versions)
	if len(live) > 0 {
		inherit(&n.version, live[len(live)-1])
	}
	return n.compareWith(predecessors(&n.version, live, n.config))
}

// inherit gives a new version the metadata and the rules of the last one, unless it has its own.
func inherit(v, last *catalog.Version) {
	if v.Metadata == nil {
		v.Metadata = last.Metadata
	}
	if v.RuleSet == nil {
		v.RuleSet = last.RuleSet
	}
}

// predecessors returns those of a subject's live versions that a new one must be compatible with.
// If the config names a compatibility group, only versions with the same value of that property
// count.
func predecessors(v *catalog.Version, live []*catalog.Version, config catalog.Settings) []*catalog.Version {
	if property, _ := config["compatibilityGroup"].(string); property != "" {
		group := v.Property(property)
		inOtherGroup := func(other *catalog.Version) bool { return other.Property(property) != group }
		live = slices.DeleteFunc(slices.Clone(live), inOtherGroup)
	}
	if strings.HasSuffix(levelOf(config), transitive) {
		return live
	}
	return lastOnly(live)
}

// lastOnly returns a list with the last of some versions. It is empty if there are none.
func lastOnly(versions []*catalog.Version) []*catalog.Version {
	return versions[max(len(versions)-1, 0):]
}

func levelOf(config catalog.Settings) string { return fmt.Sprint(config[catalog.LevelField]) }

// compareWith returns the reasons why the parsed candidate is not compatible with some versions,
// beginning with the last version.
func (n *candidate) compareWith(versions []*catalog.Version) ([]string, error) {
	direction := strings.TrimSuffix(levelOf(n.config), transitive)
	if direction == "NONE" {
		return nil, nil
	}
	var reasons []string
	for _, v := range slices.Backward(versions) {
		old, err := n.call.leader.parseStored(v)
		if errors.Is(err, errUnreadable) {
			reasons = append(reasons, n.notCompared(v, err))
			break
		}
		if err != nil {
			return nil, err
		}
		n.parsed = n.call.leader.parser.Renew(n.parsed)
		found := incompatibilities(direction, n.parsed, old, v.Version)
		if len(found) > 0 && n.call.leader.hidesImportsOf(v) {
			found = []string{fmt.Sprintf("version %d is not compatible: %s", v.Version, detailsHidden)}
		}
		reasons = append(reasons, found...)
		if len(reasons) >= maxReasons {
			break
		}
	}
	return reasons, nil
}

// hidesImportsOf reports whether a stored version may import a subject that the client can't read.
func (l *leader) hidesImportsOf(v *catalog.Version) bool {
	var imported []string
	err := l.peek(func(s *state) { imported = s.catalog.ImportedSubjects(v) })
	return err != nil || slices.ContainsFunc(imported, func(subject string) bool { return !l.may.lists(subject) })
}

// notCompared returns the reason for a version that can't be parsed. Its records exist, so the candidate may break their
// readers.
func (n *candidate) notCompared(v *catalog.Version, why error) string {
	if n.call.leader.hidesImportsOf(v) {
		why = fmt.Errorf("the stored version %d %w: %s", v.Version, errUnreadable, detailsHidden)
	}
	return fmt.Sprintf("not compared, because %v. To go on without a check, soft-delete that version, or set the level NONE", why)
}

// incompatibilities compares a new schema with the old one of a version. direction is BACKWARD,
// FORWARD or FULL.
func incompatibilities(direction string, posted, old *schema.Schema, version int32) (reasons []string) {
	if direction != "FORWARD" {
		for _, why := range posted.Unreadable(old) {
			reasons = append(reasons, fmt.Sprintf("the new schema can't read version %d: %s", version, why))
		}
	}
	if direction != "BACKWARD" {
		for _, why := range old.Unreadable(posted) {
			reasons = append(reasons, fmt.Sprintf("version %d can't read the new schema: %s", version, why))
		}
	}
	return reasons
}
