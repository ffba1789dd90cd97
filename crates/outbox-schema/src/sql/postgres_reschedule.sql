-- $2 is a time in microseconds since 1970, and $3 a delay in microseconds. One of them is NULL.
SELECT {qualifier}outbox_reschedule_job($1,
    available_at => timestamptz 'epoch' + $2::bigint * interval '1 microsecond', delay => $3::bigint * interval '1 microsecond')
