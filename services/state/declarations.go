package state

// Shape returns the description of the declarations that the rows were folded for, "" if unknown.
func (t *Tx) Shape() string {
	shape, _ := t.get([]byte{spaceShape})
	return string(shape)
}

// SetShape stores that description.
func (t *Tx) SetShape(shape string) { t.set([]byte{spaceShape}, []byte(shape)) }

// OtherWriter returns the name of another service that has appended to the service's topic, or "".
//
// Deprecated: the framework looks for other writers in the log.
func (t *Tx) OtherWriter() string {
	name, _ := t.get([]byte{spaceOtherWriter})
	return string(name)
}

// SetOtherWriter stores that name.
//
// Deprecated: the framework looks for other writers in the log.
func (t *Tx) SetOtherWriter(name string) { t.set([]byte{spaceOtherWriter}, []byte(name)) }
