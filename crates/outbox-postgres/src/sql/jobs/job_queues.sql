select /*escape*/(queue), job_policy from {schema}.outbox_queues where job_policy is not null order by queue collate "C"
