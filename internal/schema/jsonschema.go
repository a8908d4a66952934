package schema

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"reflect"
	"regexp"
	"regexp/syntax"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/dlclark/regexp2/v2"
	"github.com/santhosh-tekuri/jsonschema/v6"
)

const (
	// jsonBase is the address of a schema without an $id. Nothing is ever fetched.
	jsonBase = "schema://registry/-"
	// maxJSONObjects bounds the objects and booleans in a schema and its imports, and maxJSONPaths
	// the bytes of their paths. The compiler keeps each path, and compares it with all others.
	maxJSONObjects, maxJSONPaths = 5000, 2 << 20
	// maxJSONWeight bounds the number of JSON values in a schema, weighted by their depth. Each value may be invalid,
	// and the compiler then keeps several errors with their paths.
	maxJSONWeight = 500_000
	// maxCauses is how many mistakes in a schema or a value are named.
	maxCauses = 5
	// maxPattern bounds a regular expression that is evaluated, in bytes.
	maxPattern = 2000
	// maxBacktracking bounds the time that one value may spend on patterns that Go's regexp does not support.
	maxBacktracking = time.Second
)

// rule is a compiled JSON Schema, or a part of one. nil admits everything.
type rule = jsonschema.Schema

// jsonSchema is a JSON Schema of draft 4 to 2020-12. Without $schema it is of draft 7, with prefixItems.
type jsonSchema struct {
	source  *tree
	root    *rule
	imports []Import
	*evaluator
}

// evaluator bounds the work with the rules of one compiler, whose schemas share their imports.
type evaluator struct {
	invalid error // an error in the schema that meter has found

	mu     sync.Mutex // held while rules or patterns are evaluated
	steps  int
	weight int   // the factor by which steps count for the current value; see validate
	unsure error // a pattern could not be evaluated
	// timeBudget is the time that is left for patterns that need backtracking. Comparisons have none, because their
	// results must not depend on the load of the machine.
	timeBudget time.Duration
}

// jsonImports finds the documents that $ref names.
type jsonImports struct {
	all                    []Import
	repairs                bool // whether violations of the draft are repaired
	tuples                 bool // whether convertTuples is applied
	objects, paths, weight int
}

// Load implements jsonschema.URLLoader.
func (l *jsonImports) Load(address string) (any, error) {
	if plain, err := url.PathUnescape(address); err == nil {
		address = plain
	}
	text, ok := importAt(l.all, address)
	if !ok {
		return nil, errors.New("it is not among the schema's references, and nothing is fetched")
	}
	_, doc, err := l.read(address, text)
	return doc, err
}

// importAt returns the text of the import with an address. The name of an import may be relative to any document.
func importAt(all []Import, address string) (text string, ok bool) {
	longest := 0
	for _, i := range all {
		name, _, _ := strings.Cut(strings.TrimLeft(i.Name, "./"), "#")
		if len(name) > longest && (address == name || strings.HasSuffix(address, "/"+name)) {
			text, longest = i.Text, len(name)
		}
	}
	return text, longest > 0
}

func (l *jsonImports) read(address, text string) (source *tree, doc any, err error) {
	if source, err = parseTree(text); err != nil {
		return nil, nil, err
	}
	if l.measure(source, len(address), 0); l.objects > maxJSONObjects || l.paths > maxJSONPaths {
		return nil, nil, fmt.Errorf("the schema has more than %d objects, or their paths and ids have more than %d bytes", maxJSONObjects, maxJSONPaths)
	}
	if l.weight > maxJSONWeight {
		return nil, nil, errors.New("the schema has too many values for their depth: shorten its lists, or move them to its definitions")
	}
	doc = source.document()
	if l.repairs {
		repair(doc, cmp.Or(address, jsonBase))
	}
	if l.tuples {
		convertTuples(doc)
	}
	return source, doc, nil
}

// measure adds a JSON value and all values inside it to the totals that read checks against the limits. path is the
// length of the value's path.
func (l *jsonImports) measure(t *tree, path, depth int) {
	const perValue = 8                            // the weight of an error without its path
	path += len(t.str("$id")) + len(t.str("id"))  // nested addresses may begin with the id
	l.weight += perValue + depth + depth*path/512 // the compiler copies the path at each of its steps
	if listed := t.get("enum"); listed.is('[') {  // enum values are not compiled as schemas
		l.weight -= perValue * len(listed.items)
	}
	if t.is('{') || t.is('t') || t.is('f') {
		l.objects, l.paths = l.objects+1, l.paths+path
	}
	for i, item := range t.items {
		step := 4
		if t.is('{') {
			step = len(t.keys[i]) + 1
		}
		l.measure(item, path+step, depth+1)
	}
}

func (p *Parser) parseJSONSchema(text string) (s *jsonSchema, err error) {
	last := p.json
	p.json = nil // A compiler is not used again after an error.
	if last != nil && last.budget > len(text) {
		if s, err = last.compile(text); err == nil {
			p.json = last
			return s, nil
		}
	}
	for _, repairs := range []bool{false, true} {
		c := newJSONCompiler(p.imports, repairs)
		if s, err = c.compile(text); err == nil {
			p.json = c
			return s, nil
		}
	}
	if mentionsTuples(text, p.imports) { // Draft 7 allows anything as prefixItems, so the schema may still be valid.
		c := newJSONCompiler(p.imports, true)
		c.loader.tuples = false
		return c.compile(text)
	}
	return nil, err
}

// jsonCompiler compiles schemas that have the same imports. It compiles the imports only once.
type jsonCompiler struct {
	compiler  *jsonschema.Compiler
	loader    *jsonImports
	evaluator *evaluator
	address   string // the URL under which the next schema is compiled
	// budget is how many more bytes of schemas this compiler takes before it is replaced. It keeps all of them in
	// memory.
	budget int
}

func newJSONCompiler(imports []Import, repairs bool) *jsonCompiler {
	e := new(evaluator)
	c := &jsonCompiler{
		compiler: jsonschema.NewCompiler(), loader: &jsonImports{all: imports, repairs: repairs, tuples: true},
		evaluator: e, address: jsonBase,
	}
	for _, i := range imports {
		c.budget += len(i.Text) / 2
	}
	c.compiler.DefaultDraft(jsonschema.Draft7)
	c.compiler.UseLoader(c.loader)
	c.compiler.UseRegexpEngine(func(text string) (jsonschema.Regexp, error) { return &pattern{of: e, text: text}, nil })
	return c
}

func (c *jsonCompiler) compile(text string) (*jsonSchema, error) {
	source, doc, err := c.loader.read("", text)
	if err != nil {
		return nil, err
	}
	s := &jsonSchema{source: source, imports: c.loader.all, evaluator: c.evaluator}
	s.mu.Lock()
	defer s.mu.Unlock()
	if err = c.compiler.AddResource(c.address, doc); err == nil {
		s.root, err = c.compiler.Compile(c.address)
	}
	if err != nil {
		return nil, oneLine(err)
	}
	c.budget -= len(text)
	c.address = fmt.Sprint(jsonBase, c.budget)
	s.meter(reflect.ValueOf(s.root))
	return s, s.invalid
}

// metered is the name of the format that counts steps.
const metered = "metered"

// counter returns a JSON Schema format that counts validation steps, and rejects every value after maxSteps. The
// validator has no work limit of its own, but stops evaluating a rule whose format rejects the value.
func (s *evaluator) counter(r *rule) *jsonschema.Format {
	cost := 1 + len(r.AllOf) + len(r.AnyOf) + len(r.OneOf) + len(r.Required)/8
	return &jsonschema.Format{Name: metered, Validate: func(v any) error {
		if d := r.DynamicRef; d != nil && d.Anchor != "" && d.Ref.DynamicAnchor == d.Anchor { // its target may have no counter
			s.unsure = errors.New("a $dynamicRef can't be evaluated here")
			return s.unsure
		}
		items, _ := v.([]any)
		properties, _ := v.(map[string]any)
		text, _ := v.(string)
		if r.UniqueItems && s.steps <= maxSteps {
			s.steps += len(appendKey(nil, items)) / keyStep
		}
		if s.steps += s.weight*(cost+len(items)+len(properties)) + len(text)/1024; s.steps > maxSteps {
			return errTooComplex
		}
		return nil
	}}
}

// validate checks a value against a rule, and must be called inside evaluate. Steps count more in a deep value, because
// each error has a copy of its path.
func (s *jsonSchema) validate(r *rule, value any) error {
	s.weight = 1 + depthOf(value)/4
	return r.Validate(value)
}

func depthOf(value any) (depth int) {
	items, _ := value.([]any)
	if properties, ok := value.(map[string]any); ok {
		items = slices.Collect(maps.Values(properties))
	}
	for _, item := range items {
		depth = max(depth, 1+depthOf(item))
	}
	return depth
}

// meter replaces the format of every rule in v by a step counter. The original formats can be dropped, because they are
// only annotations.
func (s *evaluator) meter(v reflect.Value) {
	switch v.Kind() {
	case reflect.Pointer, reflect.Interface:
		if r, ok := v.Interface().(*rule); ok && r != nil {
			if r.Format != nil && r.Format.Name == metered {
				return
			}
			if r.MultipleOf != nil && r.MultipleOf.Sign() <= 0 { // a $ref can lead where the metaschema does not look
				s.invalid = errors.New("multipleOf must be greater than 0")
			}
			s.list(r)
			r.Format, v = s.counter(r), reflect.ValueOf(r)
		}
		s.meter(v.Elem())
	case reflect.Struct:
		for i := range v.NumField() {
			if field := v.Field(i); field.CanInterface() && !field.IsZero() {
				s.meter(field)
			}
		}
	case reflect.Slice, reflect.Map:
		for _, item := range v.Seq2() {
			s.meter(item)
		}
	}
}

// firstCauses appends the innermost errors, up to maxCauses. The text of all errors would grow with the square of their
// depth.
func firstCauses(out, among []*jsonschema.ValidationError) []*jsonschema.ValidationError {
	for _, e := range among {
		if len(e.Causes) == 0 && len(out) < maxCauses {
			out = append(out, e)
		}
		out = firstCauses(out, e.Causes)
	}
	return out
}

// oneLine shortens an error of the JSON Schema library to a single line without internal URLs.
func oneLine(err error) error {
	inner := err
	if e, ok := errors.AsType[*jsonschema.SchemaValidationError](err); ok {
		inner = e.Err
	}
	if e, ok := errors.AsType[*jsonschema.ValidationError](inner); ok {
		e.Causes = firstCauses(nil, e.Causes)
	}
	text := strings.NewReplacer("jsonschema validation failed with '"+jsonBase+"#'\n- ", "", jsonBase, "", "schema://registry/", "").Replace(err.Error())
	return errors.New(strings.Join(strings.Fields(fmt.Sprintf("%.1000s", text)), " "))
}

// pattern is a regular expression that is compiled at its first use. A schema may therefore contain a pattern that Go's
// regexp does not support, such as a lookahead.
type pattern struct {
	of           *evaluator
	text         string
	compiled     *regexp.Regexp
	size         int             // the estimate of patternSize
	backtracking *regexp2.Regexp // set only for a pattern that Go's regexp does not support
}

// patternSize estimates the instructions of a pattern, with repetitions written out. A match
// may run each of them for each byte.
func patternSize(r *syntax.Regexp) int {
	size := 1
	if r.Op == syntax.OpLiteral {
		size = len(r.Rune)
	}
	for _, sub := range r.Sub {
		size += patternSize(sub)
	}
	return min(size*max(1, r.Min, r.Max), maxSteps)
}

func (p *pattern) String() string { return p.text }

// MatchString implements jsonschema.Regexp.
func (p *pattern) MatchString(s string) bool {
	if p.compiled == nil && p.backtracking == nil && len(p.text) <= maxPattern && p.of.steps <= maxSteps {
		p.of.steps += len(p.text) + 500*strings.Count(strings.ToLower(p.text), `\p`) // a class of Unicode is a large table
		if parsed, err := syntax.Parse(p.text, syntax.Perl); err == nil {
			p.size = patternSize(parsed)
			if p.of.steps += 2 * p.size; p.of.steps <= maxSteps {
				p.compiled, _ = regexp.Compile("()" + p.text) // the group prevents the one-pass form, which copies such tables
			}
			if sub := parsed.Sub; parsed.Op == syntax.OpConcat && len(sub) == 3 && sub[0].Op == syntax.OpBeginText &&
				sub[1].Op == syntax.OpRepeat && patternSize(sub[1].Sub[0]) == 1 && sub[2].Op == syntax.OpEndText {
				p.size = 2 // ^class{m,n}$ is in one state at a time
			}
		}
	}
	if p.compiled == nil {
		matches, ok := p.backtrack(s)
		if !ok {
			p.of.unsure = fmt.Errorf("the pattern %.100q can't be evaluated here", p.text)
		}
		return matches
	}
	p.of.steps += 1 + int(min(int64(p.size)*int64(len(s))/64, maxSteps))
	return p.of.steps <= maxSteps && p.compiled.MatchString(s)
}

// backtrack matches by the rules of ECMAScript. ok is false if the pattern is not valid, or if the
// time is used up.
func (p *pattern) backtrack(s string) (matches, ok bool) {
	if p.of.timeBudget <= 0 || len(p.text) > maxPattern || p.of.steps > maxSteps {
		return false, false
	}
	began := time.Now()
	defer func() { p.of.timeBudget -= time.Since(began) }()
	if p.backtracking == nil {
		compiled, err := regexp2.Compile(escapeLoneBrackets(p.text), regexp2.ECMAScript|regexp2.Unicode)
		if err != nil { // Only the non-Unicode syntax accepts needless escapes.
			compiled, err = regexp2.Compile(p.text, regexp2.ECMAScript)
		}
		if err != nil {
			return false, false
		}
		p.backtracking = compiled
	}
	p.backtracking.MatchTimeout = p.of.timeBudget
	matches, err := p.backtracking.MatchString(s)
	return matches, err == nil
}

// patternToken matches an escape, a character class, a quantifier, or a bracket that belongs to none of them.
var patternToken = regexp.MustCompile(`(?s)\\[pPu]\{[^}]*\}|\\.|\[(?:\\.|[^\]\\])*\]|\{\d+(?:,\d*)?\}|[\]{}]`)

// escapeLoneBrackets escapes the brackets that stand for themselves. Java accepts most of them as they are, but
// ECMAScript's Unicode syntax does not, and its other syntax has no \p{...}.
func escapeLoneBrackets(pattern string) string {
	return patternToken.ReplaceAllStringFunc(pattern, func(token string) string {
		if len(token) == 1 {
			return `\` + token
		}
		return token
	})
}

// check returns why a value does not fit the schema, or why that can't be determined.
func (s *jsonSchema) check(value any) (err error) {
	_, unsure := s.evaluate(func() {
		s.timeBudget = maxBacktracking
		err = s.validate(s.root, value)
	})
	return cmp.Or(unsure, err)
}

// evaluate calls f, which uses rules or patterns of the schema. It returns the steps that f has used. After an error
// the caller must ignore the results of f.
func (s *jsonSchema) evaluate(f func()) (steps int, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.steps, s.unsure = 1, nil
	s.timeBudget = 0
	if f(); s.steps > maxSteps {
		return s.steps, errTooComplex
	}
	return s.steps, s.unsure
}

func (s *jsonSchema) print() (string, error) { return string(s.source.append(nil, style{})), nil }

func (s *jsonSchema) normal() []byte { return s.source.append(nil, style{sorted: true}) }

func (s *jsonSchema) printNormalized() (string, error) { return string(s.normal()), nil }

func (s *jsonSchema) looseForm() []byte {
	return s.source.append(nil, style{sorted: true, byValue: true})
}

func (s *jsonSchema) describes(record string) bool { return s.source.str("title") == record }

func (s *jsonSchema) decode(value []byte, _ []int) ([]byte, error) { return compact(value) }

func compact(value []byte) ([]byte, error) {
	var out bytes.Buffer
	if err := json.Compact(&out, value); err != nil {
		return nil, fmt.Errorf("it is not valid JSON: %w", err)
	}
	return out.Bytes(), nil
}

func (s *jsonSchema) encode(b, value []byte) ([]byte, error) {
	v, err := parseTree(string(value))
	if err != nil {
		return nil, err
	}
	err = s.check(v.document())
	if _, invalid := errors.AsType[*jsonschema.ValidationError](err); invalid {
		return nil, oneLine(err)
	}
	if err != nil {
		return nil, err
	}
	return v.append(b, style{}), nil
}
