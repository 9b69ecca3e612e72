package framework_test

import (
	"errors"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/certs"
	"github.com/stela-db/stela/server"
	"github.com/stela-db/stela/tests/testcluster"
)

const testTimeout = testcluster.Timeout

func startLog(t *testing.T) client.Config {
	t.Helper()
	return testcluster.Embedded(t, 1).ClientConfig()
}

func succeed(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func connect(t *testing.T, config client.Config) *client.Client {
	t.Helper()
	log, err := client.New(config)
	succeed(t, err)
	t.Cleanup(log.Close)
	return log
}

// startSecuredLog starts a node that requires a login. It returns the configuration of the user
// service, who may only describe the cluster, and a function that adds ACLs.
func startSecuredLog(t *testing.T) (config client.Config, allow func(*kadm.ACLBuilder)) {
	t.Helper()
	dir := t.TempDir()
	_, err := certs.Create(dir, certs.Set{Nodes: map[int32][]string{1: {"127.0.0.1"}}, Clients: []string{"admin"}})
	succeed(t, err)
	cluster := testcluster.Embedded(t, 1, func(c *server.Config) {
		c.Certs, c.ClientCerts, c.Auth = dir, server.ClientCertsRequested, server.AuthRequired
	})
	certificates, err := client.ReadCertificates(dir)
	succeed(t, err)
	cluster.Security = client.Security{TLS: certificates}
	config = cluster.ClientConfig()
	options, err := config.KafkaOptions()
	succeed(t, err)
	admin, err := kadm.NewOptClient(options...)
	succeed(t, err)
	t.Cleanup(admin.Close)

	config.Security = client.Security{TLS: certificates.Clone(), User: "service", Password: "password of service"}
	config.Security.TLS.GetClientCertificate = nil
	users, err := admin.AlterUserSCRAMs(t.Context(), nil, []kadm.UpsertSCRAM{
		{User: config.Security.User, Mechanism: kadm.ScramSha256, Iterations: 4096, Password: config.Security.Password},
	})
	succeed(t, errors.Join(err, users.Error()))
	allow = func(acls *kadm.ACLBuilder) {
		results, err := admin.CreateACLs(t.Context(), acls)
		for _, result := range results {
			err = errors.Join(err, result.Err)
		}
		succeed(t, err)
	}
	allow(kadm.NewACLs().Clusters().Allow("User:service").AllowHosts().Operations(kadm.OpDescribe).ResourcePatternType(kadm.ACLPatternLiteral))
	return config, allow
}
