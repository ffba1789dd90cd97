-- Omits workers that stopped more than an hour ago, because a cron job can leave one such row per minute.
select relay, version, host, started_at, silent, stopped, report from {schema}.outbox_relays_v1()
where not (stopped and silent > 3600 and strpos(report, '"is_worker":true') > 0)
