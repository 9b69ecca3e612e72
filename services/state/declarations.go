package state

// Shape returns the description of the declarations that the rows were folded for, "" if unknown.
func (t *Tx) Shape() string {
	shape, _ := t.get([]byte{spaceShape})
	return string(shape)
}

// SetShape stores that description.
func (t *Tx) SetShape(shape string) { t.set([]byte{spaceShape}, []byte(shape)) }
