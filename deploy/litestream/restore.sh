#!/bin/sh
# Restores a SQLite database from its Litestream replica if the file is missing, and prepares it for new events.
# Run it at every start, before Litestream, the relay and your application.
#
# Usage: restore.sh DATABASE_FILE [MARGIN]
#
# The file must be the one named in litestream.yml and outbox.toml. Set LITESTREAM_CONFIG and OUTBOX_CONFIG if those
# are not in their default locations. MARGIN must exceed the number of events that a restore can lose.
set -eu
database=${1:?usage: restore.sh DATABASE_FILE [MARGIN]}
margin=${2:-1000000}

litestream restore -if-db-not-exists -if-replica-exists "$database"
# A new database would start at seq 1 again, so never create one just because the replica's disk is not mounted.
if [ ! -e "$database" ]; then
  echo "restore.sh: $database does not exist, and its replica is empty or missing. Check the replica." \
    "If this is the first start, create the database with 'outbox migrate up'." >&2
  exit 1
fi
outbox migrate up

# Advance even if nothing was restored, because the previous start may have crashed right after its restore.
outbox advance-seq --by "$margin"

# Save the new counter before any event uses it. Otherwise a second restore could arrive at the same value.
litestream replicate -once
