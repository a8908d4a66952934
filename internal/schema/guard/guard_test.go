package guard

import (
	"errors"
	"math"
	"slices"
	"strings"
	"testing"
	"uuid"

	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/storage/record"
)

var (
	guid    = uuid.UUID{15: 1}
	guarded = &metadata.Topic{Name: "t", Configs: map[string]string{
		config.Guards[0].Validation: "true", config.Guards[1].Validation: " TRUE",
	}}
)

func framed(id int) []byte { return []byte{0, 0, 0, byte(id >> 8), byte(id)} }

func lookUp(claims []Claim) ([]Claim, error) {
	key, value := Subject{Name: "t-key"}, Subject{Name: "t-value"}
	registered := []Claim{{key, Ref{ID: 1}}, {value, Ref{ID: 2}}, {value, Ref{GUID: guid}}}
	return slices.DeleteFunc(slices.Clone(claims), func(c Claim) bool { return slices.Contains(registered, c) }), nil
}

func build(t *testing.T, b *record.Builder) []byte {
	t.Helper()
	batch, err := b.Build()
	if err != nil {
		t.Fatal(err)
	}
	return batch
}

func TestWhichRecordsPass(t *testing.T) {
	byGUID := append([]byte{1}, guid[:]...)
	tests := []struct {
		name               string
		key, value, header []byte
		fault              string
	}{
		{"ids", framed(1), framed(2), nil, ""},
		{"nulls", nil, nil, framed(9), ""},
		{"a GUID before the value", nil, byGUID, nil, ""},
		{"a GUID in the header", nil, []byte{}, byGUID, ""},
		{"an empty value", nil, []byte{}, nil, "the value has no schema id"},
		{"a short frame", framed(1)[:4], nil, nil, "the key has no schema id"},
		{"a short GUID", nil, byGUID[:16], nil, "the value has no schema id"},
		{"the id of the key", framed(1), framed(1), nil, "the value names the schema 1, which is not a version of the subject t-value"},
		{"a header that overrides the frame", nil, framed(2), framed(9), "the value names the schema 9"},
		{"two faults", framed(8), framed(9), nil, "the key names the schema 8"},
	}
	for _, test := range tests {
		for codec := record.None; codec.Valid(); codec++ {
			for _, padding := range []int{0, 70_000} { // The second is larger than the window for decompression.
				own := []record.RecordHeader{{Key: []byte("padding"), Value: make([]byte, padding)}}
				if test.header != nil {
					own = append(own, record.RecordHeader{Key: []byte(headers[1]), Value: test.header})
				}
				b := record.NewBuilder()
				b.Codec = codec
				b.Add(1, nil, framed(2)).Add(1, test.key, test.value, own...).Add(1, nil, framed(2))
				v, err := Check(guarded, build(t, b), lookUp)
				if err != nil {
					t.Fatal(err)
				}
				ok := len(v.Faults) == 0
				if test.fault != "" {
					ok = len(v.Faults) == 1 && v.Faults[0].Index == 1 && strings.HasPrefix(v.Faults[0].Message, test.fault)
				}
				if !ok {
					t.Errorf("%s, %v, padding %d: got %v, want %q", test.name, codec, padding, v.Faults, test.fault)
				}
			}
		}
	}
}

func TestNoBatchPassesUnchecked(t *testing.T) {
	b := record.NewBuilder()
	for id := range MaxClaims + 100 {
		b.Add(1, nil, framed(id))
	}
	batch := build(t, b)
	v, _ := Check(guarded, batch, func([]Claim) ([]Claim, error) { return nil, nil })
	if len(v.Faults) != maxFaults || v.Faults[0].Index != MaxClaims {
		t.Errorf("too many schemas: %v", v.Faults)
	}
	down := errors.New("no leader")
	if _, err := Check(guarded, batch, func([]Claim) ([]Claim, error) { return nil, down }); !errors.Is(err, down) {
		t.Errorf("without a registry: %v", err)
	}
	for _, size := range []int{0, 20, 70, len(batch) - 1} {
		if v, _ := Check(guarded, batch[:size], lookUp); len(v.Faults) == 0 {
			t.Errorf("the first %d bytes pass", size)
		}
	}
}

func TestAVerdictSparesNoOtherRule(t *testing.T) {
	v, _ := Check(guarded, build(t, record.NewBuilder().Add(20, nil, nil).Add(10, framed(1), nil)), lookUp)
	for rules, want := range map[record.Rules]bool{
		{Earliest: 10, Latest: 20}:          true,
		{Earliest: 11, Latest: 20}:          false,
		{Earliest: 10, Latest: 19}:          false,
		{Latest: math.MaxInt64, Keys: true}: false,
	} {
		if found, ok := v.Surveyed.Under(&rules); ok != want || ok && found.MaxTimestamp != 20 {
			t.Errorf("%+v: %+v, %v", rules, found, ok)
		}
	}
}
