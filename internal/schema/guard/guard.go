// Package guard implements broker-side schema validation (config.Guards). A validated topic stores only records that
// are null, or carry the id or the GUID of a version of its subject.
//
// The node that a producer is connected to reads each batch once, and collects the schemas that its records refer to.
// The registry says which of them the subject lacks, mostly from its cache. The result then goes to the partition with
// the batch, because only the partition's leader knows whether the batch is a retry of a stored one.
//
// A frame is the wire-format prefix that carries a schema's id or GUID. A claim is a record's assertion that its schema
// is a version of a subject. A fault is the reason why one record is rejected.
package guard

import (
	"fmt"
	"slices"

	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/storage/record"
)

const (
	// MaxClaims bounds the different schemas that a batch may name, and so the size of a lookup.
	MaxClaims = 1000
	// maxFaults bounds the records that a refusal lists.
	maxFaults = 64
)

// headers has the keys of the headers in which serializers may put the frames of key and value.
var headers = [2]string{"__key_schema_id", "__value_schema_id"}

// Lookup returns the claims that are false. An error means that the claims could not be checked.
type Lookup func([]Claim) (denied []Claim, err error)

// Applies reports whether a topic has schema validation enabled.
func Applies(t *metadata.Topic) bool {
	return config.Guards[0].On(t.Configs) || config.Guards[1].On(t.Configs)
}

// Check validates a batch for a topic. The error is that of lookUp, which is called at most once.
func Check(t *metadata.Topic, batch []byte, lookUp Lookup) (*partition.ValidationResult, error) {
	c := &check{parts: guardedParts(t)}
	surveyed, err := record.Survey(batch, record.MaxInflated, headers, c.collect)
	if err != nil {
		// The partition reads the batch too, and normally answers with its own error.
		return &partition.ValidationResult{Faults: []partition.RecordError{{Message: err.Error()}}}, nil
	}
	result := &partition.ValidationResult{Surveyed: surveyed}
	if len(c.claims) > 0 {
		denied, err := lookUp(c.claims)
		if err != nil {
			return nil, err
		}
		c.deny(denied)
	}
	result.Faults = c.firstFaults()
	return result, nil
}

// check is the state of one Check.
type check struct {
	parts  []part
	claims []Claim
	faults []partition.RecordError
}

// part is the key or the value of the records.
type part struct {
	index   int // 0 for the key and 1 for the value, as in config.Guards and headers
	subject Subject
	uses    map[Ref]*use
	last    *use // the previous record's entry in uses, which the next record usually shares
}

// use has the indexes of the first records whose key or value refers to one schema.
type use struct {
	ref     Ref
	records []int32
}

func guardedParts(t *metadata.Topic) (parts []part) {
	for i, g := range config.Guards {
		if g.On(t.Configs) {
			subject := subjectFor(t.Name, g.Part, g.StrategyOf(t.Configs))
			parts = append(parts, part{index: i, subject: subject, uses: map[Ref]*use{}})
		}
	}
	return parts
}

// collect notes the schemas that record number i names.
func (c *check) collect(i int32, heads *record.Heads) {
	for j := range c.parts {
		p := &c.parts[j]
		frame := heads.Value
		if p.index == 0 {
			frame = heads.Key
		}
		if frame == nil {
			continue
		}
		if inHeader := heads.Headers[p.index]; inHeader != nil {
			frame = inHeader // Deserializers prefer the header too.
		}
		var ref Ref
		if !ref.read(frame) {
			c.addFault(p, i, "has no schema id: write it with a serializer for the schema registry")
			continue
		}
		if p.last == nil || p.last.ref != ref {
			p.last = c.useOf(p, ref)
		}
		if p.last == nil {
			c.addFault(p, i, "exceeds the limit of distinct schemas in a batch: send smaller batches")
		} else if len(p.last.records) < maxFaults {
			p.last.records = append(p.last.records, i)
		}
	}
}

// useOf returns the use of a schema, which is added if it is new. It returns nil beyond MaxClaims.
func (c *check) useOf(p *part, ref Ref) *use {
	if p.uses[ref] == nil && len(c.claims) < MaxClaims {
		p.uses[ref] = &use{ref: ref, records: make([]int32, 0, maxFaults)}
		c.claims = append(c.claims, Claim{Subject: p.subject, Ref: ref})
	}
	return p.uses[ref]
}

func (c *check) addFault(p *part, i int32, fault string) {
	if len(c.faults) < maxFaults {
		message := "the " + config.Guards[p.index].Part + " " + fault
		c.faults = append(c.faults, partition.RecordError{Index: i, Message: message})
	}
}

// deny adds the faults of the records that make false claims.
func (c *check) deny(claims []Claim) {
	for _, claim := range claims {
		for _, p := range c.parts {
			use := p.uses[claim.Ref]
			if use == nil || p.subject != claim.Subject {
				continue
			}
			fault := fmt.Sprintf("names the schema %v, which is not a version of %v", claim.Ref, claim.Subject)
			for _, i := range use.records {
				c.addFault(&p, i, fault)
			}
		}
	}
}

// firstFaults returns one fault for each record that has any, in the order of the records.
func (c *check) firstFaults() []partition.RecordError {
	slices.SortStableFunc(c.faults, func(a, b partition.RecordError) int { return int(a.Index - b.Index) })
	return slices.CompactFunc(c.faults, func(a, b partition.RecordError) bool { return a.Index == b.Index })
}
