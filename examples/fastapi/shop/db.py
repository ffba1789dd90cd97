"""The connection pool. The web server and the worker each have their own."""

import os
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from functools import cache

import asyncpg

URL = os.environ["DATABASE_URL"]


@cache
def pool() -> asyncpg.Pool:
    return asyncpg.create_pool(URL, min_size=0)


@asynccontextmanager
async def transaction() -> AsyncIterator[asyncpg.Connection]:
    async with (await pool()).acquire() as conn, conn.transaction():
        yield conn
