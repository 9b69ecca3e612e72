package clients

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/IBM/sarama"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"
	xdg "github.com/xdg-go/scram"
)

func useFranz(t *testing.T, c *securedCluster, topic string) {
	ctx, cancel := context.WithTimeout(t.Context(), smokeTimeout)
	defer cancel()
	server := kgo.DialTLSConfig(c.tls(t, ""))
	for login, options := range map[string][]kgo.Opt{
		byPlain:       {server, kgo.SASL(plain.Auth{User: "alice", Pass: c.password}.AsMechanism())},
		bySCRAM:       {server, kgo.SASL(scram.Auth{User: "alice", Pass: c.password}.AsSha512Mechanism())},
		byCertificate: {kgo.DialTLSConfig(c.tls(t, "alice"))},
		byToken:       {server, kgo.SASL(oauth.Auth{Token: c.token}.AsMechanism())},
	} {
		producer := c.franz(t, options...)
		if err := producer.ProduceSync(ctx, &kgo.Record{Topic: topic, Value: []byte(login)}).FirstErr(); err != nil {
			t.Errorf("%s: write: %v", login, err)
		}
		if err := producer.ProduceSync(ctx, &kgo.Record{Topic: forbidden}).FirstErr(); !errors.Is(err, kerr.TopicAuthorizationFailed) {
			t.Errorf("%s: write to a forbidden topic: %v", login, err)
		}
		consumer := c.franz(t, append(options, kgo.ConsumerGroup(topic+"-"+login), kgo.ConsumeTopics(topic), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))...)
		for seen := false; !seen; {
			fetches := consumer.PollFetches(ctx)
			if err := fetches.Err(); err != nil {
				t.Fatalf("%s: read: %v", login, err)
			}
			fetches.EachRecord(func(r *kgo.Record) { seen = seen || string(r.Value) == login })
		}
	}
}

func useSarama(t *testing.T, c *securedCluster, topic string) {
	for _, login := range []string{byPlain, bySCRAM, byCertificate, byToken} {
		config := c.sarama(t, login)
		producer, err := sarama.NewSyncProducer(c.Brokers(), config)
		if err != nil {
			t.Fatalf("%s: %v", login, err)
		}
		if _, _, err := producer.SendMessage(&sarama.ProducerMessage{Topic: topic, Value: sarama.StringEncoder(login)}); err != nil {
			t.Errorf("%s: write: %v", login, err)
		}
		if _, _, err := producer.SendMessage(&sarama.ProducerMessage{Topic: forbidden}); !errors.Is(err, sarama.ErrTopicAuthorizationFailed) {
			t.Errorf("%s: write to a forbidden topic: %v", login, err)
		}
		if err := producer.Close(); err != nil {
			t.Error(err)
		}
		readSaramaUntil(t, c, config, topic, login)
	}
}

// readSaramaUntil reads a topic in a group until a value comes.
func readSaramaUntil(t *testing.T, c *securedCluster, config *sarama.Config, topic, value string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), smokeTimeout)
	defer cancel()
	group, err := sarama.NewConsumerGroup(c.Brokers(), topic+"-"+value, config)
	if err != nil {
		t.Fatal(err)
	}
	defer group.Close()
	member := &saramaMember{values: make(chan string, 100)}
	consuming, stop := context.WithCancel(ctx)
	ended := make(chan error, 1)
	go func() { ended <- group.Consume(consuming, []string{topic}, member) }()
	for seen := ""; seen != value; {
		select {
		case seen = <-member.values:
		case err := <-group.Errors():
			t.Fatalf("%s: read: %v", value, err)
		case err := <-ended:
			t.Fatalf("%s: the group ended: %v", value, err)
		}
	}
	stop()
	if err := <-ended; err != nil {
		t.Errorf("%s: %v", value, err)
	}
}

func (c *securedCluster) sarama(t *testing.T, login string) *sarama.Config {
	t.Helper()
	config := saramaConfig(sarama.MaxVersion)
	config.Metadata.Retry.Max, config.Producer.Retry.Max = 3, 3 // a refusal is retried as well
	config.Metadata.Retry.Backoff = 50 * time.Millisecond
	config.Net.TLS.Enable, config.Net.TLS.Config = true, c.tls(t, "")
	if login == byCertificate {
		config.Net.TLS.Config = c.tls(t, "alice")
		return config
	}
	config.Net.SASL.Enable, config.Net.SASL.Mechanism = true, sarama.SASLMechanism(login)
	config.Net.SASL.User, config.Net.SASL.Password = "alice", c.password
	config.Net.SASL.SCRAMClientGeneratorFunc = func() sarama.SCRAMClient { return &saramaSCRAM{} }
	config.Net.SASL.TokenProvider = saramaToken(c.token)
	return config
}

type saramaToken string

func (s saramaToken) Token() (*sarama.AccessToken, error) {
	return &sarama.AccessToken{Token: string(s)}, nil
}

// saramaSCRAM is the SCRAM that sarama leaves to its users.
type saramaSCRAM struct{ conversation *xdg.ClientConversation }

func (s *saramaSCRAM) Begin(user, password, authzID string) error {
	client, err := xdg.SHA512.NewClient(user, password, authzID)
	if err == nil {
		s.conversation = client.NewConversation()
	}
	return err
}

func (s *saramaSCRAM) Step(challenge string) (string, error) { return s.conversation.Step(challenge) }
func (s *saramaSCRAM) Done() bool                            { return s.conversation.Done() }
