-- Lists the relays seen in the last day. A relay that cannot write its heartbeat is found through its claims
-- instead. ?1 is the current time.
-- Omits workers that stopped more than an hour ago, because a cron job can leave one such row per minute. The latest
-- engines among them remain, so that the advice for their queues is still to restart a Python or Node worker.
SELECT relay, version, host, started_at, ?1 - seen_at, stopped_at IS NOT NULL, report
FROM outbox_relays AS r
WHERE seen_at > ?1 - 86400000
  AND NOT (stopped_at IS NOT NULL AND seen_at < ?1 - 3600000 AND instr(report, '"is_worker":true')
    AND relay NOT IN (
      SELECT relay FROM outbox_relays
      WHERE stopped_at IS NOT NULL AND seen_at < ?1 - 3600000 AND instr(report, '"client_worker":')
      ORDER BY seen_at DESC LIMIT 20))
  AND NOT EXISTS (SELECT 1 FROM outbox_claims AS c WHERE c.relay = r.relay AND c.claimed_at > r.seen_at + 30000)
UNION ALL
SELECT relay, NULL, '', min(claimed_at), ?1 - max(claimed_at), 0, '{}' FROM outbox_claims AS c
WHERE NOT EXISTS (SELECT 1 FROM outbox_relays AS r WHERE r.relay = c.relay AND r.seen_at > c.claimed_at - 30000)
GROUP BY relay
ORDER BY 1
