"""The packaged migrations of both clients, compared with those of the binary."""

import asyncio
import json
import re
import subprocess
from concurrent.futures import ThreadPoolExecutor

import asyncpg
import psycopg
import pytest
from alembic import command
from alembic.config import Config

from databases import Database
from outbox_client.migrations import migrate, migrate_async, migration_sql
from processes import TIMEOUT, wait_until
from servers import ROOT
from sources import PostgresSource, SqliteSource

RELEASES = sorted(path.parent.name for path in ROOT.glob("tests/released/*/postgres.sql"))
ODD_SCHEMA = 'O\'dd "Out:box" %s ? $1 {after}.'

# Connects to the URL with the driver and its version of `db`, and runs the code.
NODE_PROGRAM = """
import { migrationSql } from "outbox-client";
const url = process.argv[1], isPg = url.startsWith("postgres"), path = url.slice("sqlite://".length);
const { default: library } = await import(isPg ? "pg" : "better-sqlite3");
const client = isPg ? new library.Client(url) : new library(path, { timeout: 30_000 });
if (isPg) await client.connect();
%s
await (isPg ? client.end() : client.close());
"""


@pytest.fixture(params=["sqlite", "postgres"])
def dialect(request):
    return request.param


@pytest.fixture
def create(request, dialect, tmp_path):
    server = request.getfixturevalue("postgres") if dialect == "postgres" else None
    return lambda release=None: Database(tmp_path, server, release)


@pytest.fixture
def node(node_app):
    def run(database, code):
        command = ["node", "--input-type=module", "-e", NODE_PROGRAM % code, database.url]
        return subprocess.check_output(command, cwd=node_app, text=True, timeout=TIMEOUT)

    return run


@pytest.fixture
def clients(node):
    """Functions that migrate a database with each client."""

    def python(database, **options):
        with database.connect() as conn:
            migrate(conn, **options)

    def typescript(database, **options):
        node(database, f'await (await import("outbox-client")).migrate(client, {json.dumps(options)});')

    return python, typescript


def migrated_by_binary(database, **options):
    database.outbox("migrate", "up", **options)
    return database.describe(**options)


def recipe(text):
    """Returns the code block in the guide that contains the text."""
    guide = (ROOT / "docs/migration-tools.md").read_text()
    blocks = re.findall(r"^```\w+\n(.*?)^```", guide, re.S | re.M)
    [block] = [block for block in blocks if text in block]
    return block


@pytest.mark.parametrize("release", [None, *RELEASES])
def test_packaged_migrations_give_the_same_schema_as_migrate_up(create, dialect, clients, release):
    options = {"schema": ODD_SCHEMA} if dialect == "postgres" and not release else {}
    expected = migrated_by_binary(create(release), **options)
    for client in clients:
        database = create(release)
        client(database, **options)
        assert database.describe(**options) == expected
        assert dialect == "postgres" or database.query("PRAGMA journal_mode") == [("wal",)]


@pytest.mark.parametrize("dialect", ["postgres"])
def test_packaged_migrations_revoke_the_default_privileges_of_a_data_api(create, clients):
    accessible = """
        SELECT relname::text FROM pg_class, aclexplode(relacl) WHERE grantee = 'anon'::regrole
        UNION SELECT proname FROM pg_proc, aclexplode(proacl)
        WHERE grantee = 'anon'::regrole
            AND proname !~ '^outbox_(enqueue|id_for_key|cancel_job$|reschedule_job$)'"""
    create().query("CREATE ROLE anon")
    for client in clients:
        database = create()
        for kind in ["TABLES", "SEQUENCES", "FUNCTIONS"]:
            database.query(f"ALTER DEFAULT PRIVILEGES IN SCHEMA public GRANT ALL ON {kind} TO anon")
        database.query("CREATE TABLE orders ()")
        client(database)
        assert database.query(accessible) == [("orders",)]


@pytest.mark.parametrize("dialect", ["sqlite"])
def test_migrating_a_source_fails_and_keeps_its_tables_and_rows(create, clients, capfd):
    (python, typescript), source = clients, create()
    with source.connect() as conn:
        conn.executescript((ROOT / "migrations/sqlite-source/0001_source.sql").read_text())
        conn.executescript("INSERT INTO outbox_tasks (aggregate_type, aggregate_id) VALUES ('Order', '1')")
        expected = list(conn.iterdump())
    with pytest.raises(ValueError, match=r"is a source, .* pass source=True"):
        python(source)
    with pytest.raises(subprocess.CalledProcessError):
        typescript(source)
    assert "it is a source; pass source: true" in capfd.readouterr().err
    with source.connect() as conn:
        assert list(conn.iterdump()) == expected


@pytest.mark.parametrize("dialect", ["sqlite"])
def test_the_option_source_creates_a_source_but_leaves_a_store_alone(create, clients, tmp_path):
    objects = "SELECT name FROM sqlite_master ORDER BY name"
    store = create()
    expected = migrated_by_binary(store)
    for client in clients:
        source = create()
        for _ in range(2):
            client(source, source=True)
        assert source.query(objects) == SqliteSource(tmp_path).query(objects)
        assert source.query("SELECT count(*) FROM outbox_reader") == [(1,)]
        with pytest.raises((ValueError, subprocess.CalledProcessError)):
            client(store, source=True)
    assert store.describe() == expected


@pytest.mark.parametrize("dialect", ["postgres"])
def test_a_schema_becomes_a_source_only_with_the_option_and_keeps_its_kind(create, clients, postgres, capfd):
    objects = "SELECT relname FROM pg_class WHERE relname LIKE 'outbox%' UNION SELECT tgname FROM pg_trigger"
    expected = set(PostgresSource(postgres).query(objects))
    for client in clients:
        database = create()
        with ThreadPoolExecutor() as pool:
            for each in [pool.submit(client, database, schema=ODD_SCHEMA, source=True) for _ in range(2)]:
                each.result()
        assert set(database.query(objects)) == expected
        client(database)
        for options, fix in [({"schema": ODD_SCHEMA}, "; pass source"), ({"source": True}, "another schema")]:
            with pytest.raises((ValueError, subprocess.CalledProcessError)) as error:
                client(database, **options)
            assert fix in f"{error.value}{capfd.readouterr().err}"


@pytest.mark.parametrize("dialect", ["postgres"])
def test_migrating_a_current_source_waits_for_no_insert_and_repairs_what_is_missing(create, clients):
    database = create()
    with database.connect() as conn, conn.transaction():
        conn.execute("SET search_path = mine, public")
        migrate(conn, source=True)
        assert conn.execute("SHOW search_path").fetchone() == ("mine, public",)
    database.query(f"ALTER DATABASE {database.path.stem} SET lock_timeout = '5s'")
    for client in clients:
        database.query("DELETE FROM outbox_reader")
        with psycopg.connect(database.url) as writer:
            writer.execute("INSERT INTO outbox_tasks (aggregate_type, aggregate_id) VALUES ('Order', '1')")
            client(database, source=True)
        assert database.query("SELECT count(*) FROM outbox_reader") == [(1,)]
        database.query("DROP TRIGGER outbox_commit_order ON outbox_tasks")
        client(database, source=True)
        assert database.query("SELECT tgname FROM pg_trigger") == [("outbox_commit_order",)]


@pytest.mark.parametrize("dialect", ["postgres"])
def test_the_schema_is_recreated_after_a_tool_has_dropped_its_tables(create, clients):
    database = create()
    database.query("CREATE FUNCTION outbox_report() RETURNS int LANGUAGE sql AS 'SELECT 1'")
    database.outbox("migrate", "up")
    expected = database.describe()
    for migrate_again in [*clients, lambda database: database.outbox("migrate", "up")]:
        [(tables,)] = database.query(
            "SELECT string_agg(tablename, ',') FROM pg_tables WHERE schemaname = 'public'"
        )
        database.query(f"DROP TABLE {tables} CASCADE")
        migrate_again(database)
        assert database.describe() == expected


@pytest.mark.parametrize("dialect", ["postgres"])
def test_migrations_whose_rows_were_copied_without_their_changes_are_applied(create, clients):
    publisher = create("5e9f2d13")
    expected = migrated_by_binary(publisher)
    [(newest,)] = publisher.query("SELECT max(version) FROM outbox_migrations")
    for client in clients:
        database = create("5e9f2d13")
        database.query(f"INSERT INTO outbox_migrations SELECT generate_series(41, {newest}), 'copied', false")
        with pytest.raises(psycopg.Error, match="starts after migration 50"):
            database.query(migration_sql("postgresql", after=50))
        client(database)
        assert database.describe() == expected


def test_parallel_processes_migrate_once_and_leave_a_newer_release_alone(create, dialect, clients):
    database = create()
    with ThreadPoolExecutor(6) as pool:
        list(pool.map(lambda run: run(database), [*clients, *clients, clients[0], migrated_by_binary]))
    table = "outbox_migrations" if dialect == "postgres" else "_outbox_migrations"
    database.query(f"INSERT INTO {table} (version, name, breaking) VALUES (9999, 'future', false)")
    if dialect == "postgres":
        database.query("ALTER FUNCTION outbox_ack SET work_mem = '1MB'")
    before = database.describe()
    for client in clients:
        client(database)
    assert database.describe() == before


@pytest.mark.parametrize("dialect", ["postgres"])
def test_a_second_migration_waits_for_the_first_to_commit(create, clients):
    database = create()
    with ThreadPoolExecutor() as pool, psycopg.connect(database.url) as first:
        migrate(first, schema="jobs")
        second = pool.submit(clients[0], database, schema="jobs")
        wait_until(lambda: database.query("SELECT 1 FROM pg_stat_activity WHERE wait_event = 'PgSleep'"))
        first.commit()
        second.result(TIMEOUT)


def test_a_failed_or_rolled_back_migration_leaves_nothing(create, dialect, clients):
    database = create()
    with database.connect() as conn:
        conn.execute("BEGIN")
        migrate(conn)
        conn.execute("ROLLBACK")
        conn.execute("CREATE TABLE outbox_relays (mine int)")
        with pytest.raises(Exception, match=r"outbox_relays.* already exists"):
            migrate(conn)
        conn.commit()
        with pytest.raises(subprocess.CalledProcessError):
            clients[1](database)
        # This would fail if the outbox's table existed.
        conn.execute("CREATE TABLE outbox_tasks (mine int)")
        with pytest.raises(
            Exception, match="use another schema" if database.is_postgres else "already exists"
        ):
            migrate(conn)


@pytest.mark.parametrize("dialect", ["postgres"])
def test_an_upgrade_script_needs_its_predecessors_and_skips_what_is_applied(create, node):
    async def install():
        conn = await asyncpg.connect(database.url)
        await migrate_async(conn)
        await conn.close()

    database, upgrade = create(), migration_sql("postgresql", after=8)
    assert node(database, 'process.stdout.write(migrationSql("postgres", { after: 8 }));') == upgrade
    with pytest.raises(psycopg.Error, match="starts after migration 8"):
        database.query(upgrade)
    asyncio.run(install())
    database.query(upgrade)
    old = create("b04bd5a")
    old.query(upgrade)
    assert old.outbox("migrate", "status") == database.outbox("migrate", "status")


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ({"dialect": "oracle"}, "dialect: "),
        ({"dialect": "mysql", "schema": "jobs"}, "schema: "),
        ({"dialect": "sqlite", "after": -1}, "after: "),
        ({"dialect": "sqlite", "schema": "jobs"}, "schema: "),
        ({"dialect": "postgresql", "schema": "a$outbox_sql$"}, "schema: "),
    ],
)
def test_a_wrong_argument_is_named(arguments, message):
    with pytest.raises(ValueError, match=message):
        migration_sql(**arguments)


@pytest.mark.filterwarnings("error::sqlalchemy.exc.SAWarning")
@pytest.mark.parametrize(
    ("dialect", "driver"), [("sqlite", "pysqlite"), ("postgres", "psycopg"), ("postgres", "asyncpg")]
)
def test_the_alembic_recipe_migrates_and_hides_the_tables(create, driver, tmp_path, monkeypatch):
    monkeypatch.setattr("logging.config.fileConfig", lambda *_: None)
    database, ini, project = create(), tmp_path / "alembic.ini", tmp_path / "project"
    command.init(Config(ini), str(project), "async" if driver == "asyncpg" else "generic")
    imports, _, configure = recipe("include_object").partition("\n\n")
    env = (project / "env.py").read_text()
    env = env.replace(
        "target_metadata = None", f"{imports}\nimport sqlalchemy\ntarget_metadata = sqlalchemy.MetaData()"
    )
    env = re.sub(r"context.configure\(\s*connection=.*?\)", " ".join(configure.split()), env, flags=re.S)
    (project / "env.py").write_text(env)
    # The second revision stands for one that was written after an upgrade of the client.
    for revision, previous in [("a", None), ("b", "a")]:
        header = f"revision, down_revision = {revision!r}, {previous!r}\n"
        (project / f"versions/{revision}.py").write_text(header + recipe("op.get_bind"))
    config = Config(ini)
    url = database.url.replace("://", f"+{driver}://" + ("" if database.is_postgres else "/"))
    config.set_main_option("sqlalchemy.url", url)
    command.upgrade(config, "head")
    command.check(config)
    assert database.describe() == migrated_by_binary(create())


def test_the_knex_and_drizzle_recipes_migrate(create, dialect, node, node_app, tmp_path):
    expected = migrated_by_binary(create())
    directory = node_app / f"knex-{dialect}"
    directory.mkdir(exist_ok=True)
    for name in ["1.js", "2.js"]:
        (directory / name).write_text(recipe("fromKnex"))
    (tmp_path / "meta").mkdir()
    journal = {"entries": [{"when": 1, "tag": "outbox", "breakpoints": True}]}
    (tmp_path / "meta/_journal.json").write_text(json.dumps(journal))
    driver = "drizzle-orm/" + ("node-postgres" if dialect == "postgres" else "better-sqlite3")
    drizzle = f'import {{ drizzle }} from "{driver}"; const db = drizzle(client);'
    for program in [
        f"""import connect from "knex";
        const knex = connect(isPg ? {{ client: "pg", connection: url }}
          : {{ client: "better-sqlite3", connection: {{ filename: path }}, useNullAsDefault: true }});
        await knex.migrate.latest({{ directory: "{directory}" }});
        await knex.destroy();""",
        drizzle + recipe("fromDrizzle"),
        f"""{drizzle} import {{ migrate }} from "{driver}/migrator";
        import {{ writeFileSync }} from "node:fs";
        writeFileSync("{tmp_path}/outbox.sql", migrationSql("{dialect}"));
        await migrate(db, {{ migrationsFolder: "{tmp_path}" }});""",
    ]:
        database = create()
        node(database, program)
        assert database.describe() == expected
