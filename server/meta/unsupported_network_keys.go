package meta

// networkKeys returns the broker configs without effect that are about requests, metrics and security.
func networkKeys() []unsupportedKeys {
	return []unsupportedKeys{
		{
			reason: "Requests, responses and connections have fixed limits, and no dedicated threads.",
			keys: []ConfigKey{
				{
					Name: "delete.records.purgatory.purge.interval.requests", Type: TypeInt, Default: "1",
					Documentation: "After how many requests finished deletions of records are forgotten.",
				},
				{Name: "early.start.listeners", Type: TypeList, Null: true, Documentation: "Listeners that open before the authorizer is ready."},
				{Name: "fetch.max.bytes", Type: TypeInt, Default: "57671680", check: atLeast(1024), Documentation: "How many bytes a response to a fetch may have."},
				{
					Name: "fetch.purgatory.purge.interval.requests", Type: TypeInt, Default: "1000",
					Documentation: "After how many requests finished fetches are forgotten.",
				},
				{
					Name: "inter.broker.listener.name", Type: TypeString, Null: true,
					Documentation: "The listener for connections between brokers. --cluster sets their address here.",
				},
				{
					Name: "max.connection.creation.rate", Type: TypeInt, Default: "2147483647", Dynamic: true, check: atLeast(0),
					Documentation: "How many connections a broker accepts each second. Quotas set this for an IP address.",
				},
				{
					Name: "max.connections.per.ip.overrides", Type: TypeString, Default: "", Dynamic: true,
					Documentation: "Limits for single addresses that differ from max.connections.per.ip.",
				},
				{
					Name: "max.request.partition.size.limit", Type: TypeInt, Default: "2000", check: atLeast(1),
					Documentation: "How many partitions a response to DescribeTopicPartitions may have.",
				},
				{Name: "num.io.threads", Type: TypeInt, Default: "8", Dynamic: true, check: atLeast(1), Documentation: "Threads that handle requests."},
				{Name: "num.network.threads", Type: TypeInt, Default: "3", Dynamic: true, check: atLeast(1), Documentation: "Threads that read and write requests."},
				{
					Name: "producer.purgatory.purge.interval.requests", Type: TypeInt, Default: "1000",
					Documentation: "After how many requests finished writes are forgotten.",
				},
				{Name: "queued.max.request.bytes", Type: TypeLong, Default: "-1", Documentation: "How many bytes of requests may wait."},
				{Name: "queued.max.requests", Type: TypeInt, Default: "500", check: atLeast(1), Documentation: "How many requests may wait."},
				{Name: "request.timeout.ms", Type: TypeInt, Default: "30000", Documentation: "How long a broker waits for the answer of another."},
				{
					Name: "socket.connection.setup.timeout.max.ms", Type: TypeLong, Default: "30000",
					Documentation: "The longest wait for a new connection to another broker.",
				},
				{
					Name: "socket.connection.setup.timeout.ms", Type: TypeLong, Default: "10000",
					Documentation: "The first wait for a new connection to another broker.",
				},
				{Name: "socket.listen.backlog.size", Type: TypeInt, Default: "50", check: atLeast(1), Documentation: "How many connections may wait to be accepted."},
				{Name: "socket.receive.buffer.bytes", Type: TypeInt, Default: "102400", Documentation: "The receive buffer of client connections."},
				{
					Name: "socket.request.max.bytes", Type: TypeInt, Default: "104857600", check: atLeast(1),
					Documentation: "How large a request may be. Here a batch may have 63 MiB.",
				},
				{Name: "socket.send.buffer.bytes", Type: TypeInt, Default: "102400", Documentation: "The send buffer of client connections."},
			},
		},
		{
			reason: "Quotas are measured in fixed windows.",
			keys: []ConfigKey{
				{
					Name: "controller.quota.window.num", Type: TypeInt, Default: "11", check: atLeast(1),
					Documentation: "How many samples the quota for changes of topics goes by.",
				},
				{Name: "controller.quota.window.size.seconds", Type: TypeInt, Default: "1", check: atLeast(1), Documentation: "How long each of these samples is."},
				{Name: "quota.window.num", Type: TypeInt, Default: "11", check: atLeast(1), Documentation: "How many samples a client's quota goes by."},
				{Name: "quota.window.size.seconds", Type: TypeInt, Default: "1", check: atLeast(1), Documentation: "How long each of these samples is."},
			},
		},
		{
			reason: "Metrics are at /metrics, on the HTTP port.",
			keys: []ConfigKey{
				{
					Name: "kafka.metrics.polling.interval.secs", Type: TypeInt, Default: "10", check: atLeast(1),
					Documentation: "How often metrics are read for the reporters.",
				},
				{Name: "kafka.metrics.reporters", Type: TypeList, Default: "", Documentation: "Java classes that report the broker's older metrics."},
				{
					Name: "metric.reporters", Type: TypeList, Default: "org.apache.kafka.common.metrics.JmxReporter", Dynamic: true,
					Documentation: "Java classes that report metrics.",
				},
				{Name: "metrics.num.samples", Type: TypeInt, Default: "2", check: atLeast(1), Documentation: "How many samples a metric goes by."},
				{Name: "metrics.recording.level", Type: TypeString, Default: "INFO", Documentation: "How detailed metrics are."},
				{Name: "metrics.sample.window.ms", Type: TypeLong, Default: "30000", check: atLeast(1), Documentation: "How long each of these samples is."},
				{
					Name: "telemetry.max.bytes", Type: TypeInt, Default: "1048576", check: atLeast(1),
					Documentation: "How large the metrics may be that a client sends.",
				},
			},
		},
		{
			reason: "Java classes cannot be loaded, so their rules would not be enforced.", guards: true,
			keys: []ConfigKey{
				{Name: "alter.config.policy.class.name", Type: TypeClass, Null: true, Documentation: "The Java class that decides whether configs may be altered."},
				{
					Name: "authorizer.class.name", Type: TypeString, Default: "",
					Documentation: "The Java class that decides what clients may do. Here ACLs do, as soon as there are users.",
				},
				{Name: "client.quota.callback.class", Type: TypeClass, Null: true, Documentation: "The Java class that decides about clients' quotas."},
				{Name: "create.topic.policy.class.name", Type: TypeClass, Null: true, Documentation: "The Java class that decides whether topics may be created."},
				{
					Name: "principal.builder.class", Type: TypeClass, Default: "org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder", Dynamic: true,
					Documentation: "The Java class that names the user of a connection.",
				},
				{Name: "security.providers", Type: TypeString, Null: true, Documentation: "Java classes with algorithms for security."},
			},
		},
		{
			reason: "Configs are not read from other systems.", guards: true,
			keys: []ConfigKey{
				{
					Name: "config.providers", Type: TypeList, Default: "", Dynamic: true,
					Documentation: "Names for Java classes that look up the values of other configs.",
				},
			},
		},
		{
			reason: "TLS is configured with flags and PEM files.", guards: true,
			keys: []ConfigKey{
				{
					Name: "listener.security.protocol.map", Type: TypeString, Default: "SASL_SSL:SASL_SSL,PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT", Dynamic: true,
					Documentation: "Which listener uses TLS or SASL.",
				},
				{
					Name: "security.inter.broker.protocol", Type: TypeString, Default: "PLAINTEXT", check: oneOf("PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"),
					Documentation: "The security protocol between brokers.",
				},
				{Name: "ssl.allow.dn.changes", Type: TypeBoolean, Default: "false", Documentation: "Whether a new certificate may have another subject."},
				{Name: "ssl.allow.san.changes", Type: TypeBoolean, Default: "false", Documentation: "Whether a new certificate may have other host names."},
				{Name: "ssl.cipher.suites", Type: TypeList, Default: "", Dynamic: true, Documentation: "The cipher suites that are allowed."},
				{
					Name: "ssl.client.auth", Type: TypeString, Default: "none", Dynamic: true, check: oneOf("required", "requested", "none"),
					Documentation: "Whether clients must have a certificate.",
				},
				{Name: "ssl.enabled.protocols", Type: TypeList, Default: "TLSv1.2,TLSv1.3", Dynamic: true, Documentation: "The versions of TLS that are allowed."},
				{
					Name: "ssl.endpoint.identification.algorithm", Type: TypeString, Default: "https", Dynamic: true,
					Documentation: "How a server's certificate is compared with its host name.",
				},
				{Name: "ssl.engine.factory.class", Type: TypeClass, Null: true, Dynamic: true, Documentation: "The Java class that sets up TLS."},
				{Name: "ssl.key.password", Type: TypePassword, Null: true, Dynamic: true, Documentation: "The password of the private key."},
				{Name: "ssl.keymanager.algorithm", Type: TypeString, Default: "SunX509", Dynamic: true, Documentation: "The algorithm of Java's key manager."},
				{Name: "ssl.keystore.certificate.chain", Type: TypePassword, Null: true, Dynamic: true, Documentation: "The certificate and those that signed it."},
				{Name: "ssl.keystore.key", Type: TypePassword, Null: true, Dynamic: true, Documentation: "The private key."},
				{Name: "ssl.keystore.location", Type: TypeString, Null: true, Dynamic: true, Documentation: "The file with the private key and its certificate."},
				{Name: "ssl.keystore.password", Type: TypePassword, Null: true, Dynamic: true, Documentation: "The password of that file."},
				{Name: "ssl.keystore.type", Type: TypeString, Default: "JKS", Dynamic: true, Documentation: "The format of that file."},
				{Name: "ssl.protocol", Type: TypeString, Default: "TLSv1.3", Dynamic: true, Documentation: "The version of TLS that Java prepares."},
				{Name: "ssl.provider", Type: TypeString, Null: true, Dynamic: true, Documentation: "The Java library for TLS."},
				{Name: "ssl.secure.random.implementation", Type: TypeString, Null: true, Dynamic: true, Documentation: "The source of random numbers."},
				{Name: "ssl.trustmanager.algorithm", Type: TypeString, Default: "PKIX", Dynamic: true, Documentation: "The algorithm of Java's trust manager."},
				{Name: "ssl.truststore.certificates", Type: TypePassword, Null: true, Dynamic: true, Documentation: "The certificates that are trusted."},
				{Name: "ssl.truststore.location", Type: TypeString, Null: true, Dynamic: true, Documentation: "The file with the certificates that are trusted."},
				{Name: "ssl.truststore.password", Type: TypePassword, Null: true, Dynamic: true, Documentation: "The password of that file."},
				{Name: "ssl.truststore.type", Type: TypeString, Default: "JKS", Dynamic: true, Documentation: "The format of that file."},
			},
		},
		{
			reason: "Authentication is enabled with flags, and needs none of these settings.", guards: true,
			keys: []ConfigKey{
				{
					Name: "connection.failed.authentication.delay.ms", Type: TypeInt, Default: "100", check: atLeast(0),
					Documentation: "How long a failed login keeps its connection.",
				},
				{
					Name: "delegation.token.secret.key", Type: TypePassword, Null: true,
					Documentation: "The key that signs delegation tokens. Here the cluster makes its own.",
				},
				{Name: "sasl.client.callback.handler.class", Type: TypeClass, Null: true, Documentation: "The Java class that answers a login's questions."},
				{Name: "sasl.enabled.mechanisms", Type: TypeList, Default: "GSSAPI", Dynamic: true, Documentation: "The SASL mechanisms that clients can use."},
				{Name: "sasl.jaas.config", Type: TypePassword, Null: true, Dynamic: true, Documentation: "The broker's own login, in the format of JAAS."},
				{Name: "sasl.kerberos.kinit.cmd", Type: TypeString, Default: "/usr/bin/kinit", Dynamic: true, Documentation: "The path of kinit."},
				{
					Name: "sasl.kerberos.min.time.before.relogin", Type: TypeLong, Default: "60000", Dynamic: true,
					Documentation: "The least time between two refreshes of a Kerberos ticket.",
				},
				{
					Name: "sasl.kerberos.principal.to.local.rules", Type: TypeList, Default: "DEFAULT", Dynamic: true,
					Documentation: "Which user a Kerberos principal is.",
				},
				{Name: "sasl.kerberos.service.name", Type: TypeString, Null: true, Dynamic: true, Documentation: "The Kerberos name of the brokers."},
				{
					Name: "sasl.kerberos.ticket.renew.jitter", Type: TypeDouble, Default: "0.05", Dynamic: true,
					Documentation: "By which random part of the time a refresh of a ticket varies.",
				},
				{
					Name: "sasl.kerberos.ticket.renew.window.factor", Type: TypeDouble, Default: "0.8", Dynamic: true,
					Documentation: "After which part of its time a Kerberos ticket is refreshed.",
				},
				{
					Name: "sasl.login.callback.handler.class", Type: TypeClass, Null: true,
					Documentation: "The Java class that answers the questions of the broker's own login.",
				},
				{Name: "sasl.login.class", Type: TypeClass, Null: true, Documentation: "The Java class of the broker's own login."},
				{
					Name: "sasl.login.connect.timeout.ms", Type: TypeInt, Null: true,
					Documentation: "How long the broker waits for a connection to the OpenID provider.",
				},
				{Name: "sasl.login.read.timeout.ms", Type: TypeInt, Null: true, Documentation: "How long the broker waits for an answer of the OpenID provider."},
				{
					Name: "sasl.login.refresh.buffer.seconds", Type: TypeShort, Default: "300", Dynamic: true,
					Documentation: "How long before its end the broker's login is refreshed at the latest.",
				},
				{
					Name: "sasl.login.refresh.min.period.seconds", Type: TypeShort, Default: "60", Dynamic: true,
					Documentation: "The least time between two refreshes of the broker's login.",
				},
				{
					Name: "sasl.login.refresh.window.factor", Type: TypeDouble, Default: "0.8", Dynamic: true,
					Documentation: "After which part of its time the broker's login is refreshed.",
				},
				{
					Name: "sasl.login.refresh.window.jitter", Type: TypeDouble, Default: "0.05", Dynamic: true,
					Documentation: "By which random part of the time such a refresh varies.",
				},
				{Name: "sasl.login.retry.backoff.max.ms", Type: TypeLong, Default: "10000", Documentation: "The longest pause between two attempts to log in."},
				{Name: "sasl.login.retry.backoff.ms", Type: TypeLong, Default: "100", Documentation: "The first pause between two attempts to log in."},
				{Name: "sasl.mechanism.controller.protocol", Type: TypeString, Default: "GSSAPI", Documentation: "The SASL mechanism of controllers."},
				{
					Name: "sasl.mechanism.inter.broker.protocol", Type: TypeString, Default: "GSSAPI", Dynamic: true,
					Documentation: "The SASL mechanism between brokers.",
				},
				{
					Name: "sasl.oauthbearer.allow.unverified.audience", Type: TypeBoolean, Default: "false",
					Documentation: "Whether tokens for any audience are accepted.",
				},
				{Name: "sasl.oauthbearer.allow.unverified.issuer", Type: TypeBoolean, Default: "false", Documentation: "Whether tokens of any issuer are accepted."},
				{
					Name: "sasl.oauthbearer.assertion.algorithm", Type: TypeString, Default: "RS256", check: oneOfFold("ES256", "RS256"),
					Documentation: "How the broker signs its own assertions.",
				},
				{Name: "sasl.oauthbearer.assertion.claim.aud", Type: TypeString, Null: true, Documentation: "The audience of these assertions."},
				{
					Name: "sasl.oauthbearer.assertion.claim.exp.seconds", Type: TypeInt, Default: "300", check: validateRange(0, 86400),
					Documentation: "How long they are valid.",
				},
				{Name: "sasl.oauthbearer.assertion.claim.iss", Type: TypeString, Null: true, Documentation: "Their issuer."},
				{Name: "sasl.oauthbearer.assertion.claim.jti.include", Type: TypeBoolean, Default: "false", Documentation: "Whether each has an id."},
				{
					Name: "sasl.oauthbearer.assertion.claim.nbf.seconds", Type: TypeInt, Default: "60", check: validateRange(0, 3600),
					Documentation: "How long before they were made they are valid.",
				},
				{Name: "sasl.oauthbearer.assertion.claim.sub", Type: TypeString, Null: true, Documentation: "Their subject."},
				{Name: "sasl.oauthbearer.assertion.file", Type: TypeString, Null: true, Documentation: "A file with an assertion that was made before."},
				{Name: "sasl.oauthbearer.assertion.private.key.file", Type: TypeString, Null: true, Documentation: "The file with the key that signs assertions."},
				{Name: "sasl.oauthbearer.assertion.private.key.passphrase", Type: TypePassword, Null: true, Documentation: "The password of that key."},
				{Name: "sasl.oauthbearer.assertion.template.file", Type: TypeString, Null: true, Documentation: "A file with further claims of assertions."},
				{Name: "sasl.oauthbearer.client.credentials.client.id", Type: TypeString, Null: true, Documentation: "The name by which the broker asks for tokens."},
				{
					Name: "sasl.oauthbearer.client.credentials.client.secret", Type: TypePassword, Null: true,
					Documentation: "The password by which the broker asks for tokens.",
				},
				{
					Name: "sasl.oauthbearer.jwks.endpoint.refresh.ms", Type: TypeLong, Default: "3600000",
					Documentation: "How often the OpenID provider's keys are read again.",
				},
				{
					Name: "sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms", Type: TypeLong, Default: "10000",
					Documentation: "The longest pause between two attempts to read the keys.",
				},
				{
					Name: "sasl.oauthbearer.jwks.endpoint.retry.backoff.ms", Type: TypeLong, Default: "100",
					Documentation: "The first pause between two attempts to read the keys.",
				},
				{
					Name: "sasl.oauthbearer.jwt.retriever.class", Type: TypeClass, Default: "org.apache.kafka.common.security.oauthbearer.DefaultJwtRetriever",
					Documentation: "The Java class that fetches the broker's own tokens.",
				},
				{
					Name: "sasl.oauthbearer.jwt.validator.class", Type: TypeClass, Default: "org.apache.kafka.common.security.oauthbearer.DefaultJwtValidator",
					Documentation: "The Java class that checks tokens.",
				},
				{Name: "sasl.oauthbearer.scope.claim.name", Type: TypeString, Default: "scope", Documentation: "The claim of a token that has its scope."},
				{Name: "sasl.oauthbearer.scope", Type: TypeString, Null: true, Documentation: "The scope of the broker's own tokens."},
				{Name: "sasl.oauthbearer.token.endpoint.url", Type: TypeString, Null: true, Documentation: "Where the broker fetches its own tokens."},
				{Name: "sasl.server.callback.handler.class", Type: TypeClass, Null: true, Documentation: "The Java class that checks a client's login."},
				{
					Name: "sasl.server.max.receive.size", Type: TypeInt, Default: "524288",
					Documentation: "How large a request may be before its client has logged in.",
				},
			},
		},
	}
}
