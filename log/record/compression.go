package record

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"slices"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/snappy"
	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4/v4"
)

// The default levels of Kafka's configs compression.gzip.level, compression.lz4.level and compression.zstd.level.
const (
	DefaultGzipLevel = gzip.DefaultCompression
	DefaultLZ4Level  = 9
	DefaultZstdLevel = 3
)

// A Compression is a codec and its level. Codecs without levels ignore it.
type Compression struct {
	Codec Codec
	Level int // as Kafka counts them: gzip -1 and 1 to 9, lz4 1 to 17, zstd -131072 to 22
}

// DefaultCompression returns a codec with its default level.
func DefaultCompression(codec Codec) Compression {
	switch codec {
	case CodecGzip:
		return Compression{codec, DefaultGzipLevel}
	case CodecLZ4:
		return Compression{codec, DefaultLZ4Level}
	case CodecZstd:
		return Compression{codec, DefaultZstdLevel}
	case CodecNone, CodecSnappy:
	}
	return Compression{Codec: codec}
}

// Compress appends src, compressed with the codec's default level, to dst. An unknown codec is an error.
func (c *Codecs) Compress(dst []byte, codec Codec, src []byte) ([]byte, error) {
	return c.CompressWith(dst, DefaultCompression(codec), src)
}

// CompressWith is Compress with a level.
func (c *Codecs) CompressWith(dst []byte, with Compression, src []byte) ([]byte, error) {
	switch with.Codec {
	case CodecNone:
		return append(dst, src...), nil
	case CodecGzip:
		return c.gzip(dst, src, with.Level)
	case CodecSnappy:
		start := len(dst)
		dst = slices.Grow(dst, snappy.MaxEncodedLen(len(src)))
		out := snappy.Encode(dst[start:cap(dst)], src)
		return dst[:start+len(out)], nil
	case CodecLZ4:
		return c.lz4(dst, src, with.Level)
	case CodecZstd:
		return c.zstd(dst, src, with.Level)
	}
	return dst, fmt.Errorf("compress: unknown codec %d", with.Codec)
}

func (c *Codecs) gzip(dst, src []byte, level int) ([]byte, error) {
	pool := &c.gzipWriters[min(max(level, 0), gzip.BestCompression)]
	writer, ok := pool.Get().(*gzip.Writer)
	if !ok {
		var err error
		if writer, err = gzip.NewWriterLevel(nil, level); err != nil {
			return dst, fmt.Errorf("compress gzip: %w", err)
		}
	}
	defer pool.Put(writer)
	return compressTo(dst, src, writer)
}

func (c *Codecs) lz4(dst, src []byte, level int) ([]byte, error) {
	writer, ok := c.lz4Writers.Get().(*lz4.Writer)
	if !ok {
		writer = lz4.NewWriter(nil)
	}
	defer c.lz4Writers.Put(writer)
	writer.Reset(nil)
	if err := writer.Apply(lz4.CompressionLevelOption(lz4Level(level))); err != nil {
		return dst, fmt.Errorf("compress lz4: %w", err)
	}
	return compressTo(dst, src, writer)
}

// lz4Level translates a level as Kafka's clients do: the default is the fast compressor, all others are levels of the
// better one. This library has 9 of those.
func lz4Level(level int) lz4.CompressionLevel {
	levels := []lz4.CompressionLevel{
		lz4.Level1, lz4.Level2, lz4.Level3, lz4.Level4, lz4.Level5, lz4.Level6, lz4.Level7, lz4.Level8, lz4.Level9,
	}
	if level == DefaultLZ4Level {
		return lz4.Fast
	}
	return levels[min(max(level, 1), len(levels))-1]
}

func (c *Codecs) zstd(dst, src []byte, level int) ([]byte, error) {
	speed := min(zstd.EncoderLevelFromZstd(level), zstd.SpeedBestCompression) // The level above it is too slow for a node.
	pool := &c.zstdWriters[speed]
	writer, ok := pool.Get().(*zstd.Encoder)
	if !ok {
		var err error
		writer, err = zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1), zstd.WithLowerEncoderMem(true), zstd.WithEncoderLevel(speed))
		if err != nil {
			return dst, fmt.Errorf("compress zstd: %w", err)
		}
	}
	defer pool.Put(writer)
	return writer.EncodeAll(src, dst), nil
}

type resetWriter interface {
	io.WriteCloser
	Reset(io.Writer)
}

func compressTo(dst, src []byte, writer resetWriter) ([]byte, error) {
	buffer := bytes.NewBuffer(dst)
	writer.Reset(buffer)
	if _, err := writer.Write(src); err != nil {
		return dst, fmt.Errorf("compress %d bytes: %w", len(src), err)
	}
	if err := writer.Close(); err != nil {
		return dst, fmt.Errorf("compress %d bytes: %w", len(src), err)
	}
	return buffer.Bytes(), nil
}

// Recompress returns a copy of a batch with its records compressed as given. The header stays the same, except for codec,
// size and checksum. Records that exceed limit when decompressed are an error that wraps ErrTooLarge.
func (c *Codecs) Recompress(b Batch, with Compression, limit int) (Batch, error) {
	records := b.Records()
	if b.Codec() != CodecNone {
		var err error
		if records, err = c.Decompress(nil, b.Codec(), records, limit); err != nil {
			return nil, err
		}
	}
	copied, err := c.CompressWith(slices.Clone(b[:BatchHeaderBytes]), with, records)
	if err != nil {
		return nil, err
	}
	binary.BigEndian.PutUint32(copied[8:], uint32(len(copied)-batchPrefixBytes))
	binary.BigEndian.PutUint16(copied[21:], b.Attributes()&^attributeCodec|uint16(with.Codec))
	Batch(copied).SetCRC()
	return copied, nil
}
