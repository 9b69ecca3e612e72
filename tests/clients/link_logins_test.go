package clients

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stela-db/stela/internal/testkit/testport"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

// migrationPassword is that of every user in TestMigration.
const migrationPassword = "mover's secret"

// A securedKafka has a listener for passwords and one for certificates, on which the user link has
// only the permissions that the manual names. Its plain listener allows everything.
type securedKafka struct {
	*site
	plain, passwords, certificates string
	stores                         string // the directory of the files that keytool has written
}

// startSecuredKafka borrows the certificate of a node.
func startSecuredKafka(ctx context.Context, t *testing.T, c *securedCluster, settings ...string) *securedKafka {
	t.Helper()
	port := testport.Reserve(t, 2)
	k := &securedKafka{passwords: fmt.Sprint("127.0.0.1:", port), certificates: fmt.Sprint("127.0.0.1:", port+1), stores: t.TempDir()}
	command(t, []string{"CA=" + c.file("ca.pem"), "STORES=" + k.stores, "JAVA_TOOL_OPTIONS=-XX:TieredStopAtLevel=1"}, "", "bash", "-ec", `cd "$STORES"
		keytool -importcert -noprompt -file "$CA" -keystore truststore.jks -storetype JKS -storepass changeit
		keytool -importcert -noprompt -file "$CA" -keystore truststore.p12 -storepass changeit
		keytool -genkeypair -keyalg EC -dname CN=link -keystore keystore.p12 -storepass changeit
		keytool -importkeystore -srckeystore keystore.p12 -srcstorepass changeit -destkeystore keystore.jks -deststoretype JKS -deststorepass changeit`)
	k.plain = startKafka(t, ",SASL_SSL://"+k.passwords+",SSL://"+k.certificates, append(settings,
		"ssl.keystore.type=PEM", "ssl.keystore.location="+c.file("node-1.pem"),
		"ssl.truststore.location="+filepath.Join(k.stores, "keystore.jks"), "listener.name.ssl.ssl.client.auth=required", "ssl.principal.mapping.rules=RULE:^CN=(.*)$/$1/",
		"sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-512",
		`listener.name.sasl_ssl.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required user_link="plain";`,
		"listener.name.sasl_ssl.scram-sha-512.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required;",
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:ANONYMOUS")...).address
	k.site = newSite(t, "kafka", kgo.SeedBrokers(k.plain))
	altered, err := k.admin.AlterUserSCRAMs(ctx, nil, []kadm.UpsertSCRAM{{User: "link", Mechanism: kadm.ScramSha512, Iterations: 4096, Password: migrationPassword}})
	noError(t, errors.Join(err, altered.Error()))
	for _, acls := range []*kadm.ACLBuilder{
		kadm.NewACLs().Topics("*").Operations(kadm.OpRead, kadm.OpDescribeConfigs),
		kadm.NewACLs().Groups("*").Operations(kadm.OpDescribe),
	} {
		_, err := k.admin.CreateACLs(ctx, acls.ResourcePatternType(kadm.ACLPatternLiteral).Allow("User:link").AllowHosts())
		noError(t, err)
	}
	return k
}

// checkLogins runs a dry run with variations of the manual's client.properties.
func (k *securedKafka) checkLogins(t *testing.T, page *manual) {
	t.Helper()
	certificate := "bootstrap.servers=" + k.certificates + "\nsecurity.protocol=SSL\nssl.keystore.password=changeit\nssl.keystore.location="
	for change, want := range map[string]string{
		"sasl.mechanism=PLAIN\nsasl.jaas.config=PlainLoginModule required username=link password=plain;": "unlinked",
		certificate + filepath.Join(k.stores, "keystore.jks"):                                            "unlinked",
		certificate + filepath.Join(k.stores, "keystore.p12"):                                            "unlinked",
		"ssl.truststore.location=" + filepath.Join(k.stores, "truststore.p12"):                           "unlinked",
		"bootstrap.servers=" + k.plain + "\nsecurity.protocol=PLAINTEXT":                                 "ACLs (3)",
		"security.protocol=PLAINTEXT\nbootstrap.servers=" + k.plain:                                      "SCRAM users (1)",
		"sasl.mechanism=PLAIN":     "check sasl.mechanism and sasl.jaas.config",
		"ssl.truststore.location=": "the trust store",
		certificate:                "key store",
	} {
		file := filepath.Join(t.TempDir(), "client.properties")
		noError(t, os.WriteFile(file, []byte(page.block(t, "bootstrap.servers")+change), 0o600))
		if out, _ := try(t, page.env, "", binary, "link", "run", "--dry-run", "--from-config", file); !strings.Contains(out, want) {
			t.Errorf("with %q, the dry run does not print %q:\n%s", change, want, out)
		}
	}
}
