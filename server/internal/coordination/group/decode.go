package group

import "github.com/stela-db/stela/server/internal/rows"

// A decoder reads what the append functions of this package write.
type decoder struct{ rows.Decoder }

func newDecoder(b []byte) *decoder { return &decoder{rows.NewDecoder("group record", b)} }
