"""Creates the orders table and the outbox tables."""

import sqlalchemy as sa
from alembic import op

from outbox_client.migrations import migrate

revision = "0001"
down_revision = None


def upgrade() -> None:
    op.create_table(
        "orders", sa.Column("id", sa.Integer, primary_key=True), sa.Column("email", sa.Text, nullable=False)
    )
    migrate(op.get_bind())
