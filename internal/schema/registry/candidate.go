package registry

import (
	"cmp"
	"errors"
	"reflect"
	"slices"

	"github.com/chronik-go/chronik/internal/schema"
	"github.com/chronik-go/chronik/internal/schema/catalog"
)

// errChanged makes the leader begin a request again, because its basis has changed.
var errChanged = errors.New("the subject keeps changing")

// basis is all of the state that a decision about a posted schema depends on.
type basis struct {
	versions   []*catalog.Version // of the subject, with the soft-deleted ones
	config     catalog.Settings
	mode       string
	references []catalog.Reference // as posted, but with a number in the place of latest
	imports    []schema.Import
	imported   []string // the subjects of the imports
	importErr  error    // says why the references can't be followed
}

// basisOf returns the basis for a posted schema. It stays valid when the catalog changes.
func basisOf(all *catalog.Catalog, posted catalog.Version) basis {
	posted.References = resolveLatest(all, &posted)
	imports, importErr := all.Imports(&posted)
	return basis{
		versions:   slices.Clone(all.Versions(posted.Subject)),
		config:     all.InForce(catalog.Config, posted.Subject),
		mode:       modeOf(all, posted.Subject),
		references: posted.References,
		imports:    imports,
		imported:   all.ImportedSubjects(&posted),
		importErr:  importErr,
	}
}

// resolveLatest returns a copy of the references of v in which latest is replaced by the number of
// the last live version. A reference to a subject without one stays as it is.
func resolveLatest(all *catalog.Catalog, v *catalog.Version) []catalog.Reference {
	references := slices.Clone(v.References)
	for i, reference := range references {
		if reference.Version != latest {
			continue
		}
		if last := all.Latest(v.Target(reference)); last != nil {
			references[i].Version = last.Version
		}
	}
	return references
}

// candidate is a posted schema while the leader evaluates it.
type candidate struct {
	basis
	call *call
	// version begins as a copy of the posted one. parse replaces its text by the printed form.
	version      catalog.Version
	parsed       *schema.Schema // nil until parse has succeeded
	fingerprints *fingerprints
}

// evaluate handles a request with a posted schema in two steps. First it calls prepare without a
// lock, because parsing and comparing may take long. Then, in the order of the writes, it carries
// out the change or returns the error that prepare has returned. If the basis has changed between
// the steps, it returns errChanged instead.
func (c *call) evaluate(prepare func(*candidate) (change, error)) (any, error) {
	n := &candidate{call: c, version: c.posted}
	err := c.leader.peek(func(s *state) {
		n.basis = basisOf(s.catalog, c.posted)
		n.fingerprints = &s.fingerprints
	})
	if err != nil {
		return nil, err
	}
	n.version.References = n.references

	// A refusal of prepare also depends on the basis, so it is confirmed like any other answer.
	decide, prepareErr := prepare(n)
	n.parsed = nil // A parsed schema's memory is budgeted only while the request holds a parser.
	if prepareErr != nil && !isRefusal(prepareErr) {
		return nil, prepareErr
	}
	return c.leader.write(func(all *catalog.Catalog) (decision, error) {
		if !reflect.DeepEqual(n.basis, basisOf(all, c.posted)) {
			return decision{}, errChanged
		}
		if prepareErr != nil {
			return decision{}, prepareErr
		}
		return c.leader.may.withinShare(catalog.MaxBytes, decide)(all)
	})
}

// parse parses the posted schema, and replaces its text by the printed form.
func (n *candidate) parse() error {
	v := &n.version
	if err := n.checkUnparsed(); err != nil {
		return err
	}
	l := n.call.leader
	if err := n.mayParse(v.Text); err != nil {
		return err
	}
	parsed, err := l.parser.Parse(v.Type(), v.Text, n.imports...)
	if err != nil {
		return errInvalidSchema(v, err)
	}
	return n.adopt(parsed, (*schema.Schema).Print)
}

// checkImports refuses a client that may not read all that the candidate imports.
func (n *candidate) checkImports() error { return n.call.leader.may.checkImports(n.imported) }

// checkUnparsed returns the refusals of parse that need no parser.
func (n *candidate) checkUnparsed() error {
	v := &n.version
	if err := cmp.Or(n.importErr, schema.Check(v.Type(), v.Text, n.imports)); err != nil {
		return errInvalidSchema(v, err)
	}
	return nil
}

// normalizes reports whether the request or the subject's config asks for the normalized form.
func (n *candidate) normalizes() bool {
	return n.call.flag("normalize") || n.config["normalize"] == true
}

// adopt replaces the candidate's text by a printed form of a schema.
func (n *candidate) adopt(parsed *schema.Schema, print func(*schema.Schema) (string, error)) error {
	v, l := &n.version, n.call.leader
	printed, err := print(parsed)
	if err != nil {
		return errInvalidSchema(v, err)
	}
	if len(printed) > schema.MaxText {
		return ErrTooLarge
	}
	if printed != v.Text && v.Type() != schema.JSON {
		// Readers get the printed text, so that is the one which must be valid and compatible.
		if err := n.mayParse(printed); err != nil {
			return err
		}
		parsed, err = l.parser.Parse(v.Type(), printed, n.imports...)
		if err != nil {
			return errInvalidSchema(v, err)
		}
	}
	v.Text = printed
	n.parsed = parsed
	return nil
}

func errInvalidSchema(v *catalog.Version, cause error) error {
	return refuse(badSchema, "Invalid schema of the type %.40s: %.2000v", v.Type(), cause)
}
