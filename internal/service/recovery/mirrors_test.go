package recovery

import (
	"testing"
	"uuid"

	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/storage/objformat"
)

// The saved metadata lack the link, so it must exist, paused, exactly if the topic is read-only.
func TestAMirrorStaysReadOnlyUnlessASurvivorKnowsOfItsPromotion(t *testing.T) {
	const (
		copying  = `{"link":"l","round":1,"stage":"copying"}`
		draining = `{"link":"l","round":1,"stage":"draining"}`
		promoted = `{"link":"l","round":1,"stage":"promoted","forced":true,"skip":9,"ends":[5]}`
		adopted  = `{"link":"l","round":2,"stage":"copying"}`
		again    = `{"link":"l","round":2,"stage":"promoted"}`
	)
	for name, c := range map[string]struct {
		known metadata.MirrorStage
		saved string
		id    byte // the survivors' topic has 1
		want  metadata.MirrorStage
	}{
		"a known mirror":                  {metadata.Copying, copying, 1, metadata.Copying},
		"a known mirror, saved by 0.4.0":  {metadata.Copying, "", 1, metadata.Copying},
		"a planned promotion has begun":   {metadata.Copying, draining, 1, metadata.Copying},
		"a missed promotion":              {metadata.Draining, promoted, 1, metadata.Copying},
		"a promotion whose end is missed": {metadata.Promoting, promoted, 1, metadata.Promoting},
		"a known promotion":               {metadata.Promoted, promoted, 1, metadata.Promoted},
		"a missed adoption":               {"", copying, 1, metadata.Copying},
		"adopted after a promotion":       {metadata.Promoted, adopted, 1, metadata.Copying},
		"adopted and promoted again":      {metadata.Promoted, again, 1, metadata.Copying},
		"a new mirror":                    {"", copying, 2, metadata.Copying},
		"a new mirror, promoted":          {"", promoted, 2, metadata.Copying},
		"a topic in a mirror's place":     {metadata.Copying, "null", 2, ""},
	} {
		b := metadata.NewBuilder(metadata.Empty())
		topic := &metadata.Topic{Name: "t", ID: uuid.UUID{1}}
		if c.known != "" {
			topic.Mirror = &metadata.Mirror{Link: "l", Round: 1, Stage: c.known}
			b.PutLink("l", &metadata.Link{Promoted: []string{"t"}})
		}
		b.PutTopic(topic)
		known := b.Build()
		saved := objformat.Topic{Name: "t", ID: uuid.UUID{c.id}, Partitions: make([]objformat.Pin, 1), Mirror: []byte(c.saved)}
		img, _ := pauseMirrors(savedMetadata{img: metadata.Empty(), topics: []objformat.Topic{saved}}.addTo(known), known.Links)
		m := img.Topics.At("t").Mirror
		if (m == nil) != (c.want == "") || m != nil && (m.Stage != c.want || m.Skip != 0 || m.Ends != nil) {
			t.Errorf("%s: the mirror is %+v", name, m)
		}
		if l := img.Links["l"]; (l != nil) != m.ReadOnly() || l != nil && (!l.Paused || len(l.Promoted) > 0) {
			t.Errorf("%s: the link is %+v", name, l)
		}
	}
}
