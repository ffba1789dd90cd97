"""Starts the threads of a worker, and shuts them down in order."""

import asyncio
import threading
import time
from collections.abc import Callable
from queue import SimpleQueue

from ._api import WorkerError
from ._claimed import log
from ._claimer import Claimer
from ._completion import Completion
from ._connection import REQUEST_TIMEOUT, Relay
from ._engine import Engine
from ._engine_options import EngineOptions
from ._execution import Executor
from ._lease import renew_leases
from ._outage import Outage
from ._reporter import Reporter
from ._settings import Settings
from ._signals import interrupt_task
from ._slots import Slots
from ._watchdog import STOP_TIMEOUT, watch

# The time for all steps of a shutdown that follow the grace period: cancelled handlers stop, withdrawn claims
# return, outcomes are recorded, and the engine exits.
_SHUTDOWN_TIMEOUT = STOP_TIMEOUT + REQUEST_TIMEOUT


class Runner:
    """Has one thread for the claims of each queue, and one each for outcomes, heartbeats and deadlines."""

    def __init__(self, settings: Settings, relay: Relay, engine: EngineOptions | None) -> None:
        self._settings, self._relay, self._engine_options = settings, relay, engine
        # Unlike an Event, a SimpleQueue is safe to use in a signal handler.
        self._stops: SimpleQueue[None] = SimpleQueue()
        self._is_stopping = False
        self._shutdown_deadline = 0.0
        self._error: BaseException | None = None

    def stop(self) -> None:
        self._is_stopping = True
        self._stops.put(None)

    def run(self, loop: asyncio.AbstractEventLoop) -> None:
        slots = Slots(self._settings.handlers)
        engine: Engine | None = None

        def request_drain(request: int) -> bool:
            if engine:
                engine.request_drain(request)
            return engine is not None

        completion = Completion(slots, request_drain, self.stop, self._fail)
        try:
            if self._engine_options:
                engine = Engine(
                    self._engine_options,
                    self._relay,
                    lambda: self._on_ready(slots),
                    completion.on_drained,
                    self._fail,
                )
                self._spawn("engine", engine.run, list(self._settings.handlers), self._settings.name)
            self._work(slots, completion.on_idle, loop)
        except BaseException as error:
            self._fail(error)
        if engine:
            engine.stop(self._remaining_time())
        if self._error:
            raise self._error

    def _work(self, slots: Slots, on_idle: Callable[[int], None], loop: asyncio.AbstractEventLoop) -> None:
        settings, relay = self._settings, self._relay
        outage = Outage(slots, settings.once, self._fail)
        reporter = Reporter(relay, slots, outage, self._fail)

        def is_stopping() -> bool:
            return self._is_stopping

        executors = {queue: Executor(queue, settings, loop, is_stopping) for queue in settings.handlers}
        claimers = {
            queue: Claimer(
                queue,
                settings,
                relay,
                slots,
                outage,
                executor,
                reporter.add,
                on_idle,
                is_stopping,
                self._spawn,
            )
            for queue, executor in executors.items()
        }
        self._spawn("reporter", reporter.run, claimers)
        self._spawn("heartbeats", renew_leases, relay, slots, self._fail)
        self._spawn("watchdog", watch, settings, slots, claimers, loop, self._fail)
        threads = [self._spawn("claimer", claimer.run) for claimer in claimers.values()]
        if not self._engine_options:
            self._on_ready(slots)

        self._stops.get()
        for claimer in claimers.values():
            claimer.stop()
        log.info("worker stopping: jobs=%d grace=%gs", len(slots.jobs()), settings.grace)
        self._finish_jobs(slots, threads)
        reporter.close()
        slots.close()
        for executor in executors.values():
            executor.close()
        for job in slots.jobs():
            # An abandoned async handler would keep the application from exiting.
            if job.task and job.task is asyncio.current_task(loop):
                interrupt_task(job.task)
            job.close_task()

    def _on_ready(self, slots: Slots) -> None:
        log.info("worker started: name=%r queues=%r", self._settings.name, list(self._settings.handlers))
        slots.notify()

    def _finish_jobs(self, slots: Slots, claimer_threads: list[threading.Thread]) -> None:
        slots.wait_for(slots.are_recorded, self._settings.grace)
        self._shutdown_deadline = time.monotonic() + _SHUTDOWN_TIMEOUT
        for job in slots.jobs():
            job.interrupt()
        # A withdrawn claim can still return jobs, which are then requeued.
        for thread in claimer_threads:
            thread.join(self._remaining_time())
        if not slots.wait_for(slots.are_recorded, self._remaining_time()):
            self._fail(
                WorkerError(
                    "cannot record all job outcomes before stopping, because the relay is unavailable or the "
                    "jobs are locked; those jobs will run again when their leases expire"
                )
            )

    def _remaining_time(self) -> float:
        return max(0, self._shutdown_deadline - time.monotonic())

    def _spawn(self, name: str, target: Callable[..., None], *arguments: object) -> threading.Thread:
        def run() -> None:
            try:
                target(*arguments)
            except BaseException as error:
                self._fail(error)

        thread = threading.Thread(target=run, name=f"outbox_{name}", daemon=True)
        thread.start()
        return thread

    def _fail(self, error: BaseException) -> None:
        if not self._error:
            self._error = error
            # An application that runs the worker as a task may not look at its result for a long time.
            trace = None if isinstance(error, WorkerError) else error
            log.error("worker failed: cause=%r", str(error), exc_info=trace)
            self.stop()
