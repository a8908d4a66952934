package kerberos

import (
	"bytes"
	"encoding/asn1"
	"encoding/binary"
	"errors"
	"slices"

	"github.com/oiweiwei/gokrb5.fork/v9/asn1tools"
	"github.com/oiweiwei/gokrb5.fork/v9/crypto"
	"github.com/oiweiwei/gokrb5.fork/v9/gssapi"
	"github.com/oiweiwei/gokrb5.fork/v9/iana/keyusage"
	"github.com/oiweiwei/gokrb5.fork/v9/types"
)

// This file has the tokens of RFC 4121. Context tokens carry Kerberos messages, and wrap tokens the negotiation of SASL.

// mechanismOID is 1.2.840.113554.1.2.2 in DER, which stands for Kerberos 5.
const mechanismOID = "\x06\x09\x2a\x86\x48\x86\xf7\x12\x01\x02\x02"

// The ids of context tokens (RFC 4121, section 4.1).
const (
	requestToken = "\x01\x00" // AP-REQ
	replyToken   = "\x02\x00" // AP-REP
)

// IsFirstToken reports whether a frame begins like a client's first token. No Kafka request does.
func IsFirstToken(frame []byte) bool {
	const longestHeader = 6 // the tag and the length
	head := frame[:min(len(frame), longestHeader+len(mechanismOID))]
	return bytes.HasPrefix(head, []byte{0x60}) && bytes.Contains(head, []byte(mechanismOID))
}

// contextToken frames a Kerberos message (RFC 2743, section 3.1).
func contextToken(id string, message []byte) []byte {
	return asn1tools.AddASNAppTag(append([]byte(mechanismOID+id), message...), 0)
}

// contextMessage returns the Kerberos message in a context token.
func contextMessage(id string, token []byte) ([]byte, error) {
	var outer asn1.RawValue
	rest, err := asn1.Unmarshal(token, &outer)
	message, isKerberos := bytes.CutPrefix(outer.Bytes, []byte(mechanismOID+id))
	if err != nil || len(rest) > 0 || outer.Class != asn1.ClassApplication || outer.Tag != 0 || !isKerberos {
		return nil, errors.New("the token is not the expected Kerberos 5 message")
	}
	return message, nil
}

// An authenticator's checksum field has the GSS-API flags, after the channel bindings (RFC 4121, section 4.1.1).
const (
	flagsChecksumType = 0x8003
	bindingsBytes     = 16
	flagsOffset       = 4 + bindingsBytes
)

func flagsChecksum(flags uint32) types.Checksum {
	field := make([]byte, flagsOffset, flagsOffset+4)
	binary.LittleEndian.PutUint32(field, bindingsBytes)
	return types.Checksum{CksumType: flagsChecksumType, Checksum: binary.LittleEndian.AppendUint32(field, flags)}
}

func contextFlags(c types.Checksum) (uint32, error) {
	if c.CksumType != flagsChecksumType || len(c.Checksum) < flagsOffset+4 {
		return 0, errors.New("the authenticator is not one of GSS-API")
	}
	return binary.LittleEndian.Uint32(c.Checksum[flagsOffset:]), nil
}

// minCiphertext is the length of a confounder and of the longest checksum. Every real message is longer.
const minCiphertext = 16 + 24

// The flags of wrap tokens (RFC 4121, section 4.2.2).
const (
	sentByAcceptor = 1 << iota
	sealed
	acceptorSubkey
)

// noSecurityLayer is the message that offers or selects no protection of later traffic. Its first byte is a set of
// layers, and the others are a buffer size (RFC 4752, section 3.3).
const noSecurityLayer = "\x01\x00\x00\x00"

// securityContext is one side's state after the Kerberos messages.
type securityContext struct {
	key      types.EncryptionKey
	flags    byte   // of the tokens that this side sends
	sequence uint32 // of the one token that this side sends
}

func sealUsage(flags byte) uint32 {
	if flags&sentByAcceptor != 0 {
		return keyusage.GSSAPI_ACCEPTOR_SEAL
	}
	return keyusage.GSSAPI_INITIATOR_SEAL
}

// wrap returns a token that protects the integrity of a payload.
func (c securityContext) wrap(payload []byte) ([]byte, error) {
	token := gssapi.WrapToken{Flags: c.flags, SndSeqNum: uint64(c.sequence), Payload: payload}
	if err := token.SetCheckSum(c.key, sealUsage(c.flags)); err != nil {
		return nil, err
	}
	token.EC = uint16(len(token.CheckSum))
	return token.Marshal()
}

// unwrap returns the verified payload of the other side's token. It ignores the sequence number, because each side sends
// only one token, and the Go clients always number theirs 0.
func (c securityContext) unwrap(raw []byte) ([]byte, error) {
	if len(raw) <= gssapi.HdrLen {
		return nil, errors.New("the wrap token is too short")
	}

	// Windows rotates the bytes after the header to the right (RFC 4121, section 4.2.5).
	header := raw[:gssapi.HdrLen]
	body := raw[gssapi.HdrLen:]
	rotation := int(binary.BigEndian.Uint16(header[6:])) % len(body)
	straight := slices.Concat(header, body[rotation:], body[:rotation])

	var token gssapi.WrapToken
	if err := token.Unmarshal(straight, c.flags&sentByAcceptor == 0); err != nil {
		return nil, err
	}
	if token.Flags&sealed != 0 {
		return nil, errors.New("the wrap token is encrypted, which RFC 4752 does not allow")
	}
	if valid, _ := token.Verify(c.key, sealUsage(token.Flags)); !valid { // The library's error has the right checksum.
		return nil, errors.New("the wrap token has a wrong checksum")
	}
	return token.Payload, nil
}

// checkLayers verifies the other side's offer or choice of security layers.
func (c securityContext) checkLayers(token []byte) error {
	payload, err := c.unwrap(token)
	if err != nil {
		return err
	}
	if len(payload) < len(noSecurityLayer) || payload[0]&noSecurityLayer[0] == 0 {
		return errors.New("the other side requires a SASL security layer: use TLS instead")
	}
	return nil
}

// checkKey verifies that a session key or a subkey can be used.
func checkKey(key types.EncryptionKey) error {
	if !isAES(key.KeyType) {
		return refuse(notAES, "the session key has the encryption type %d", key.KeyType)
	}
	_, err := crypto.GetEncryptedData([]byte{0}, key, keyusage.AP_REP_ENCPART, 0) // This checks the key's length.
	return err
}
