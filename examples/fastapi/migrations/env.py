"""Runs the migrations through asyncpg, like the environment that `alembic init -t async` creates."""

import asyncio

from alembic import context
from shop import db
from sqlalchemy import Connection, NullPool, make_url
from sqlalchemy.ext.asyncio import create_async_engine

from outbox_client.migrations import include_object


def run_migrations(connection: Connection) -> None:
    # Without the filter, autogenerate would propose to drop the outbox tables.
    context.configure(connection=connection, include_object=include_object)
    with context.begin_transaction():
        context.run_migrations()


async def main() -> None:
    engine = create_async_engine(make_url(db.URL).set(drivername="postgresql+asyncpg"), poolclass=NullPool)
    async with engine.connect() as connection:
        await connection.run_sync(run_migrations)


asyncio.run(main())
