package config

import "github.com/chronik-go/chronik/internal/config/charset"

func linkSettings() []setting {
	return []setting{
		text("links-dir", "dir", "the directory with a NAME.properties file for each cluster link, which holds the "+
			"source cluster's addresses and credentials", func(n *Node) *string { return &n.LinksDir }),
	}
}

// ClientProperties reads the properties file of a Kafka client. Values may have several lines, as
// certificates do. Errors show no value.
func ClientProperties(raw []byte) (map[string]string, error) {
	text, err := charset.MixedText(raw)
	if err != nil {
		return nil, err
	}
	out, _, err := parseProperties(text)
	return out, err
}
