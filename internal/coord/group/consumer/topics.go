package consumer

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"hash/fnv"
	"regexp"
	"regexp/syntax"
	"slices"
)

// Topic is a topic to which members can subscribe.
type Topic struct {
	Name       string
	ID         TopicID
	Partitions int32
}

// Topics is an immutable snapshot of the cluster's topics.
type Topics struct {
	// Version is different for different sets of topics.
	Version uint64

	sorted []Topic
	byName map[string]*Topic
	byID   map[TopicID]*Topic
}

// NewTopics returns the set of the given topics, which may be in any order. It reuses the memory of
// the slice.
func NewTopics(version uint64, topics []Topic) *Topics {
	slices.SortFunc(topics, func(a, b Topic) int { return cmp.Compare(a.Name, b.Name) })

	t := &Topics{
		Version: version,
		sorted:  topics,
		byName:  make(map[string]*Topic, len(topics)),
		byID:    make(map[TopicID]*Topic, len(topics)),
	}
	for i := range topics {
		topic := &topics[i]
		t.byName[topic.Name] = topic
		t.byID[topic.ID] = topic
	}
	return t
}

// Named returns the topic with a name, nil if there is none.
func (t *Topics) Named(name string) *Topic { return t.byName[name] }

// WithID returns the topic with an id, nil if there is none.
func (t *Topics) WithID(id TopicID) *Topic { return t.byID[id] }

// maxRegexSteps limits the number of steps into which a regular expression is compiled. In the
// worst case each step is executed for each character of each topic's name, and the coordinator
// does nothing else meanwhile. A list of two hundred names with | between them is within the limit.
const maxRegexSteps = 5_000

// maxWideClasses limits the Unicode classes and the ranges beyond ASCII in a regular expression. Parsing one takes many
// KiB, or milliseconds if case is ignored. So they are counted in the expression's text, before it is parsed.
const maxWideClasses = 32

var wideClass = regexp.MustCompile(`\\[pP]|-(?:\\x\{|[[:^ascii:]])`)

// CompileRegex compiles a client's regular expression so that it matches whole names. The syntax is
// RE2's. It refuses an expression that would take much memory or time.
func CompileRegex(expression string) (*regexp.Regexp, error) {
	if len(wideClass.FindAllStringIndex(expression, maxWideClasses+1)) > maxWideClasses {
		return nil, fmt.Errorf("%w: it has more than %d Unicode classes or ranges", ErrInvalidRegularExpression, maxWideClasses)
	}

	// The expression is parsed on its own first. "a)(b" is invalid, but would be valid between the
	// parentheses added below.
	parsed, err := syntax.Parse(expression, syntax.Perl)
	if err == nil && regexSteps(parsed) > maxRegexSteps {
		err = fmt.Errorf("it is too large: more than %d steps", maxRegexSteps)
	}
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrInvalidRegularExpression, err)
	}

	// The group around \A keeps regexp from building its one-pass matcher, which copies a class for
	// each step.
	re, err := regexp.Compile(`(\A)(?:` + expression + `)\z`)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrInvalidRegularExpression, err)
	}
	return re, nil
}

// regexSteps returns about how many steps an expression is compiled into, at most maxRegexSteps+1.
func regexSteps(re *syntax.Regexp) int {
	n := 1 + len(re.Rune)
	if re.Op == syntax.OpCharClass {
		n = 1
	}
	for _, sub := range re.Sub {
		n = min(n+regexSteps(sub), maxRegexSteps+1)
	}
	if re.Op == syntax.OpRepeat {
		n *= max(re.Min, re.Max) + 1
	}
	return min(n, maxRegexSteps+1)
}

// matching returns the names that a regular expression matches, sorted.
func (t *Topics) matching(re *regexp.Regexp) []string {
	names := []string{}
	for i := range t.sorted {
		if re.MatchString(t.sorted[i].Name) {
			names = append(names, t.sorted[i].Name)
		}
	}
	return names
}

// hash returns a hash of the names, ids and partition counts of the topics in names that exist.
// names must be sorted. The hash is 0 if none exists.
func (t *Topics) hash(names []string) int64 {
	h := fnv.New64a()
	anyExists := false
	var b []byte
	for _, name := range names {
		topic := t.byName[name]
		if topic == nil {
			continue
		}
		anyExists = true

		b = append(b[:0], name...)
		b = append(b, 0)
		b = append(b, topic.ID[:]...)
		b = binary.BigEndian.AppendUint32(b, uint32(topic.Partitions))
		h.Write(b)
	}

	if !anyExists {
		return 0
	}
	return int64(h.Sum64())
}
