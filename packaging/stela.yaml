# The settings of a Stela node. The keys are the flags of `stela serve --help`, without the dashes.
# Apply a change with `systemctl restart stela`.

# The service can write only to this directory and to /var/backups/stela. To allow another one, run
# `systemctl edit stela` and add ReadWritePaths=DIRECTORY in the section [Service].
data: /var/lib/stela

# Without further settings, only this machine can connect: Kafka clients to 127.0.0.1:9092, and
# HTTP clients and browsers to 127.0.0.1:9644. To serve other machines, give the address to listen
# on and the address that clients use. `secure` requires TLS and a login, and creates the
# certificates of a single node in /var/lib/stela/certs.
#kafka: 0.0.0.0:9092,broker1.example.com:9092
#http: 0.0.0.0:9644
#secure: true

# In a cluster, each node has its own number, and certificates from `stela cert` that belong to the
# user stela.
#node: 1
#certs: /etc/stela/certs

# To form a cluster at once, list all nodes on every node.
#peers: 1=broker1.example.com:33145,2=broker2.example.com:33145,3=broker3.example.com:33145

# Or start with a single node that listens for nodes that join later.
#raft: broker1.example.com:33145

# A new node then names nodes of the running cluster. Afterwards, set this on the first node too, so
# that it finds its cluster if it loses its disk.
#join: broker1.example.com:33145

# Back up continuously to a bucket, whose credentials are in /etc/stela/stela.env, or to a directory.
#backup: s3://bucket/prefix
#backup: /var/backups/stela

# Kafka's broker configs.
#broker-config:
#  num.partitions: 6
#  log.retention.hours: 168
