# Install as /etc/litestream.yml. See "Litestream" in docs/databases/sqlite.md.
dbs:
  - path: /var/lib/app/app.db
    replica:
      # Keep the replica on another disk, or replace this line with the url of an object store.
      path: /mnt/backup/app
