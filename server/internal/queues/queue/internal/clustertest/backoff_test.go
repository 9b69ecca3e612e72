package clustertest

import (
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/client"
)

// documentation returns what Kafka's protocol says about one config, which is where the tools find their warnings.
func (f *fixture) documentation(kind kmsg.ConfigResourceType, name, config string) string {
	f.t.Helper()
	request := kmsg.NewPtrDescribeConfigsRequest()
	request.IncludeDocumentation = true
	request.Resources = []kmsg.DescribeConfigsRequestResource{{ResourceType: kind, ResourceName: name, ConfigNames: []string{config}}}
	response, err := request.RequestWith(f.t.Context(), f.kafka)
	f.check(err)
	return *response.Resources[0].Configs[0].Documentation
}

func TestBackoffBeyondTheRetentionIsReported(t *testing.T) {
	withQueue(t, 1, nil, func(f *fixture) {
		for _, c := range []struct {
			retention, backoff, most, limit, hold string
			total                                 string // It is empty if a failing job reaches its last attempt.
		}{
			{"15000", "120000", "300000", "5", "false", "16m0s"},
			{"60000", "5000", "300000", "5", "false", "1m15s"}, // Each single wait is shorter than the retention.
			{"60000", "5000", "300000", "4", "false", ""},
			{"60000", "5000", "10000", "5", "false", ""},
			{"604800000", "300000", "300000", "10000", "false", "833h15m0s"},
			{"15000", "120000", "300000", "1", "false", ""},
			{"15000", "0", "300000", "5", "false", ""},
			{"-1", "120000", "300000", "5", "false", ""},
			{"15000", "120000", "300000", "5", "true", ""},
		} {
			_, err := f.admin.AlterTopicConfigs(f.t.Context(), []kadm.AlterConfig{{Name: "retention.ms", Value: &c.retention}}, topic)
			f.check(err)
			warnings, err := f.queue.Declare(f.t.Context(), client.QueueConfig{Configs: map[string]string{
				"share.retry.backoff.ms": c.backoff, "share.retry.backoff.max.ms": c.most,
				"share.delivery.count.limit": c.limit, "share.retention.hold.enable": c.hold,
			}})
			f.check(err)
			for place, text := range map[string]string{
				"declaration": strings.Join(warnings, "\n"),
				"back-off":    f.documentation(kmsg.ConfigResourceTypeGroupConfig, "q", "share.retry.backoff.ms"),
				"retention":   f.documentation(kmsg.ConfigResourceTypeTopic, topic, "retention.ms"),
			} {
				if count := strings.Count(text, "without a dead letter"); count != min(len(c.total), 1) || !strings.Contains(text, c.total) {
					f.t.Errorf("%+v: the %s has %q", c, place, text)
				}
			}
		}
	})
}
