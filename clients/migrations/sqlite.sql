{include crates/outbox-sqlite/src/sql/migrations/migrations_table.sql}
{include migrations/sqlite/0001_outbox.sql}INSERT INTO _outbox_migrations (version, name, breaking) VALUES (1, 'outbox', 1);
{include migrations/sqlite/0002_insert_guard.sql}INSERT INTO _outbox_migrations (version, name, breaking) VALUES (2, 'insert_guard', 0);
{include migrations/sqlite/0003_operate.sql}INSERT INTO _outbox_migrations (version, name, breaking) VALUES (3, 'operate', 0);
{include migrations/sqlite/0004_by_hand.sql}INSERT INTO _outbox_migrations (version, name, breaking) VALUES (4, 'by_hand', 0);
{include migrations/sqlite/0005_manual_changes.sql}INSERT INTO _outbox_migrations (version, name, breaking) VALUES (5, 'manual_changes', 0);
{include migrations/sqlite/0006_jobs.sql}INSERT INTO _outbox_migrations (version, name, breaking) VALUES (6, 'jobs', 0);
{include migrations/sqlite/0007_durable_actions.sql}INSERT INTO _outbox_migrations (version, name, breaking) VALUES (7, 'durable_actions', 0);
{include migrations/sqlite/0008_limits_and_schedules.sql}INSERT INTO _outbox_migrations (version, name, breaking) VALUES (8, 'limits_and_schedules', 0);
{include migrations/sqlite/0009_reused_ids.sql}INSERT INTO _outbox_migrations (version, name, breaking) VALUES (9, 'reused_ids', 0);
{include migrations/sqlite/0010_rate_burst.sql}INSERT INTO _outbox_migrations (version, name, breaking) VALUES (10, 'rate_burst', 0);
{include migrations/sqlite/0011_schedule_state.sql}INSERT INTO _outbox_migrations (version, name, breaking) VALUES (11, 'schedule_state', 0);
{include migrations/sqlite/0012_snoozes.sql}INSERT INTO _outbox_migrations (version, name, breaking) VALUES (12, 'snoozes', 0);
{include migrations/sqlite/0013_routing.sql}INSERT INTO _outbox_migrations (version, name, breaking) VALUES (13, 'routing', 0);
{include migrations/sqlite/0014_unique_jobs.sql}INSERT INTO _outbox_migrations (version, name, breaking) VALUES (14, 'unique_jobs', 0);
{include migrations/sqlite/0015_bounded_claims.sql}INSERT INTO _outbox_migrations (version, name, breaking) VALUES (15, 'bounded_claims', 0);
{include migrations/sqlite/0016_endpoint_lines.sql}INSERT INTO _outbox_migrations (version, name, breaking) VALUES (16, 'endpoint_lines', 0);
{include migrations/sqlite/0017_attempt_workers.sql}INSERT INTO _outbox_migrations (version, name, breaking) VALUES (17, 'attempt_workers', 0);
