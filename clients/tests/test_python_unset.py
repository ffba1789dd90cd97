"""What a handler receives for an omitted payload, and for the unset fields of a Pydantic model."""

import asyncio
import json
import os
import random
import threading
from collections.abc import Sequence
from contextlib import closing
from datetime import timedelta
from http import HTTPStatus
from typing import Annotated, Any, Literal

import psycopg
import pydantic
import pytest
from pydantic import AliasChoices, AliasPath, BaseModel, Field, create_model
from pydantic_core import MISSING

from deployment import HEADER, Deployment
from outbox_client import Job, Outbox, _tracing, enqueue_job, testing
from payload_generator import SEEDS, Colour, Generator, describe


@pytest.fixture
def conn(sqlite):
    with closing(sqlite.connect()) as connection:
        yield connection


def charge_class(currency):
    visibility = (Literal["public", "private"], "public")
    return create_model("Charge", cents=(int, ...), currency=(str, currency), visibility=visibility)


Charge, LaterCharge = charge_class("USD"), charge_class("EUR")


def survives_json(annotation, value):
    adapter = pydantic.TypeAdapter(annotation)
    return repr(adapter.validate_json(adapter.dump_json(value, by_alias=True))) == repr(value)


def test_random_payloads_keep_their_values_and_set_fields_or_are_refused(store_or_source):
    conn, delivered = store_or_source, 0
    for seed in SEEDS:
        annotation, draw = Generator(seed, "first").payload()
        producer, later = Deployment(annotation), Deployment(Generator(seed, "second").payload()[0])
        rng = random.Random(seed)
        print(f"OUTBOX_TEST_SEED={seed} OUTBOX_TEST_CASES=1")
        for worker in [producer, later, later, later]:
            value = draw(rng)
            expected = describe(value)
            try:
                producer.job.enqueue(conn, value)
            except TypeError, ValueError:
                continue
            # A default that does not survive JSON is not recorded, so the worker must have the same one.
            receiver = worker if survives_json(annotation, value) else producer
            assert [describe(each) for each in receiver.receive(conn)] == [expected]
            assert describe(value) == expected
            delivered += 1
            conn.rollback()
    # A client that refuses everything must not pass.
    assert delivered >= 3 * len(SEEDS) - 10


def test_every_way_to_enqueue_keeps_the_unset_fields(outbox):
    job = Deployment(Charge, outbox.schema).job
    values = [Charge(cents=1), Charge(cents=2, visibility="public"), Charge(cents=3), Charge(cents=4)]

    async def enqueue_async():
        async with await psycopg.AsyncConnection.connect(outbox.url) as conn:
            await job.enqueue_async(conn, values[0])
            await job.enqueue_many_async(conn, values[1:])

    if outbox.is_postgres:
        asyncio.run(enqueue_async())
    with closing(outbox.connect()) as conn:
        job.enqueue_many(conn, values[:2])
        job.enqueue(conn, values[2], key=("Order", 1))
        job.enqueue(conn, Charge(cents=5, currency="GBP"), unique_key=1)
        job.enqueue(conn, values[3], unique_key=1, headers={"a": "b"})
        assert testing.enqueued(conn, schema=outbox.schema)[-1].headers == {"a": "b"}
        received = Deployment(LaterCharge, outbox.schema).receive(conn)
    assert describe(received) == describe(values * (1 + outbox.is_postgres))


def test_a_field_can_lose_its_default_or_be_removed_while_a_job_waits(conn):
    class Without(BaseModel, extra="forbid"):
        cents: int
        visibility: str

    for later, currency in [(charge_class(...), "USD"), (Without, None)]:
        Deployment(Charge).job.enqueue(conn, Charge(cents=1))
        [received] = Deployment(later).receive(conn)
        assert (getattr(received, "currency", None), received.model_fields_set) == (currency, {"cents"})


def test_validators_use_the_producers_default_and_can_replace_or_reject_it(conn):
    class Labelled(LaterCharge):
        label: str = ""

        @pydantic.model_validator(mode="after")
        def derive(self):
            self.label = f"{self.cents} {self.currency}"
            if self.cents == 0:
                self.currency = "none"
            return self

    class OnlyEuros(LaterCharge):
        currency: Literal["EUR"] = "EUR"

    Deployment(Charge).job.enqueue_many(conn, [Charge(cents=1), Charge(cents=0)])
    assert [each.model_dump(exclude_unset=True) for each in Deployment(Labelled).receive(conn)] == [
        {"cents": 1, "label": "1 USD"},
        {"cents": 0, "label": "0 USD", "currency": "none"},
    ]
    Deployment(Charge).job.enqueue(conn, Charge(cents=1))
    with pytest.raises(ValueError, match=r"payload\.currency: Input should be 'EUR'; .* another default"):
        Deployment(OnlyEuros).receive(conn)


def test_a_retyped_field_gets_its_new_default_only_if_it_rejects_an_empty_one(conn, caplog):
    class First(Charge):
        tags: list[str] | None = None
        colour: str = ""
        note: str | None = None
        limit: int | None = None

    class Later(LaterCharge):
        tags: list[str] = Field(default_factory=list)
        colour: Colour = Colour.RED
        note: Annotated[str, pydantic.BeforeValidator(lambda text: text.strip())] = ""
        limit: int | None = 100

    Deployment(First).job.enqueue(conn, First(cents=1))
    [received] = Deployment(Later).receive(conn)
    assert dict(received) == dict(Later(cents=1, currency="USD", limit=None))
    assert received.model_fields_set == {"cents"}
    assert [each.args for each in caplog.records] == [("Later.colour",), ("Later.note",), ("Later.tags",)]


def test_a_default_is_restored_whatever_its_aliases(conn):
    aliases = [{"validation_alias": each} for each in ["c", AliasChoices("c", "d"), AliasPath("c", 0)]]
    for alias in [*aliases, {"serialization_alias": "c"}]:
        for config in [{"extra": "forbid"}, {"extra": "allow"}]:
            first, later = (
                create_model("Charge", __config__=config, currency=(str, Field(currency, **alias)))
                for currency in ["USD", "EUR"]
            )
            Deployment(first).job.enqueue(conn, first())
            assert describe(Deployment(later).receive(conn)) == describe([first()])


def test_a_renamed_field_keeps_its_default_unless_the_new_name_is_set(conn):
    class Renamed(BaseModel):
        unit: str = Field("EUR", validation_alias=AliasChoices("unit", "currency"))

    class Both(Charge):
        unit: str

    Deployment(Charge).job.enqueue(conn, Charge(cents=1))
    Deployment(Both).job.enqueue(conn, Both(cents=1, unit="GBP"))
    received = Deployment(Renamed).receive(conn)
    assert [(each.unit, each.model_fields_set) for each in received] == [("USD", set()), ("GBP", {"unit"})]


def test_a_set_field_stays_set_if_a_new_validator_moves_its_item(conn):
    line = create_model("Line", position=(int, ...), count=(int, 1))
    by_position = pydantic.AfterValidator(lambda lines: sorted(lines, key=lambda each: each.position))
    first, later = pydantic.RootModel[list[line]], pydantic.RootModel[Annotated[list[line], by_position]]
    lines = [line(position=2), line(position=1, count=1)]
    Deployment(first).job.enqueue(conn, first(lines))
    assert describe(Deployment(later).receive(conn)) == describe([lines[::-1]])


def test_common_defaults_and_a_private_lock_are_accepted(conn):
    class Report(BaseModel, use_enum_values=True):
        tags: Sequence[str] = ()
        colour: Colour = Colour.RED
        offset: int = Field(0, exclude_if=lambda value: value == 0)
        limit: int | MISSING = MISSING
        _lock = pydantic.PrivateAttr(default_factory=threading.Lock)

    class Later(Report):
        tags: Sequence[str] = ("new",)
        colour: Colour = Colour.BLUE
        offset: int = 5

    Deployment(Report).job.enqueue(conn, Report())
    assert describe(Deployment(Report).receive(conn)) == describe([Report()])
    Deployment(Report).job.enqueue(conn, Report())
    assert Deployment(Later).receive(conn)[0].model_dump() == {"tags": [], "colour": 1, "offset": 0}


def test_an_unchanged_default_is_not_validated(conn):
    class Contact(BaseModel):
        email: str = None
        phone: str = Field("", min_length=5)

    Deployment(Contact).job.enqueue(conn, Contact())
    assert describe(Deployment(Contact).receive(conn)) == describe([Contact()])


def test_a_job_does_not_change_a_default_that_instances_share(conn):
    class Address(BaseModel, frozen=True):
        city: str = "Oslo"

    first, later = (create_model("Order", to=(Address, to)) for to in [Address(city="Oslo"), Address()])
    Deployment(first).job.enqueue(conn, first())
    assert describe(Deployment(later).receive(conn)) == describe([first()])
    assert later().to.model_fields_set == set()


def test_a_union_keeps_a_member_that_only_an_unset_field_identifies(conn):
    class Short(BaseModel, extra="forbid"):
        cents: int
        visibility: str

    for other in [Short, create_model("Required", currency=(str, ...))]:
        Deployment(other | Charge).job.enqueue(conn, Charge(cents=1))
        assert describe(Deployment(other | LaterCharge).receive(conn)) == describe([Charge(cents=1)])


def test_an_edit_of_the_payload_takes_precedence(conn):
    for edit in [{"cents": 2}, {"currency": "GBP"}, {"visibility": "private"}]:
        Deployment(list[Charge]).job.enqueue(conn, [Charge(cents=0), Charge(cents=1)])
        [job] = testing.enqueued(conn)
        conn.execute("UPDATE outbox_tasks SET payload = ?", [json.dumps([job.payload[1] | edit])])
        [received] = Deployment(list[LaterCharge]).receive(conn)
        assert describe(received) == describe([Charge(**{"cents": 1} | edit)])


def test_the_header_of_another_job_type_is_ignored_and_an_invalid_one_fails_the_attempt(conn):
    def receive(header):
        enqueue_job(conn, "mail", "handle", {"cents": 1}, headers={HEADER: header})
        return Deployment(Charge).receive(conn)[0].currency

    # Stored jobs have this format.
    record = {"type": "handle", "root": {"defaults": {"currency": "GBP"}}, "checksums": {}}
    assert receive(json.dumps(record)) == "GBP"
    assert receive(json.dumps(record | {"type": "other"})) == "USD"
    for header in ["", "{", "{}", "AAAA", json.dumps(record | {"root": 1})]:
        with pytest.raises(ValueError, match=f"the header {HEADER} is invalid"):
            receive(header)


def test_a_header_above_the_limit_of_other_headers_reaches_the_worker(outbox, monkeypatch):
    monkeypatch.setattr(_tracing, "context_headers", lambda: {"traceparent": "active"})
    first = charge_class(random.Random(1).randbytes(50_000).hex())
    values = random.Random(1).choices([Charge(cents=1), Charge(cents=1, currency="GBP")], k=1000)
    settings = {"schema": outbox.schema, "database": outbox.url, "engine": os.environ["OUTBOX_BIN"]}
    with closing(outbox.connect()) as conn:
        Deployment(list[first], outbox.schema).job.enqueue(conn, [first(cents=1)])
        Deployment(list[Charge], outbox.schema).job.enqueue_many(conn, [values])
        conn.commit()
        assert testing.enqueued(conn, schema=outbox.schema)[0].headers == {"traceparent": "active"}
    worker = Deployment(list[LaterCharge], **settings)
    worker.app.run(once=True)
    assert describe(worker.received) == describe([[first(cents=1)], values])


def test_a_large_header_passes_through_a_mysql_source(mysql_source, tmp_path):
    first = charge_class(random.Random(1).randbytes(50_000).hex())
    with closing(mysql_source.connect(autocommit=True)) as conn:
        Deployment(first).job.enqueue_many(conn, [first(cents=1)])
    config = {"store": {"url": f"sqlite://{tmp_path}/store.db"}}
    worker = Deployment(
        LaterCharge, database=mysql_source.url, config=config, engine=os.environ["OUTBOX_BIN"]
    )
    worker.app.run(once=True)
    assert describe(worker.received) == describe([first(cents=1)])


def test_a_payload_is_refused_if_its_header_does_not_fit(conn):
    large = charge_class(random.Random(1).randbytes(1 << 20).hex())
    for kind, headers, message in [
        (large, {}, f"payload: .* in the header {HEADER}, at most 1048576"),
        (Charge, {f"h{number}": "" for number in range(64)}, f"headers: .* no room for {HEADER}"),
        (Charge, {"other": "x" * 4097}, "header value: 4097 bytes"),
    ]:
        with pytest.raises(ValueError, match=message):
            Deployment(kind).job.enqueue(conn, kind(cents=1), headers=headers)
    assert testing.enqueued(conn) == []


def test_the_header_has_no_secrets_excluded_fields_or_payload_data(conn):
    revealed = Annotated[pydantic.SecretStr, pydantic.PlainSerializer(lambda value: value.get_secret_value())]

    class Login(BaseModel):
        password: revealed = pydantic.SecretStr("s3cret")
        key: str = Field("s3cret", exclude=True)
        token: str = Field(default_factory=lambda: "s3cret")

    deployment = Deployment(dict[str, Login])
    deployment.job.enqueue(conn, {"s3cret": Login()})
    [(headers,)] = conn.execute("SELECT headers FROM outbox_tasks")
    assert ("token" in headers, "s3cret" in headers) == (True, False)
    assert deployment.receive(conn) == [{"s3cret": Login()}]


def test_an_omitted_payload_is_the_handlers_default_and_none_stays_none(conn):
    app, received = Outbox(), []
    cases = [(Any, True), (int | None, 100), (Charge | None, Charge(cents=1))]
    # JSON would change or reject these defaults.
    cases += [
        (Any, ("a",)),
        (Any, timedelta(1)),
        (Any, object()),
        (Any, [HTTPStatus.OK]),
        (int | None, "all"),
    ]
    for number, (annotation, default) in enumerate(cases):

        @app.job(queue="mail", type=str(number))
        def handle(value: annotation = default, job: Job | None = None):
            received.append(value)

        received.clear()
        handle()
        handle(None)
        handle.enqueue(conn)
        handle.enqueue(conn, None)
        testing.drain(app, conn)
        assert describe(received) == describe([default, None] * 2)


def test_a_job_without_a_payload_gets_the_default_only_if_the_annotation_rejects_none(conn):
    for annotation, default, expected in [
        (bool, True, True),
        (Charge, Charge(cents=1), Charge(cents=1)),
        (int | None, 10, None),
        (Any, 10, None),
    ]:
        app = Outbox()

        @app.job(queue="mail")
        def handle(value: annotation = default):
            return repr(value)

        enqueue_job(conn, "mail", "handle")
        assert [job.result for job in testing.drain(app, conn)] == [repr(expected)]


def test_a_default_replaces_neither_an_invalid_payload_nor_a_required_one(conn):
    app = Outbox()

    @app.job(queue="mail")
    def purge(dry_run: bool = True): ...

    @app.job(queue="mail")
    def greet(user: int): ...

    for job_type, payload in [("purge", "no"), ("greet", None)]:
        enqueue_job(conn, "mail", job_type, payload)
        with pytest.raises(TypeError, match="payload: expected"):
            testing.drain(app, conn)
        conn.rollback()


def test_a_default_other_than_none_needs_an_annotation():
    define = Outbox().job(queue="mail")
    with pytest.raises(TypeError, match=r"dry_run has a default but no annotation.* write dry_run: bool = "):
        define(lambda dry_run=True: dry_run)
    assert define(lambda user=None: user)() is None


def test_an_omitted_payload_without_a_default_is_refused(conn):
    for annotation in [Any, int, int | None]:
        job = Deployment(annotation).job
        with pytest.raises(TypeError, match=r"payload is missing; call handle\.enqueue\(conn, payload\)"):
            job.enqueue(conn)
        with pytest.raises(TypeError, match=r"payload is missing; call handle\(payload\)"):
            job()
    Deployment(None).job.enqueue(conn)
    assert Deployment(None).receive(conn) == [None]
