package clusterfile

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"regexp"
	"slices"
	"sort"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/chronik-go/chronik/internal/config/charset"
)

// reader takes values out of the YAML of one file, and collects mistakes with their lines. Its
// methods take nil for a value that is absent.
type reader struct {
	path     string
	mistakes []mistake
	// allowance is how many more values may be read. It is negative once the file has exceeded a limit.
	allowance int
}

const (
	// maxRepeatedValues limits what anchors add to a file, and maxKeys a mapping, whose keys the library compares pairwise.
	maxRepeatedValues = 1_000_000
	maxKeys           = 1000
	maxMistakes       = 1000
)

// newReader returns the reader of a file. Without anchors, each value takes at least a byte of it.
func newReader(source Source) *reader {
	return &reader{path: source.Path, allowance: len(source.Text) + maxRepeatedValues}
}

// spend reports whether so many further values may be read.
func (r *reader) spend(n *yaml.Node, values int) bool {
	if r.allowance >= 0 && values > r.allowance {
		r.stop(n, "anchors repeat more than %d values: split the file, or use prefixes", maxRepeatedValues)
	}
	if r.allowance < 0 {
		return false
	}

	r.allowance -= values
	return true
}

// stop reports a last mistake, after which nothing more is read.
func (r *reader) stop(n *yaml.Node, format string, args ...any) {
	if r.allowance >= 0 {
		r.mistakes = append(r.mistakes, mistake{n.Line, r.at(n).errorf(format, args...)})
	}
	r.allowance = -1
}

// checkMappings rejects the large mappings in a node.
func (r *reader) checkMappings(n *yaml.Node) {
	if n.Kind == yaml.MappingNode && len(n.Content) > 2*maxKeys {
		r.stop(n, "this mapping has more than %d keys", maxKeys)
	}
	for _, inner := range n.Content {
		r.checkMappings(inner)
	}
}

type mistake struct {
	line int
	err  error
}

func (r *reader) line(n int) location { return location(fmt.Sprintf("%s:%d", r.path, n)) }

func (r *reader) at(n *yaml.Node) location { return r.line(n.Line) }

func (r *reader) fail(n *yaml.Node, format string, args ...any) {
	if len(r.mistakes) == maxMistakes {
		r.stop(n, "there are more mistakes")
	}
	if r.allowance >= 0 {
		r.mistakes = append(r.mistakes, mistake{n.Line, r.at(n).errorf(format, args...)})
	}
}

// err returns all mistakes in the order of their lines.
func (r *reader) err() error {
	slices.SortStableFunc(r.mistakes, func(a, b mistake) int { return a.line - b.line })
	var errs []error
	for _, m := range r.mistakes {
		errs = append(errs, m.err)
	}
	return errors.Join(errs...)
}

var libraryLine = regexp.MustCompile(`line (\d+): (.*)`)

// failSyntax reports an error of the YAML library, at the given line unless it names its own.
func (r *reader) failSyntax(line int, err error) {
	text := err.Error()
	if m := libraryLine.FindStringSubmatch(text); m != nil {
		line, _ = strconv.Atoi(m[1])
		text = m[2]
	}
	r.fail(&yaml.Node{Line: line}, "invalid YAML here or just below: %s", strings.TrimPrefix(text, "yaml: "))
}

// misaligned matches the errors in which the library names the start of a block, and not the wrong line.
var misaligned = regexp.MustCompile(`did not find expected (key|'-' indicator)`)

// documents returns the root node of each document in a file.
func (r *reader) documents(raw []byte) []*yaml.Node {
	text, err := charset.Text(raw)
	if err != nil {
		invalid, _ := errors.AsType[charset.Error](err)
		r.fail(&yaml.Node{Line: cmp.Or(invalid.Line, 1)}, "%v", err)
		return nil
	}

	tops, err := decode(text)
	switch {
	case err == nil:
	case misaligned.MatchString(err.Error()):
		r.fail(&yaml.Node{Line: firstLineWith(err, text)}, "invalid YAML: check this line's indentation and quotes")
	default:
		r.failSyntax(1, err)
	}

	for _, top := range tops {
		r.checkMappings(top)
	}
	return tops
}

func decode(text string) (tops []*yaml.Node, err error) {
	decoder := yaml.NewDecoder(strings.NewReader(text))
	for {
		var document yaml.Node
		if err := decoder.Decode(&document); errors.Is(err, io.EOF) {
			return tops, nil
		} else if err != nil {
			return tops, err
		}
		tops = append(tops, document.Content...)
	}
}

// firstLineWith locates a YAML error. It returns the smallest number of leading lines that reproduces the error.
func firstLineWith(whole error, text string) int {
	lines := slices.Collect(strings.Lines(text))
	return sort.Search(len(lines), func(count int) bool {
		_, err := decode(strings.Join(lines[:count], ""))
		return err != nil && err.Error() == whole.Error()
	})
}

func resolved(n *yaml.Node) *yaml.Node {
	if n.Kind == yaml.AliasNode {
		return n.Alias
	}
	return n
}

func absent(n *yaml.Node) bool { return n == nil || n.ShortTag() == "!!null" }

// mapping returns the values by their keys, with those of merged mappings. It is nil after a mistake.
func (r *reader) mapping(n *yaml.Node) map[string]*yaml.Node {
	out := map[string]*yaml.Node{}
	if absent(n) {
		return out
	}
	if n.Kind != yaml.MappingNode {
		r.fail(n, "expected lines of the form KEY: VALUE")
		return nil
	}
	if !r.spend(n, 1) {
		return nil
	}

	var values map[string]yaml.Node
	if err := n.Decode(&values); err != nil {
		r.failSyntax(n.Line, err)
		return nil
	}
	r.spend(n, len(values)*(1+len(values)/100)) // The second factor stands for the comparisons.
	for key, value := range values {
		out[key] = resolved(&value)
	}
	return out
}

// fields is mapping for known keys. Keys that begin with x- are free, as in Compose, to hold anchors.
func (r *reader) fields(n *yaml.Node, known ...string) map[string]*yaml.Node {
	values := r.mapping(n)
	for _, key := range slices.Sorted(maps.Keys(values)) {
		if slices.Contains(known, key) || strings.HasPrefix(key, "x-") {
			continue
		}
		at := values[key]
		for pair := range slices.Chunk(n.Content, 2) {
			if pair[0].Value == key {
				at = pair[0]
			}
		}
		r.fail(at, "unknown key %q: the keys here are %s", key, strings.Join(known, ", "))
	}
	return values
}

func (r *reader) list(n *yaml.Node) (items []*yaml.Node) {
	if n.Kind != yaml.SequenceNode {
		r.fail(n, "expected a list, whose items begin with a dash")
		return nil
	}
	if !r.spend(n, len(n.Content)) {
		return nil
	}
	for _, item := range n.Content {
		items = append(items, resolved(item))
	}
	return items
}

// text returns a scalar as it is written, so that names such as "007" and "no" do not become a number or a boolean.
func (r *reader) text(n *yaml.Node) string {
	if n.Kind != yaml.ScalarNode || absent(n) {
		r.fail(n, "expected one value")
		return ""
	}
	return n.Value
}

// texts reads one value, or a list of them.
func (r *reader) texts(n *yaml.Node) (values []string) {
	if n.Kind != yaml.SequenceNode {
		return []string{r.text(n)}
	}
	for _, item := range r.list(n) {
		values = append(values, r.text(item))
	}
	return values
}

// count reads a number from 1 to most. It returns 0 for one that is absent.
func (r *reader) count(n *yaml.Node, most int) int {
	if n == nil {
		return 0
	}
	count, err := strconv.Atoi(withoutExponent(n.Value))
	if err != nil || count < 1 || count > most {
		r.fail(n, "%q is not a number from 1 to %d", n.Value, most)
	}
	return count
}

func (r *reader) boolean(n *yaml.Node) (value bool) {
	if n != nil && n.Decode(&value) != nil {
		r.fail(n, "expected true or false, without quotes")
	}
	return value
}

// withoutExponent turns 6.048e+08, which is how Helm writes large numbers, into 604800000.
func withoutExponent(text string) string {
	number, err := strconv.ParseFloat(text, 64)
	if err != nil || !strings.ContainsAny(text, "eE") {
		return text
	}
	return formatNumber(number)
}

func formatNumber(n float64) string { return strconv.FormatFloat(n, 'f', -1, 64) }
