package link

import (
	"hash/crc32"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"
)

func withoutIDs(topics ...string) edit {
	return func(_ kmsg.Request, response kmsg.Response) {
		if metadata, ok := response.(*kmsg.MetadataResponse); ok {
			for i, t := range metadata.Topics {
				if slices.Contains(topics, *t.Topic) {
					metadata.Topics[i].TopicID = [16]byte{}
				}
			}
		}
	}
}

func TestSourceWithoutTopicIDs(t *testing.T) {
	testMove(t, func(m *move) {
		topics := []string{"orders", "ledger", "identified"}
		for _, topic := range topics {
			m.from.create(topic)
			m.from.write(topic, topic)
		}
		m.imitate(withoutIDs("orders", "ledger"))
		m.runBriefly()
		m.wantEqual(topics...)
		check(m.T, m.promote("ledger"))

		// An upgrade of the source gives the topics ids, which does not make them other topics.
		m.imitate(withoutIDs())
		m.from.write("orders", "new")
		m.runBriefly()
		m.wantEqual(topics...)
		m.wantStatus("orders", Copying, "")
		m.wantStatus("ledger", Promoted, "")

		// During the upgrade, some brokers do not report the ids yet.
		m.imitate(withoutIDs(topics...))
		m.wantStatus("identified", Copying, "")
	})
}

func TestSlowTierOfSource(t *testing.T) {
	for _, delay := range []time.Duration{300 * time.Millisecond, 3 * time.Second} {
		testMove(t, func(m *move) {
			m.from.create("orders", "compression.type=uncompressed")
			m.from.write("orders", "abcdefghi")
			m.imitate(editFetches(func(request *kmsg.FetchRequest, p *kmsg.FetchResponseTopicPartition) {
				if wait := time.Duration(request.MaxWaitMillis) * time.Millisecond; len(p.RecordBatches) > 0 {
					if time.Sleep(min(wait, delay)); wait < delay {
						p.RecordBatches = nil
					}
				}
			}))
			if size, offsets, err := New(m.config).source.sample(m.Context(), &partition{m.from.describe("orders").partitions[0].location, 0, 9, 9}); size < 900 || offsets != 9 {
				m.Errorf("the sample has %d bytes and %d offsets: %v", size, offsets, err)
			}
			m.run()
			settle()
			m.wantEqual("orders")
			m.wantStatus("orders", Copying, "")
		})
	}
}

func TestFormat0WithLZ4(t *testing.T) {
	message := func(attributes int8, value []byte) []byte {
		m := kmsg.MessageV0{Attributes: attributes, Value: value}
		encoded := m.AppendTo(nil)
		m.MessageSize, m.CRC = int32(len(encoded)-sizeEnd), int32(crc32.ChecksumIEEE(encoded[magicAt:]))
		return m.AppendTo(nil)
	}
	for checksum, isValid := range map[byte]bool{0x1a: true, 0x82: true, 0x83: false} {
		testMove(t, func(m *move) {
			inner := message(0, []byte("old"))
			frame := slices.Concat([]byte{4, 0x22, 0x4d, 0x18, 0x60, 0x40, checksum, byte(len(inner)), 0, 0, 0x80}, inner, make([]byte, 4))
			m.from.create("orders")
			m.from.write("orders", "a")
			m.imitate(editFetches(func(_ *kmsg.FetchRequest, p *kmsg.FetchResponseTopicPartition) {
				if len(p.RecordBatches) > 0 {
					p.RecordBatches = message(int8(kgo.CodecLz4), frame)
				}
			}))
			if m.run(); !isValid {
				m.wantStatus("orders", Stalled, "lz4")
				return
			}
			m.wantStatus("orders", Copying, "")
			if got := m.to.contents("orders"); !strings.Contains(got, `"old"`) {
				m.Errorf("the copy has %s", got)
			}
		})
	}
}

func TestCopyAcceptsWhatItsSourceAccepted(t *testing.T) {
	testMove(t, func(m *move) {
		strict := []kadm.AlterConfig{
			{Name: "log.message.timestamp.before.max.ms", Value: new("1000")},
			{Name: "max.decompressed.message.bytes", Value: new("100")},
			{Name: "message.max.bytes", Value: new("100")},
			{Name: "log.cleanup.policy", Value: new("compact")},
		}
		altered, err := m.to.admin.AlterBrokerConfigs(m.Context(), strict)
		if err != nil || altered[0].Err != nil {
			m.Fatal(err, altered)
		}
		m.from.create("unlimited")
		m.from.create("limited", "message.timestamp.difference.max.ms=86400000")
		m.imitate(func(_ kmsg.Request, response kmsg.Response) {
			if described, ok := response.(*kmsg.DescribeConfigsResponse); ok {
				for i, r := range described.Resources {
					described.Resources[i].Configs = slices.DeleteFunc(r.Configs, func(c kmsg.DescribeConfigsResponseResourceConfig) bool {
						return !strings.Contains(c.Name, "difference")
					})
				}
			}
		})
		m.runBriefly()
		check(m.T, m.promote())
		producer := m.to.client()
		for _, topic := range []string{"unlimited", "limited"} {
			for _, ahead := range []time.Duration{-48 * time.Hour, -2 * time.Hour, 2 * time.Hour, 48 * time.Hour} {
				r := &kgo.Record{Topic: topic, Timestamp: time.Now().Add(ahead), Value: make([]byte, 5000)}
				if err := producer.ProduceSync(m.Context(), r).FirstErr(); (err == nil) != (topic == "unlimited" || ahead.Abs() < 24*time.Hour) {
					m.Errorf("a record for %s that is %s ahead gets %v", topic, ahead, err)
				}
			}
		}
	})
}

func TestLateRecordsInRecreatedTopicWithoutID(t *testing.T) {
	testMove(t, func(m *move) {
		m.from.create("orders")
		m.from.write("orders", "abc")
		m.imitate(withoutIDs("orders"))
		m.runBriefly()
		check(m.T, m.promote())
		m.wantStatus("orders", Promoted, "")
		_, err := m.from.admin.DeleteTopic(m.Context(), "orders")
		check(m.T, err)
		m.from.create("orders")
		m.wantStatus("orders", Promoted, "")
		m.from.write("orders", "de")
		m.wantStatus("orders", Promoted, "(2 in all)")
	})
}

// No permission makes a Kafka before 2.6 list its users or quotas.
func TestPlanDoesNotBlameUserForOldSource(t *testing.T) {
	testMove(t, func(m *move) {
		m.config.Source = m.from.client(kgo.MaxVersions(kversion.V2_5_0()))
		plan, err := New(m.config).Plan(m.Context())
		check(m.T, err)
		if notes := strings.Join(plan.LeftBehind, "\n"); strings.Contains(notes, "this user") || !strings.Contains(notes, "quotas, if the source has any") {
			m.Errorf("the plan leaves behind:\n%s", notes)
		}
	})
}
