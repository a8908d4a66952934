package registry

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/chronik-go/chronik/internal/clock"
	"github.com/chronik-go/chronik/internal/schema"
	"github.com/chronik-go/chronik/internal/schema/catalog"
)

// maxReasons is after how many reasons no further version is compared.
const maxReasons = 100

// basis is all of the state that a verdict on a posted schema rests on.
type basis struct {
	versions   []*catalog.Version
	config     catalog.Settings
	mode       string
	references []catalog.Reference // with a number for latest
	imports    []schema.Import
	unresolved error
}

func (c *call) basis(all *catalog.Catalog) basis {
	v := c.posted
	v.References = slices.Clone(v.References)
	for i, r := range v.References {
		if last := all.Latest(v.Target(r)); r.Version == latest && last != nil {
			v.References[i].Version = last.Version
		}
	}
	b := basis{versions: slices.Clone(all.Versions(c.subject)), config: all.InForce(catalog.Config, c.subject), mode: modeOf(all, c.subject), references: v.References}
	b.imports, b.unresolved = all.Imports(&v)
	return b
}

// candidate is a posted schema while the leader judges it.
type candidate struct {
	*call
	basis
	v      catalog.Version // once it is parsed, with the printed text
	parsed *schema.Schema
	prints *prints
}

// judge calls work without a lock. Then it calls decide as a write, or returns the error of work,
// unless the basis has changed meanwhile.
func (c *call) judge(work func(*candidate) (decide change, err error)) (any, error) {
	n := &candidate{call: c, v: c.posted}
	if err := c.leader.peek(func(s *state) { n.basis, n.prints = c.basis(s.catalog), &s.prints }); err != nil {
		return nil, err
	}
	n.v.References = n.references
	decide, err := work(n)
	return c.leader.write(func(all *catalog.Catalog) (any, []catalog.Record, error) {
		if !reflect.DeepEqual(n.basis, c.basis(all)) {
			return nil, nil, errChanged
		}
		if err != nil {
			return nil, nil, err
		}
		return decide(all)
	})
}

// only returns the change that writes nothing.
func only(result any) change {
	return func(*catalog.Catalog) (any, []catalog.Record, error) { return result, nil, nil }
}

// parsing calls f when few enough others parse. A panic in a library refuses the request.
func (l *leader) parsing(f func() error) (err error) {
	if _, err := clock.Recv(l.r.cfg.Clock, l.ctx, l.r.parsing); err != nil {
		return err
	}
	defer func() {
		l.r.parsing <- struct{}{}
		if v := recover(); v != nil {
			err = refuse(badSchema, "Invalid schema: %.2000v", v)
		}
	}()
	return f()
}

// parse parses a stored version. The error is a *Refusal if the fault is the version's.
func (l *leader) parse(v *catalog.Version) (s *schema.Schema, err error) {
	var imports []schema.Import
	if lost := cmp.Or(l.ctx.Err(), l.peek(func(s *state) { imports, err = s.catalog.Imports(v) })); lost != nil {
		return nil, lost
	}
	if err == nil {
		s, err = schema.ParseAs(v.Type(), v.Text, imports...)
	}
	if err != nil {
		return nil, refuse(badSchema, "the stored version %d can't be read (delete it, or set the compatibility NONE): %.2000v", v.Version, err)
	}
	return s, nil
}

func (n *candidate) parse() error {
	err := n.unresolved
	if err == nil {
		n.parsed, err = schema.ParseAs(n.v.Type(), n.v.Text, n.imports...)
	}
	if err == nil {
		n.v.Text, err = n.parsed.Print()
	}
	if err == nil && len(n.v.Text) > schema.MaxText {
		return ErrTooLarge
	}
	if err == nil && n.v.Text != n.posted.Text && n.v.Type() != schema.JSON { // readers get this text
		n.parsed, err = schema.ParseAs(n.v.Type(), n.v.Text, n.imports...)
	}
	if err != nil {
		return refuse(badSchema, "Invalid schema of the type %.40s: %.2000v", n.v.Type(), err)
	}
	return nil
}

// print is what tells whether a stored version has the same schema as a posted one.
type print struct {
	normal [sha256.Size]byte
	// foreign says that another registry has printed the text, which may have changed its order.
	foreign bool
}

// prints remembers them by GUID, so that a subject's versions are parsed once.
type prints struct {
	byGUID sync.Map
	stored atomic.Int64
}

// maxPrints is after how many prints all are forgotten, and with them those of deleted versions.
const maxPrints = 100_000

func (p *prints) of(l *leader, v *catalog.Version) (out print, err error) {
	key := [3]string{catalog.ContextOf(v.Subject), string(v.SchemaType), v.GUID}
	if known, ok := p.byGUID.Load(key); ok {
		return known.(print), nil
	}
	s, err := l.parse(v)
	if err == nil {
		text, _ := s.Print()
		out = print{s.Normal(), text != v.Text}
	} else if _, unreadable := err.(*Refusal); !unreadable {
		return out, err
	}
	if p.stored.Add(1)%maxPrints == 0 {
		p.byGUID.Clear()
	}
	p.byGUID.Store(key, out)
	return out, nil
}

// alike compares all but the texts. Metadata and rules count only if the request has some.
func (n *candidate) alike(v *catalog.Version) bool {
	sorted := func(list []catalog.Reference) []catalog.Reference {
		return slices.SortedFunc(slices.Values(list), func(a, b catalog.Reference) int { return cmp.Compare(a.Name, b.Name) })
	}
	return v.SchemaType == n.v.SchemaType && len(v.References) == len(n.references) && slices.Equal(sorted(v.References), sorted(n.references)) &&
		(n.v.Metadata == nil || bytes.Equal(v.Metadata, n.v.Metadata)) && (n.v.RuleSet == nil || bytes.Equal(v.RuleSet, n.v.RuleSet))
}

// withText returns the last of some versions that has the candidate's very text, or nil.
func (n *candidate) withText(among []*catalog.Version) *catalog.Version {
	for _, v := range slices.Backward(among) {
		if v.Text == n.v.Text && n.alike(v) {
			return v
		}
	}
	return nil
}

// find returns the version that has the posted schema. If there is none it calls otherwise, which
// may compare the parsed schema.
func (n *candidate) find(among []*catalog.Version, otherwise func() error) (found *catalog.Version, err error) {
	if found = n.withText(among); found != nil {
		return found, nil
	}
	err = n.leader.parsing(func() error {
		if err := n.parse(); err != nil {
			return err
		}
		if found = n.withText(among); found != nil {
			return nil
		}
		normal, normalize := n.parsed.Normal(), n.flag("normalize") || n.config["normalize"] == true
		for _, v := range slices.Backward(among) {
			p, err := n.prints.of(n.leader, v)
			if err != nil || p.normal == normal && (normalize || p.foreign) && n.alike(v) {
				found = v
				return err
			}
		}
		return otherwise()
	})
	return found, err
}

func (n *candidate) level() string { return fmt.Sprint(n.config[catalog.LevelField]) }

// predecessors returns the versions that a new one must be compatible with. It takes the metadata
// and the rules of the last one unless it has its own.
func (n *candidate) predecessors() []*catalog.Version {
	live := catalog.Live(n.versions)
	if len(live) > 0 && n.v.Metadata == nil {
		n.v.Metadata = live[len(live)-1].Metadata
	}
	if len(live) > 0 && n.v.RuleSet == nil {
		n.v.RuleSet = live[len(live)-1].RuleSet
	}
	if property, _ := n.config["compatibilityGroup"].(string); property != "" {
		group := n.v.Property(property)
		live = slices.DeleteFunc(live, func(v *catalog.Version) bool { return v.Property(property) != group })
	}
	if strings.HasSuffix(n.level(), transitive) {
		return live
	}
	return live[max(len(live)-1, 0):]
}

// conflicts returns the reasons why the parsed schema is not compatible with some versions.
func (n *candidate) conflicts(with []*catalog.Version) (reasons []string, err error) {
	level := strings.TrimSuffix(n.level(), transitive)
	for i := len(with) - 1; i >= 0 && level != "NONE" && len(reasons) < maxReasons; i-- {
		old, err := n.leader.parse(with[i])
		if err != nil {
			return nil, err
		}
		if level != "FORWARD" {
			for _, why := range n.parsed.Unreadable(old) {
				reasons = append(reasons, fmt.Sprintf("the new schema can't read version %d: %s", with[i].Version, why))
			}
		}
		if level != "BACKWARD" {
			for _, why := range old.Unreadable(n.parsed) {
				reasons = append(reasons, fmt.Sprintf("version %d can't read the new schema: %s", with[i].Version, why))
			}
		}
	}
	return reasons, nil
}
