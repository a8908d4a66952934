package bootstrap

import (
	"testing"
	"uuid"

	"github.com/chronik-go/chronik/internal/cluster/controller"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
)

func TestOnlyARecoveryFromItsOwnIncarnationFencesANode(t *testing.T) {
	member := func(node int32) Founder { return Founder{Node: node, Dir: uuid.UUID{byte(node)}} }
	b := metadata.NewBuilder(metadata.Empty())
	for node := int32(1); node <= 3; node++ {
		b.PutNode(&metadata.Node{ID: node, Dir: member(node).Dir})
	}
	recovered := func(from *metadata.Image, incarnation uint64, survivors ...int32) *metadata.Image {
		encoded, err := controller.EncodeImage(controller.Rebootstrap(from, incarnation, from.Index+1, survivors))
		if err != nil {
			t.Fatal(err)
		}
		img, err := controller.DecodeImage(encoded)
		if err != nil {
			t.Fatal(err)
		}
		return img
	}
	at := func(node int32, img *metadata.Image) Sighting {
		return Sighting{member(node), img.Incarnation, LineageOf(Identity{Incarnation: img.Incarnation}, img)}
	}
	first := b.Build()
	own := recovered(first, 5, 1, 2, 3)
	next := recovered(own, 4, 1, 2)
	for name, c := range map[string]struct {
		seen   []Sighting
		fenced bool
	}{
		"no response":                    {nil, false},
		"the same incarnation":           {[]Sighting{at(1, own)}, false},
		"an earlier incarnation":         {[]Sighting{at(1, first)}, false},
		"another recovery of the first":  {[]Sighting{at(1, recovered(first, 9, 1))}, false},
		"a recovery without the node":    {[]Sighting{at(1, next)}, true},
		"told by another survivor":       {[]Sighting{at(2, next)}, true},
		"another excluded node runs":     {[]Sighting{at(2, own), at(1, recovered(own, 4, 1))}, true},
		"two recoveries in a row":        {[]Sighting{at(2, recovered(next, 8, 2))}, true},
		"a recovery that keeps the node": {[]Sighting{at(1, recovered(own, 4, 1, 3))}, false},
		"a recovery that is scheduled":   {[]Sighting{{member(1), 4, LineageOf(Identity{Incarnation: 4}, own)}}, false},
		"a peer on 0.5.0":                {[]Sighting{{Member: member(1), Incarnation: 4}}, false},
		"a copy of a running member":     {[]Sighting{at(1, next), at(1, own)}, false},
		"a cluster with such a copy":     {[]Sighting{at(1, next), at(2, own)}, false},
	} {
		id := Identity{Node: 3, Dir: member(3).Dir, Incarnation: own.Incarnation}
		if got := DecideFence(id, c.seen); (got != nil) != c.fenced {
			t.Errorf("%s: the fence is %+v", name, got)
		}
	}
}
