package state

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"iter"
	"strings"

	"github.com/stela-db/stela/client"
)

// A Digest is a hash of the domain rows, and of the keys of the parked events, at some offsets.
type Digest struct {
	Sum  [sha256.Size]byte
	Keys int64          // rows
	Cut  client.Offsets // offsets up to which the topics were folded
}

// String returns the sum in hexadecimal.
func (d Digest) String() string { return hex.EncodeToString(d.Sum[:]) }

// Digest returns the digest of the state that the transaction sees.
func (t *Tx) Digest() (Digest, error) {
	digest := Digest{Cut: t.Folded()}
	hash := sha256.New()
	var length [8]byte
	for key, value := range t.scanCompared(spaceDomain) {
		digest.Keys++
		for _, part := range [][]byte{key[1:], value} {
			binary.BigEndian.PutUint64(length[:], uint64(len(part)))
			hash.Write(length[:])
			hash.Write(part)
		}
	}
	for key := range t.scanSpace(spaceParked) {
		binary.BigEndian.PutUint64(length[:], uint64(len(key)))
		hash.Write(length[:])
		hash.Write(key)
	}
	if t.err != nil {
		return Digest{}, t.err
	}
	hash.Sum(digest.Sum[:0])
	return digest, nil
}

// A Difference is the first row in which two databases differ. Left or Right is "" if that database has no such row.
type Difference struct {
	Key   string `json:"key"`
	Left  string `json:"left"`
	Right string `json:"right"`
}

// Compare returns the first difference between the domain rows or the parked events of two transactions, nil if there
// is none.
func Compare(left, right *Tx) (*Difference, error) {
	if difference, err := compare(left, right, spaceDomain); difference != nil || err != nil {
		return difference, err
	}
	return compare(left, right, spaceParked)
}

func compare(left, right *Tx, space byte) (*Difference, error) {
	nextLeft, stopLeft := iter.Pull2(left.scanCompared(space))
	defer stopLeft()
	nextRight, stopRight := iter.Pull2(right.scanCompared(space))
	defer stopRight()
	for {
		leftKey, leftValue, moreLeft := nextLeft()
		rightKey, rightValue, moreRight := nextRight()
		if left.err != nil || right.err != nil {
			return nil, fmt.Errorf("compare states: %w", cmp.Or(left.err, right.err))
		}
		switch {
		case !moreLeft && !moreRight:
			return nil, nil //nolint:nilnil // no difference is the good answer
		case moreLeft && moreRight && string(leftKey) == string(rightKey):
			if space == spaceDomain && string(leftValue) != string(rightValue) {
				return &Difference{Key: formatKey(leftKey), Left: string(leftValue), Right: string(rightValue)}, nil
			}
		case moreLeft && (!moreRight || string(leftKey) < string(rightKey)):
			return &Difference{Key: formatKey(leftKey), Left: string(leftValue)}, nil
		default:
			return &Difference{Key: formatKey(rightKey), Right: string(rightValue)}, nil
		}
	}
}

// formatKey formats a domain key as table/part/part.
func formatKey(key []byte) string {
	if key[0] == spaceParked || key[0] == spaceParked-toUpper {
		return fmt.Sprintf("parked %q", key[1:])
	}
	table, _, err := parsePart(key[1:])
	if err != nil {
		return fmt.Sprintf("%q", key)
	}
	parts, err := domainParts(key)
	if err != nil {
		return fmt.Sprintf("%q", key)
	}
	return strings.Join(append([]string{table}, parts...), "/")
}
