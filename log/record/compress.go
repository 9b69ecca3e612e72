package record

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/snappy"
	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4/v4"
)

const (
	// zstdMaxWindow is the largest window that zstd producers use (level 22). DecodeAll uses the output
	// as the window, so a large window costs no memory.
	zstdMaxWindow = 1 << 27
	// zstdBlockBytes is the largest output of one block, which takes at least zstdBlockHeader bytes.
	zstdBlockBytes      = 128 << 10
	zstdBlockHeader     = 3
	zstdSlack           = zstdBlockBytes + 64
	zstdInitialCapacity = 64 << 10
	zstdGrowth          = 4
	// snappyMaxRatio bounds the compression ratio of raw snappy: a copy of 64 bytes takes 3.
	snappyMaxRatio = 22

	xerialHeaderBytes = 16
	firstGrowth       = 4 << 10
	usualRatio        = 6

	// maxPooledCopy keeps a rare huge batch from occupying memory for as long as small ones are read.
	maxPooledCopy = 4 << 20
)

// Codecs compresses and decompresses the records of batches (see compression.go). It pools codec state. The zero value is
// ready to use, from any goroutine.
type Codecs struct {
	copies      sync.Pool // of BorrowRecords
	gzipReaders sync.Pool
	gzipWriters [gzip.BestCompression + 1]sync.Pool // by level; 0 is the default
	lz4Readers  sync.Pool
	lz4Writers  sync.Pool
	zstdReaders sync.Pool
	zstdWriters [zstd.SpeedBestCompression + 1]sync.Pool // by level
}

// Decompress appends the decompressed src to dst and returns the extended slice. Memory stays within a
// small multiple of limit, whatever sizes src declares. Output beyond limit is an error that wraps
// ErrTooLarge; invalid input and unknown codecs wrap ErrCorrupt.
func (c *Codecs) Decompress(dst []byte, codec Codec, src []byte, limit int) ([]byte, error) {
	var out []byte
	var err error
	switch codec {
	case CodecNone:
		if len(src) > limit {
			return dst, tooLarge(codec, limit)
		}
		return append(dst, src...), nil
	case CodecGzip:
		out, err = c.gunzip(dst, src, limit)
	case CodecSnappy:
		out, err = unsnappy(dst, src, limit)
	case CodecLZ4:
		out, err = c.unlz4(dst, src, limit)
	case CodecZstd:
		out, err = c.unzstd(dst, src, limit)
	default:
		return dst, fmt.Errorf("unknown codec %d: %w", codec, ErrCorrupt)
	}
	switch {
	case err == nil:
		return out, nil
	case errors.Is(err, ErrTooLarge) || errors.Is(err, ErrCorrupt):
		return dst, err
	}
	return dst, fmt.Errorf("decompress %s: %w: %w", codec, err, ErrCorrupt)
}

// String returns the codec's name as Kafka's compression.type spells it.
func (c Codec) String() string {
	switch c {
	case CodecNone:
		return "none"
	case CodecGzip:
		return "gzip"
	case CodecSnappy:
		return "snappy"
	case CodecLZ4:
		return "lz4"
	case CodecZstd:
		return "zstd"
	}
	return fmt.Sprintf("codec %d", uint8(c))
}

func tooLarge(codec Codec, limit int) error {
	return fmt.Errorf("%s records exceed %d bytes: %w", codec, limit, ErrTooLarge)
}

func (c *Codecs) gunzip(dst, src []byte, limit int) ([]byte, error) {
	var err error
	reader, ok := c.gzipReaders.Get().(*gzip.Reader)
	if ok {
		err = reader.Reset(bytes.NewReader(src))
	} else {
		reader, err = gzip.NewReader(bytes.NewReader(src))
	}
	if err != nil {
		return dst, err
	}
	dst, err = readLimited(slices.Grow(dst, estimateSize(src, limit)), reader, CodecGzip, limit)
	c.gzipReaders.Put(reader)
	return dst, err
}

func (c *Codecs) unlz4(dst, src []byte, limit int) ([]byte, error) {
	reader, ok := c.lz4Readers.Get().(*lz4.Reader)
	if ok {
		reader.Reset(bytes.NewReader(src))
	} else {
		reader = lz4.NewReader(bytes.NewReader(src))
	}
	dst, err := readLimited(slices.Grow(dst, estimateSize(src, limit)), reader, CodecLZ4, limit)
	reader.Reset(nil)
	c.lz4Readers.Put(reader)
	return dst, err
}

// estimateSize guesses the decompressed size of text, up to limit.
func estimateSize(src []byte, limit int) int { return min(limit, usualRatio*len(src)) }

// readLimited appends at most limit bytes from r to dst.
func readLimited(dst []byte, r io.Reader, codec Codec, limit int) ([]byte, error) {
	end := len(dst) + limit
	for {
		if len(dst) == cap(dst) {
			dst = slices.Grow(dst, max(1, min(max(firstGrowth, len(dst)), end-len(dst))))
		}
		n, err := r.Read(dst[len(dst):cap(dst)])
		dst = dst[:len(dst)+n]
		switch {
		case len(dst) > end:
			return dst[:end], tooLarge(codec, limit)
		case err == io.EOF:
			return dst, nil
		case err != nil:
			return dst, err
		}
	}
}

// unsnappy decodes raw snappy (librdkafka, franz-go) and the framed blocks of the xerial library (Java,
// kafkajs).
func unsnappy(dst, src []byte, limit int) ([]byte, error) {
	if len(src) < xerialHeaderBytes || !bytes.Equal(src[:8], []byte("\x82SNAPPY\x00")) {
		return unsnappyBlock(dst, src, limit)
	}
	end := len(dst) + limit
	var err error
	for src = src[xerialHeaderBytes:]; len(src) > 0; {
		if len(src) < 4 {
			return dst, fmt.Errorf("xerial block header of %d bytes: %w", len(src), ErrCorrupt)
		}
		n := binary.BigEndian.Uint32(src)
		src = src[4:]
		if uint64(n) > uint64(len(src)) {
			return dst, fmt.Errorf("xerial block of %d bytes exceeds the remaining %d: %w", n, len(src), ErrCorrupt)
		}
		if dst, err = unsnappyBlock(dst, src[:n], end-len(dst)); err != nil {
			return dst, err
		}
		src = src[n:]
	}
	return dst, nil
}

func unsnappyBlock(dst, src []byte, limit int) ([]byte, error) {
	n, err := snappy.DecodedLen(src)
	if err != nil {
		return dst, err
	}
	if n > limit {
		return dst, tooLarge(CodecSnappy, limit)
	}
	if n > len(src)*snappyMaxRatio {
		return dst, fmt.Errorf("%d bytes of snappy declare an impossible size of %d: %w", len(src), n, ErrCorrupt)
	}
	start := len(dst)
	dst = slices.Grow(dst, n)
	if isS2(src) {
		return dst, fmt.Errorf("s2 is not snappy, other clients cannot read it: %w", ErrCorrupt)
	}
	out, err := snappy.Decode(dst[start:start+n:start+n], src)
	if err != nil {
		return dst, err
	}
	if n > 0 && &out[0] != &dst[start : start+1][0] {
		copy(dst[start:start+n], out)
	}
	return dst[:start+n], nil
}

// isS2 reports whether a block uses S2's extension of snappy, which klauspost's decoder accepts but
// other Kafka clients do not: a short copy with offset 0, which repeats the previous offset.
// klauspost's strict decoder takes three times as long as this check and the fast decoder together.
func isS2(src []byte) bool {
	_, n := binary.Uvarint(src)
	if n <= 0 {
		return false
	}
	for src = src[n:]; len(src) > 1; {
		var step int
		switch tag := src[0]; tag & 3 {
		case 0:
			step = literalBytes(src)
		case 1:
			if tag&0xe0 == 0 && src[1] == 0 {
				return true
			}
			step = 2
		case 2:
			step = 3
		default:
			step = 5
		}
		if step <= 0 || step > len(src) {
			return false // invalid; the decoder returns the error
		}
		src = src[step:]
	}
	return false
}

// literalBytes returns the size of the literal at the start of src, or 0 when its length is truncated.
func literalBytes(src []byte) int {
	const inTag = 60
	n := int(src[0] >> 2)
	if n < inTag {
		return 1 + n + 1
	}
	extra := n - inTag + 1
	if len(src) <= extra {
		return 0
	}
	n = 0
	for i := extra; i > 0; i-- {
		n = n<<8 | int(src[i])
	}
	return 1 + extra + n + 1
}

// unzstd decodes into a buffer that it grows itself, never far beyond limit. The decoder is limited to
// the buffer's capacity, which always exceeds the allowed output by one block: this distinguishes
// output that is too large from invalid input.
func (c *Codecs) unzstd(dst, src []byte, limit int) ([]byte, error) {
	maxSize := (len(src)/zstdBlockHeader + 1) * zstdBlockBytes
	size := max(zstdInitialCapacity, 4*len(src))
	var header zstd.Header
	if err := header.Decode(src); err == nil && header.HasFCS {
		if header.FrameContentSize > uint64(limit) {
			return dst, tooLarge(CodecZstd, limit)
		}
		if header.FrameContentSize > uint64(maxSize) {
			return dst, fmt.Errorf("%d bytes of zstd declare an impossible size of %d: %w", len(src), header.FrameContentSize, ErrCorrupt)
		}
		size = int(header.FrameContentSize)
	}
	reader, ok := c.zstdReaders.Get().(*zstd.Decoder)
	if !ok {
		var err error
		reader, err = zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderLowmem(true),
			zstd.WithDecoderMaxWindow(zstdMaxWindow), zstd.WithDecodeAllCapLimit(true))
		if err != nil {
			return dst, err
		}
	}
	defer c.zstdReaders.Put(reader)
	start := len(dst)
	for {
		size = min(size, limit, maxSize)
		dst = slices.Grow(dst[:start], size+zstdSlack)
		out, err := reader.DecodeAll(src, dst[:start:start+size+zstdSlack])
		outgrown := len(out)-start > size || errors.Is(err, zstd.ErrDecoderSizeExceeded)
		switch {
		case !outgrown:
			return out, err
		case size == limit:
			return dst[:start], tooLarge(CodecZstd, limit)
		case size == maxSize:
			return dst[:start], fmt.Errorf("%d bytes of zstd decompress to more than %d: %w", len(src), maxSize, ErrCorrupt)
		}
		size = max(zstdInitialCapacity, size*zstdGrowth)
	}
}
