// Package sealed encrypts a text about a record with a key that follows from the record's own bytes.
//
// Such a text may be stored in another topic. Only a reader of the record can open it, so the ACLs of the record's
// topic protect the text too, and erasing the record makes every copy of the text unreadable. The protection is as
// strong as the record is hard to guess. The id and the time in an event's headers make that hard.
package sealed

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
)

// A Record has the bytes from which the key follows.
type Record struct {
	Key, Value []byte
	// Headers has the name and then the value of each header, in their stored order.
	Headers [][]byte
}

// Seal returns a text in a form that only Open of an equal record can read. The result needs no escaping in a URL.
func (r Record) Seal(text string) string {
	return base64.RawURLEncoding.EncodeToString(r.cipher().Seal(nil, nil, []byte(text), nil))
}

// Open returns a sealed text. It returns false if the text was sealed with another record, or is damaged.
func (r Record) Open(sealed string) (string, bool) {
	data, err := base64.RawURLEncoding.DecodeString(sealed)
	if err != nil {
		return "", false
	}
	text, err := r.cipher().Open(nil, nil, data, nil)
	return string(text), err == nil
}

func (r Record) cipher() cipher.AEAD {
	hash := sha256.New()
	for _, part := range append([][]byte{[]byte("stela sealed text"), r.Key, r.Value}, r.Headers...) {
		hash.Write(binary.BigEndian.AppendUint64(nil, uint64(len(part))))
		hash.Write(part)
	}
	block, _ := aes.NewCipher(hash.Sum(nil))       // It fails only for a key of another length.
	aead, _ := cipher.NewGCMWithRandomNonce(block) // It fails only for another cipher than AES.
	return aead
}
