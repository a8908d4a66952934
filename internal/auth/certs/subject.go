package certs

import (
	"encoding/asn1"
	"encoding/hex"
	"fmt"
	"strings"
	"unicode/utf8"

	"github.com/chronik-go/chronik/internal/base/inputs"
)

// attributes are the names that Java gives to types of attributes in the format of RFC 2253. It
// writes all others as numbers.
var attributes = map[string]string{
	"2.5.4.3": "CN", "2.5.4.6": "C", "2.5.4.7": "L", "2.5.4.8": "ST", "2.5.4.9": "STREET", "2.5.4.10": "O", "2.5.4.11": "OU",
	"0.9.2342.19200300.100.1.25": "DC", "0.9.2342.19200300.100.1.1": "UID",
}

type attribute struct {
	Type  asn1.ObjectIdentifier
	Value asn1.RawValue
}

// Subject formats a distinguished name (x509.Certificate.RawSubject) in the way of Java's X500Principal.getName, whose
// result Kafka uses as the name of a client: the last part first, as RFC 2253 says. ACLs that were written for Kafka
// therefore match. pkix.Name.String orders and merges the attributes in another way.
func Subject(raw []byte) (string, error) {
	var parts []asn1.RawValue
	if rest, err := asn1.Unmarshal(raw, &parts); err != nil || len(rest) > 0 {
		return "", fmt.Errorf("the certificate's subject can't be read: %w", firstError(err, errTrailing))
	}
	out := make([]string, len(parts))
	for i, p := range parts {
		var set []attribute
		if rest, err := asn1.UnmarshalWithParams(p.FullBytes, &set, "set"); err != nil || len(rest) > 0 {
			return "", fmt.Errorf("the certificate's subject can't be read: %w", firstError(err, errTrailing))
		}
		all := make([]string, len(set))
		for j, a := range set {
			all[j] = a.String()
		}
		out[len(parts)-1-i] = strings.Join(all, "+")
	}
	return strings.Join(out, ","), nil
}

func (a attribute) String() string {
	oid := a.Type.String()
	name, known := attributes[oid]
	text, isText := a.text()
	if !known || !isText {
		if !known {
			name = oid
		}
		return name + "=#" + hex.EncodeToString(a.Value.FullBytes)
	}
	return name + "=" + escape(text)
}

// text returns the value if it is one of ASN.1's strings.
func (a attribute) text() (string, bool) {
	v := a.Value
	if v.Class != asn1.ClassUniversal {
		return "", false
	}
	switch v.Tag {
	case asn1.TagUTF8String, asn1.TagPrintableString, asn1.TagIA5String, asn1.TagT61String, asn1.TagGeneralString:
		return string(v.Bytes), utf8.Valid(v.Bytes)
	}
	return "", false
}

func escape(s string) string {
	var b strings.Builder
	end := len(strings.TrimRight(s, " "))
	start := len(s) - len(strings.TrimLeft(s, " "))
	for i, r := range s {
		switch {
		case r == 0:
			b.WriteString(`\00`)
			continue
		case strings.ContainsRune(`,=+<>#;"\`, r), r == ' ' && (i < start || i >= end):
			b.WriteByte('\\')
		}
		b.WriteRune(r)
	}
	return b.String()
}

// SubjectIn returns the Subject of the first certificate in a PEM file.
func SubjectIn(path string) (string, error) {
	text, err := inputs.ReadSettings(path)
	if err != nil {
		return "", err
	}

	chain, err := parseCertificates(text)
	if err != nil {
		return "", fmt.Errorf("%s: %w", path, err)
	}
	return Subject(chain[0].RawSubject)
}
