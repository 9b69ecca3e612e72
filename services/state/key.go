package state

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"strings"
)

// Key spaces; see the package comment.
const (
	spaceDomain   = 'd'
	spaceFolded   = 'f'
	spaceInput    = 'i'
	spaceRejected = 'a'

	spaceParked        = 'p'
	spaceWaiting       = 'q'
	spaceDropped       = 'x'
	spaceParkedOffsets = 'c'

	spaceCause          = 'e'
	spaceWatermark      = 'w'
	spaceCausesComplete = 'j'
	spaceOldCauses      = 'k'
	spaceForeignEvents  = 'o'
	spaceForeignInputs  = 'n'

	spaceFoldedTopic = 'u'
	spaceInputTopic  = 't'
	spaceCluster     = 'l'

	spaceShape   = 's'
	spaceVersion = 'v'
	toUpper      = 'a' - 'A' // see Tx.space

	spaceBuild       = 'b'
	spaceBuildFolded = 'r' // Old states also have this byte alone as a key, with the name of another writer.
	spaceErasure     = 'g'

	// These two keys have no meaning, and all others sort between them.
	lowestKey, highestKey = 0x00, 0xfe
)

// appendPart appends a string with escapes and a terminator, so that keys sort by their parts.
func appendPart(dst []byte, part string) []byte {
	for {
		zero := strings.IndexByte(part, 0)
		if zero < 0 {
			break
		}
		dst, part = append(append(dst, part[:zero+1]...), 0xff), part[zero+1:]
	}
	dst = append(dst, part...)
	return append(dst, 0, 1)
}

var errKey = errors.New("not a key of this database")

// parsePart returns the first part of key and the remaining bytes.
func parsePart(key []byte) (part string, rest []byte, err error) {
	var b []byte
	for {
		i := bytes.IndexByte(key, 0)
		if i < 0 || i+1 >= len(key) {
			return "", nil, fmt.Errorf("unterminated key part in %q: %w", key, errKey)
		}
		b = append(b, key[:i]...)
		switch key[i+1] {
		case 1:
			return string(b), key[i+2:], nil
		case 0xff:
			b = append(b, 0)
		default:
			return "", nil, fmt.Errorf("escape %#02x in %q: %w", key[i+1], key, errKey)
		}
		key = key[i+2:]
	}
}

// key returns a key of a space and parts. It is valid until the next call.
func (t *Tx) key(space byte, first string, parts ...string) []byte {
	t.buffer = appendPart(append(t.buffer[:0], t.space(space)), first)
	for _, part := range parts {
		t.buffer = appendPart(t.buffer, part)
	}
	return t.buffer
}

// domainKey returns the key of a row in a table.
func (t *Tx) domainKey(table string, parts ...string) []byte {
	return bytes.Clone(t.key(spaceDomain, table, parts...))
}

// domainParts returns the parts of a domainKey without the table.
func domainParts(key []byte) ([]string, error) {
	_, rest, err := parsePart(key[1:])
	if err != nil {
		return nil, err
	}
	var parts []string
	for len(rest) > 0 {
		var part string
		if part, rest, err = parsePart(rest); err != nil {
			return nil, err
		}
		parts = append(parts, part)
	}
	return parts, nil
}

func checkpointKey(space byte, topic string, partition int32) []byte {
	return binary.BigEndian.AppendUint32(appendPart(append(make([]byte, 0, len(topic)+16), space), topic), uint32(partition))
}

func parseCheckpointKey(key []byte) (topic string, partition int32, err error) {
	topic, rest, err := parsePart(key[1:])
	if err == nil && len(rest) != 4 {
		err = fmt.Errorf("checkpoint %q: %w", key, errKey)
	}
	if err != nil {
		return "", 0, err
	}
	return topic, int32(binary.BigEndian.Uint32(rest)), nil
}

func rejectedKey(topic string, partition int32, offset int64) []byte {
	return binary.BigEndian.AppendUint64(checkpointKey(spaceRejected, topic, partition), uint64(offset))
}

func parseRejectedKey(key []byte) (topic string, partition int32, offset int64, err error) {
	if len(key) < 8 {
		return "", 0, 0, fmt.Errorf("rejected input %q: %w", key, errKey)
	}
	topic, partition, err = parseCheckpointKey(key[:len(key)-8])
	return topic, partition, int64(binary.BigEndian.Uint64(key[len(key)-8:])), err
}

// prefixEnd returns the first key after all keys with this prefix; nil if there is none.
func prefixEnd(prefix []byte) []byte {
	end := bytes.Clone(prefix)
	for i := len(end) - 1; i >= 0; i-- {
		if end[i]++; end[i] != 0 {
			return end[:i+1]
		}
	}
	return nil
}
