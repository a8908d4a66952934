// Package metadatatest changes metadata images in tests.
package metadatatest

import "github.com/chronik-go/chronik/internal/cluster/metadata"

// Put adds topics to an image, and replaces those with the same names. Copies of the image stay as
// they are.
func Put(img *metadata.Image, topics ...*metadata.Topic) {
	b := metadata.NewBuilder(img)
	for _, t := range topics {
		b.PutTopic(t)
	}
	*img = *b.Build()
}

// Delete removes a topic from an image. Copies of the image stay as they are.
func Delete(img *metadata.Image, name string) {
	b := metadata.NewBuilder(img)
	b.DeleteTopic(b.Topic(name))
	*img = *b.Build()
}
