package link

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

// wantFromRegistry sends a request whose line has a method, a path, and perhaps a body.
func (s *side) wantFromRegistry(line, want string) {
	s.t.Helper()
	method, rest, _ := strings.Cut(line, " ")
	path, body, _ := strings.Cut(rest, " ")
	request, err := http.NewRequestWithContext(s.t.Context(), method, "http://"+s.nodes.HTTP(1)+"/schema-registry"+path, strings.NewReader(body))
	check(s.t, err)
	response, err := (&http.Transport{DialContext: s.nodes.ClientConfig().Dial, DisableKeepAlives: true}).RoundTrip(request)
	check(s.t, err)
	defer response.Body.Close()
	if got, _ := io.ReadAll(response.Body); !strings.Contains(string(got), want) {
		s.t.Errorf("%s: %s, want %s", line, got, want)
	}
}

func TestSchemasKeepTheirIDs(t *testing.T) {
	testMove(t, func(m *move) {
		register := func(version, id int) {
			check(m.T, m.from.kafka.ProduceSync(m.Context(), &kgo.Record{
				Topic: "_schemas",
				Key:   fmt.Appendf(nil, `{"keytype":"SCHEMA","subject":"s","version":%d,"magic":1}`, version),
				Value: fmt.Appendf(nil, `{"subject":"s","version":%d,"id":%d,"schema":"\"int\"","deleted":false}`, version, id),
			}).FirstErr())
		}
		m.from.create("_schemas", "cleanup.policy=compact")
		register(1, 41)
		_, err := m.to.admin.AlterBrokerConfigs(m.Context(), []kadm.AlterConfig{{Name: "schema.registry.enable", Value: new("true")}})
		check(m.T, err)
		m.to.wantFromRegistry("GET /subjects", "[]")

		m.runBriefly()
		m.to.wantFromRegistry("GET /schemas/ids/41/schema", `"int"`)
		m.to.wantFromRegistry("DELETE /subjects/s/versions/1", "stela link promote")

		register(2, 57)
		check(m.T, m.promote("_schemas"))
		m.to.wantFromRegistry("GET /subjects/s/versions/latest", `"version":2,"id":57,`)
		m.to.wantFromRegistry("DELETE /subjects/s", "[1,2]")
		// The old registry may still give out id 58.
		m.to.wantFromRegistry(`POST /subjects/new/versions {"schema":"\"long\""}`, `{"id":1000058,`)
		m.wantError(produce(m.to.client(), "_schemas", "x"), "POLICY_VIOLATION")
	})
}
