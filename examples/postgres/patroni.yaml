scope: db
log: { level: WARNING }
restapi: { listen: '0.0.0.0:8008' }
# The service's virtual address. Patroni would cache the members' own addresses, which change with each task.
etcd3: { hosts: 'etcd:2379', use_proxies: true }
bootstrap:
  initdb: [data-checksums]
  # Read at the first start only. Later, use patronictl edit-config.
  dcs:
    ttl: 20
    loop_wait: 2
    retry_timeout: 9
    # The primary stays without etcd, as long as it reaches all other members.
    failsafe_mode: true
    # A commit is acknowledged when two members have it, and only those two can become the primary.
    synchronous_mode: true
    synchronous_mode_strict: true
    postgresql:
      use_pg_rewind: true
      parameters:
        wal_keep_size: 1GB
        wal_sender_timeout: 10s
        wal_receiver_timeout: 10s
        wal_retrieve_retry_interval: 1s
        # Otherwise replication would cancel a replica's dump.
        hot_standby_feedback: 'on'
postgresql:
  listen: 0.0.0.0:5432
  data_dir: /data/pg
  pgpass: /tmp/pgpass
  use_unix_socket: true
  use_unix_socket_repl: true
  basebackup: { checkpoint: fast }
  parameters: { unix_socket_directories: /run/postgresql }
  pg_hba:
    - local all all trust
    - local replication all trust
    - host all all all scram-sha-256
    - host replication replicator all scram-sha-256
