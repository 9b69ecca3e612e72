package client

import "testing"

func TestLastHeaderNamesTheEvent(t *testing.T) {
	var m Message
	m.Headers = []Header{{"ce_id", []byte("input")}, {"ce_type", []byte(TruncatedType)}, {"ce_id", []byte("output")}, {"ce_type", []byte("own")}}
	m.Headers, m.Value = append(m.Headers, Header{"ce_source", []byte(TruncatedSource)}), []byte("{}")
	if first, _ := m.Header("ce_id"); string(first) != "input" || m.ID() != "output" {
		t.Errorf("got the first header %s and the id %s, want input and output", first, m.ID())
	}
	if _, ok := m.Truncation(); ok {
		t.Error("a record with a type of its own was taken for the marker that it was made from")
	}
}
