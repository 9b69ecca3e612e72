package subscription

import (
	"encoding/binary"
	"math"
	"math/bits"
	"slices"
)

// Proxies limit the size of headers, and a cursor has an offset for each partition. The partitions
// of a topic grow at similar rates, so the packed format stores each offset's distance from their
// median. It consists of the median (8 bytes), an order k (1 byte), and one exponential-Golomb code
// of that order per offset: n zeros, and then the code plus 2^k in n+k+1 bits.
const (
	packedFormat    = 2
	packedHeadBytes = 9
	// Cursors up to maxPlainLength stay in the format that every release reads.
	maxPlainLength = 1024
	// Offsets of up to maxPackedBits cannot overflow a code.
	maxPackedBits = 60
)

// PackCursor returns a shorter spelling of a long cursor, and any other text as it is.
func PackCursor(cursor string) string {
	if len(cursor) <= maxPlainLength {
		return cursor
	}
	id, offsets, err := decodeCursor(cursor)
	if err != nil || len(offsets) == 0 || slices.Max(offsets) >= 1<<maxPackedBits {
		return cursor
	}
	if packed := sealCursor(packedFormat, id, packOffsets(offsets)); len(packed) < len(cursor) {
		return packed
	}
	return cursor
}

// codesOf returns small numbers for offsets near the median. The offset 0 has its own code and does
// not count for the median, because a read begins with 0 in all partitions.
func codesOf(offsets []int64) (median int64, codes []uint64) {
	sorted := slices.Sorted(slices.Values(offsets))
	zeros, _ := slices.BinarySearch(sorted, 1)
	median, codes = sorted[(zeros+len(sorted)-1)/2], make([]uint64, len(offsets))
	for i, offset := range offsets {
		if distance := offset - median; offset > 0 {
			codes[i] = uint64(distance<<1^distance>>63) + 1
		}
	}
	return median, codes
}

func codeBits(code uint64, order int) int { return 2*bits.Len64(code+1<<order) - order - 1 }

func packOffsets(offsets []int64) []byte {
	median, codes := codesOf(offsets)
	order, least := 0, math.MaxInt
	for candidate := range bits.Len64(slices.Max(codes)) + 1 {
		total := 0
		for _, code := range codes {
			total += codeBits(code, candidate)
		}
		if total < least {
			order, least = candidate, total
		}
	}
	packed, end := make([]byte, (least+7)/8), 0
	for _, code := range codes {
		end += codeBits(code, order)
		for at, rest := end-1, code+1<<order; rest > 0; at, rest = at-1, rest>>1 {
			packed[at/8] |= byte(rest&1) << (at % 8)
		}
	}
	return slices.Concat(binary.BigEndian.AppendUint64(nil, uint64(median)), []byte{byte(order)}, packed)
}

func unpackOffsets(b []byte) (offsets []int64, _ error) {
	if len(b) < packedHeadBytes {
		return nil, errDamagedCursor
	}
	median, order, packed := int64(binary.BigEndian.Uint64(b)), int(b[8]), b[packedHeadBytes:]
	bit := func(at int) uint64 { return uint64(packed[at/8] >> (at % 8) & 1) }
	for at, zeros := 0, 0; at < 8*len(packed); {
		if bit(at) == 0 {
			at, zeros = at+1, zeros+1
			continue
		}
		end, code := at+zeros+order+1, uint64(0)
		if end > 8*len(packed) || end-at > 64 {
			return nil, errDamagedCursor
		}
		for ; at < end; at++ {
			code = code<<1 | bit(at)
		}
		offset := int64(0)
		if code -= 1 << order; code > 0 {
			offset = median + (int64((code-1)>>1) ^ -int64((code-1)&1))
		}
		if offset < 0 || len(offsets) == maxCursorOffsets {
			return nil, errDamagedCursor
		}
		offsets, zeros = append(offsets, offset), 0
	}
	return offsets, nil
}
