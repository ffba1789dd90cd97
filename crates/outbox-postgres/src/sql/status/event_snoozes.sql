select count, /*escape*/(reason) as reason from {schema}.outbox_snoozes_v1(array[$1::bigint])
