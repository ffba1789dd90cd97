"""An application with one job, whose handler keeps the payloads that it receives."""

from outbox_client import Outbox, testing

HEADER = "x-outbox-unset"


class Deployment:
    def __init__(self, annotation, schema=None, **settings):
        self.app, self.received = Outbox(schema=schema, **settings), []

        @self.app.job(queue="mail")
        def handle(payload: annotation, job):
            assert HEADER not in job.headers
            self.received.append(payload)

        self.job = handle

    def receive(self, conn):
        self.received = []
        testing.drain(self.app, conn)
        return self.received
