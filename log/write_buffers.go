package log

import (
	"reflect"

	"github.com/stela-db/stela/log/segment"
)

const (
	// maxCopiedRecord is the size up to which records are copied into one buffer. Separate buffers pay
	// off only for larger ones.
	maxCopiedRecord = 32 << 10
	// scratchBytes limits the bytes copied for one write.
	scratchBytes = 1 << 20
	// maxBuffers limits the number of buffers in one write.
	maxBuffers = 1000
	// maxAlignment is the alignment of records, and therefore the largest that direct I/O may require.
	maxAlignment = segment.Align
)

// writeBuffer collects consecutive records for one vectored write. Large records are written from their
// frames without copying; small records, padding and unaligned data are copied.
type writeBuffer struct {
	scratch []byte // memory for copies, aligned
	used    int    // bytes of scratch in use
	offset  int64  // file offset of the first buffer
	bytes   int64  // total size of buffers
	zeros   int64  // of these, written in advance of records
	buffers [][]byte
}

func newWriteBuffer(scratch int) writeBuffer { return writeBuffer{scratch: newAlignedBuffer(scratch)} }

// newAlignedBuffer returns n bytes of memory that are aligned for direct I/O.
func newAlignedBuffer(n int) []byte {
	b := make([]byte, n+maxAlignment)
	skip := (maxAlignment - int(dataPointer(b)%maxAlignment)) % maxAlignment
	return b[skip : skip+n : skip+n]
}

// dataPointer returns the address of b's data. The garbage collector does not move heap memory.
func dataPointer(b []byte) uintptr { return reflect.ValueOf(b).Pointer() }

// reset starts a new write at offset.
func (w *writeBuffer) reset(offset int64) {
	clear(w.buffers)
	w.buffers, w.used, w.bytes, w.zeros, w.offset = w.buffers[:0], 0, 0, 0, offset
}

// end returns the file offset after the buffered data.
func (w *writeBuffer) end() int64 { return w.offset + w.bytes }

// add adds data, padded with zeros to size, as far as it fits. It returns the remaining data and size.
func (w *writeBuffer) add(data []byte, size int64, alignment int) ([]byte, int64) {
	if aligned := len(data) - len(data)%alignment; len(data) > maxCopiedRecord && dataPointer(data)%uintptr(alignment) == 0 {
		if len(w.buffers) == maxBuffers {
			return data, size
		}
		w.buffers = append(w.buffers, data[:aligned])
		w.bytes += int64(aligned)
		data, size = data[aligned:], size-int64(aligned)
	}
	return w.copy(data, size)
}

func (w *writeBuffer) copy(data []byte, size int64) ([]byte, int64) {
	n := int(min(size, int64(len(w.scratch)-w.used)))
	if n == 0 {
		return data, size
	}
	last := len(w.buffers) - 1
	if last < 0 || !w.isLastCopy(w.buffers[last]) {
		if len(w.buffers) == maxBuffers {
			return data, size
		}
		w.buffers = append(w.buffers, w.scratch[w.used:w.used])
		last++
	}
	to := w.scratch[w.used : w.used+n]
	copied := copy(to, data)
	clear(to[copied:])
	w.buffers[last] = w.buffers[last][:len(w.buffers[last])+n]
	w.used += n
	w.bytes += int64(n)
	return data[copied:], size - int64(n)
}

// isLastCopy reports whether buffer ends with the data copied last, so that it can be extended.
func (w *writeBuffer) isLastCopy(buffer []byte) bool {
	n := len(buffer)
	return n > 0 && n <= w.used && &buffer[n-1] == &w.scratch[w.used-1]
}
