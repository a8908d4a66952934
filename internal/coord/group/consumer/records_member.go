package consumer

import (
	"errors"

	"github.com/twmb/franz-go/pkg/kbin"
)

// encode returns the value of the member's record. The fields of a classic member are in tag 0.
func (m *Member) encode() []byte {
	b := kbin.AppendCompactNullableString(newValue(), m.Instance)
	b = kbin.AppendCompactNullableString(b, m.Rack)
	b = kbin.AppendCompactString(b, m.ClientID)
	b = kbin.AppendCompactString(b, m.ClientHost)
	b = AppendStrings(b, m.Topics)
	b = kbin.AppendCompactString(b, m.Regex)
	b = kbin.AppendInt32(b, m.RebalanceTimeout)
	b = kbin.AppendCompactNullableString(b, m.Assignor)

	if m.Classic == nil {
		return noTags(b)
	}
	return tag(b, 0, m.Classic.append(nil))
}

// append encodes the fields of a classic member as a nullable structure.
func (c *Classic) append(b []byte) []byte {
	b = append(b, 1) // The structure is not null.
	b = kbin.AppendInt32(b, c.SessionTimeout)
	b = kbin.AppendCompactArrayLen(b, len(c.Protocols))
	for _, p := range c.Protocols {
		b = kbin.AppendCompactString(b, p.Name)
		b = kbin.AppendCompactBytes(b, p.Metadata)
		b = noTags(b)
	}
	return noTags(b)
}

func decodeMember(id string, b []byte) (*Member, error) {
	r, err := ReadVersion(b)
	if err != nil {
		return nil, err
	}

	m := &Member{ID: id}
	m.Instance = r.CompactNullableString()
	m.Rack = r.CompactNullableString()
	m.ClientID = r.CompactString()
	m.ClientHost = r.CompactString()
	m.Topics = ReadStrings(r)
	if expression := r.CompactNullableString(); expression != nil {
		m.Regex = *expression
	}
	m.RebalanceTimeout = r.Int32()
	m.Assignor = r.CompactNullableString()

	err = ReadTags(r, func(number uint32, v *kbin.Reader) (err error) {
		if number == 0 {
			m.Classic, err = readClassic(v)
		}
		return err
	})
	if err := errors.Join(err, complete(r)); err != nil {
		return nil, err
	}
	return m, nil
}

// readClassic decodes the output of Classic.append. It returns nil for a null structure.
func readClassic(r *kbin.Reader) (*Classic, error) {
	if r.Int8() < 0 {
		return nil, complete(r)
	}

	const minProtocolBytes = 3 // one byte each for an empty name, empty metadata and no tags
	c := &Classic{SessionTimeout: r.Int32()}
	for n := count(r, minProtocolBytes); n > 0 && r.Ok(); n-- {
		p := Protocol{Name: r.CompactString(), Metadata: append([]byte{}, r.CompactBytes()...)}
		if err := ReadTags(r, nil); err != nil {
			return nil, err
		}
		c.Protocols = append(c.Protocols, p)
	}
	return c, errors.Join(ReadTags(r, nil), complete(r))
}
