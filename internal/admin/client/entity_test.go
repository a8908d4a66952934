package client

import (
	"math"
	"math/rand/v2"
	"reflect"
	"strings"
	"testing"

	"github.com/chronik-go/chronik/internal/base/printable"
)

func drawEntityName(r *rand.Rand) *string {
	pieces := []string{"a", "*", DefaultName, ",", ":", " ", `"`, `\`, "CN=", ",OU=", ",client:", "user:", "\n", "ü"}
	if r.IntN(5) == 0 {
		return nil
	}

	var name strings.Builder
	for range 1 + r.IntN(4) {
		name.WriteString(pieces[r.IntN(len(pieces))])
	}
	return new(name.String())
}

func TestPrintedEntitiesParseBack(t *testing.T) {
	r := rand.New(rand.NewPCG(131, 3))
	for range 20_000 {
		want := []Entity{
			{"user": drawEntityName(r)},
			{"client-id": drawEntityName(r)},
			{"user": drawEntityName(r), "client-id": drawEntityName(r)},
			{"ip": []*string{nil, new("10.0.0.7"), new("::1")}[r.IntN(3)]},
		}[r.IntN(4)]

		if got, err := ParseEntity(printable.Line(want.String())); !reflect.DeepEqual(got, want) {
			t.Fatalf("%s is parsed as %s: %v", want, got, err)
		}

		names := map[string]string{}
		for kind := range want {
			names[kind] = want.Typed(kind)
		}
		if got, err := NewEntity(names); !reflect.DeepEqual(got, want) {
			t.Fatalf("%q are parsed as %s: %v", names, got, err)
		}
	}
}

func TestPrintedQuotasParseBack(t *testing.T) {
	r := rand.New(rand.NewPCG(131, 4))
	for range 20_000 {
		kind := QuotaKinds[r.IntN(len(QuotaKinds))]
		want := []float64{math.MaxInt64, float64(r.IntN(2000)) * 1e6, math.Ldexp(r.Float64(), r.IntN(70))}[r.IntN(3)]
		if kind.InBytes() {
			want = math.Ceil(want)
		}

		if got, err := kind.Parse(kind.Format(want)); got != want || err != nil {
			t.Fatalf("%s %v is printed as %s, which is %v: %v", kind.Name, want, kind.Format(want), got, err)
		}
	}
}
