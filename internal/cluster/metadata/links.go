package metadata

import (
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"uuid"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/base/patterns"
)

// LinkSettings are the operator's settings for a cluster link. The source's addresses and secrets are in a file
// on each node, so that nobody can send the secrets elsewhere through the cluster.
type LinkSettings struct {
	// Topics, Exclude and Groups are regular expressions for whole names.
	Topics  string `json:"topics"`
	Exclude string `json:"exclude"`
	Groups  string `json:"groups"`
	// ACLs says that all the source's ACLs are copied. Otherwise only its denials on the mirrors are.
	ACLs bool `json:"acls"`
	// WiderAccess accepts mirrors that are open to users whom the source denies. Only ACLs makes such a link copy any.
	// Release 0.8.0 drops it.
	WiderAccess bool `json:"allow_wider_access,omitempty"`
	// Rate limits each node's replication throughput, in bytes per second. 0 means no limit.
	Rate int64 `json:"max_bytes_per_second"`
}

// Link copies topics from another cluster, its source (package link).
type Link struct {
	LinkSettings
	Version int64  // grows by one with each change
	Cluster string // the source's id
	Paused  bool
	// Promoted lists the topics that were promoted, in sorted order. The link does not create mirrors of them again.
	Promoted []string
	// Copied are the ACLs that the link has created, sorted.
	Copied []auth.ACL
	// GroupConfigs are the source's configs as they were last copied, by group.
	GroupConfigs map[string]map[string]string `json:",omitempty"`
	// PassedOver maps a topic to the reason why it may be missing an application's output records. The copied offsets
	// of the consumer groups are already past the input records that produced this output.
	PassedOver map[string]string `json:",omitempty"`
	// Unplaced lists the consumer groups that have a committed offset for some partition at the source, but none for
	// that partition in this cluster. The value is the name of one affected topic.
	Unplaced map[string]string `json:",omitempty"`
	// Tried maps a topic to the consumer groups that have read its mirror in this cluster, and so keep their own
	// committed offsets. It is only for display.
	Tried map[string][]string `json:",omitempty"`
}

// Check validates the settings.
func (s LinkSettings) Check() error {
	for _, pattern := range []string{s.Topics, s.Exclude, s.Groups} {
		if len(pattern) > 64<<10 {
			return errors.New("a link's regular expressions have at most 64 KiB")
		}
		if _, err := regexp.Compile(pattern); err != nil {
			return fmt.Errorf("%w: write '.*' for all names, or 'a|b' for two", err)
		}
	}
	if s.Topics == "" {
		return errors.New("a link needs --topics, such as '.*': create replaces all settings")
	}
	if s.Rate < 0 {
		return errors.New("--rate must not be negative")
	}
	return nil
}

// Matcher returns a predicate that matches whole names against a pattern that Check has validated. An empty pattern
// matches nothing.
func Matcher(pattern string) func(name string) bool {
	re, err := patterns.Compile(pattern)
	return func(name string) bool { return err == nil && pattern != "" && re.MatchString(name) }
}

// Selects returns a predicate for the topics that match Topics and do not match Exclude.
func (s LinkSettings) Selects() func(topic string) bool {
	in, out := Matcher(s.Topics), Matcher(s.Exclude)
	return func(topic string) bool { return in(topic) && !out(topic) }
}

// Reserved returns a predicate for the topic names under which a link may yet create a mirror.
func (img *Image) Reserved() func(topic string) bool {
	selects := map[*Link]func(string) bool{}
	return func(topic string) bool {
		for _, l := range img.Links {
			if selects[l] == nil {
				selects[l] = l.Selects()
			}
			if selects[l](topic) && !slices.Contains(l.Promoted, topic) {
				return true
			}
		}
		return false
	}
}

// AwaitsSchemas returns the name of a link that may yet create SchemasTopic, or the empty text. A link
// whose mirrors are all promoted does not count, because this cluster has taken over from its source.
func (img *Image) AwaitsSchemas() string {
	copying := map[string]bool{}
	for _, t := range img.Topics.All() {
		if t.Mirror.ReadOnly() {
			copying[t.Mirror.Link] = true
		}
	}
	for _, name := range slices.Sorted(maps.Keys(img.Links)) {
		l := img.Links[name]
		selected := l.Selects()(SchemasTopic) && !slices.Contains(l.Promoted, SchemasTopic)
		if selected && (copying[name] || len(l.Promoted) == 0) {
			return name
		}
	}
	return ""
}

var linkName = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9_-]{0,63}$`)

// CheckLinkName refuses a name that can't be part of a file's name.
func CheckLinkName(name string) error {
	if !linkName.MatchString(name) {
		return fmt.Errorf("a link can't be named %.80q: give the name of its file without .properties, of up to 64 letters, digits, - and _", name)
	}
	return nil
}

// MirrorStage is a stage in a mirror's lifecycle. Only from Draining can a mirror return to an earlier stage.
type MirrorStage string

// The stages, in their order.
const (
	Copying   MirrorStage = "copying"
	Draining  MirrorStage = "draining"  // a planned promotion waits for the last records and offsets
	Promoting MirrorStage = "promoting" // the partitions stop being mirrors
	Promoted  MirrorStage = "promoted"
)

// Mirror identifies the source topic that a topic replicates, or replicated until its promotion.
type Mirror struct {
	Link    string      `json:"link"`
	Cluster string      `json:"source_cluster"`
	Topic   uuid.UUID   `json:"source_topic"`
	Stage   MirrorStage `json:"stage"`
	// Version grows by one with each change, and Round each time that the topic becomes a mirror.
	Version int64 `json:"version"`
	Round   int32 `json:"round"`
	// Ends holds, for each partition, the offset below which its records matched the source's at the promotion. For
	// an adopted topic that is not promoted yet, the offsets are from the time of the adoption.
	Ends []int64 `json:"ends,omitempty"`
	// Forced says that the promotion proceeds without contacting the source. Such a promotion leaves a gap of Skip
	// offsets. Until it is promoted, an adopted topic has the Skip of its source topic.
	Forced bool  `json:"forced,omitempty"`
	Skip   int64 `json:"skip,omitempty"`
	// Failed says that a partition had diverged from the source before the promotion, or that a recovery has kept
	// records that the source may lack.
	Failed bool `json:"failed,omitempty"`
	// PromotedAt is the time of the promotion in Unix milliseconds. Until it is promoted, an adopted topic has the
	// PromotedAt of its source topic.
	PromotedAt int64 `json:"promoted_at_ms,omitempty"`
	// Note says why the last promotion was abandoned, or holds a remark about that promotion.
	Note string `json:"note,omitempty"`
}

// ReadOnly reports whether clients may not write to the topic. m may be nil.
func (m *Mirror) ReadOnly() bool { return m != nil && m.Stage != Promoted }

// Follows reports whether records are to be copied. m may be nil.
func (m *Mirror) Follows() bool { return m != nil && (m.Stage == Copying || m.Stage == Draining) }

// Next returns a copy of m with the next Version and the given stage and note.
func (m Mirror) Next(stage MirrorStage, note string) *Mirror {
	m.Version, m.Stage, m.Note = m.Version+1, stage, note
	return &m
}

// Link returns a link, or nil.
func (b *Builder) Link(name string) *Link { return b.links[name] }

// PutLink adds or replaces a link. Nil removes it.
func (b *Builder) PutLink(name string, l *Link) {
	b.links, b.changed = cloned(b.links), true
	if b.links[name] = l; l == nil {
		delete(b.links, name)
	}
	if len(b.links) == 0 {
		b.links = nil
	}
}
