// Package personal encrypts personal data with one key per person, so that erasing the key makes
// every copy of the data unreadable.
//
// A field is marked by its type, [Value]. Its tag says whose data it is: the name of a string field
// of the same struct that holds the person's id, or "stream" if the stream's key is that id. A tag
// on a struct, pointer, slice or map applies to all values in it that have no tag of their own.
//
//	type Ordered struct {
//		Customer string
//		ShipTo   personal.Value[Address] `personal:"Customer"`
//	}
//
// [Keys.Marshal] encrypts such fields, and [Keys.Unmarshal] decrypts them. encoding/json copies an
// encrypted value and fails on any other, and fmt and log/slog print no content. Only [Value.Get]
// and [Reveal] return plaintext.
//
// A value is encrypted with AES-256-GCM and a random nonce. The person's id and the value's length
// stay readable. Each key is one event in the person's stream of the key topic, so that topic's ACL
// decides who can decrypt (Read), create keys (also Write) and forget (Read and Delete).
package personal
