-- Omits workers that stopped more than an hour ago, because a cron job can leave one such row per minute. The latest
-- engines among them remain, so that the advice for their queues is still to restart a Python or Node worker.
with processes as (
  select *, stopped and silent > 3600 and strpos(report, '"is_worker":true') > 0 as is_old from {schema}.outbox_relays_v1())
select relay, version, host, started_at, silent, stopped, report from processes
where not is_old or relay in (
  select relay from processes where is_old and strpos(report, '"client_worker":') > 0 order by silent limit 20)
order by relay
