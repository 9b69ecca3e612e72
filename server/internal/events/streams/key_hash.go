package streams

import "crypto/sha256"

// HashKey identifies a stream without showing its key. The result is stored, so it must never change.
func HashKey(key []byte) [16]byte {
	sum := sha256.Sum256(key)
	return [16]byte(sum[:])
}
