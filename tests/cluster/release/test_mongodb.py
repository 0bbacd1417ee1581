"""The collections of a real MongoDB get the rules of tables."""

import dataclasses
import datetime

import pytest

from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.checks.release.observers.jobs.brokers.probe.job import Fate
from pytest_swarm.checks.release.observers.jobs.brokers.probe.table_poller import Poller
from pytest_swarm.checks.release.observers.jobs.brokers.table_queues import queues_among
from pytest_swarm.checks.schema.lost_values import lost_values
from pytest_swarm.checks.schema.probes import MongoProbe
from pytest_swarm.checks.schema.row_history import Reading, rewritten_values, stranded_rows
from pytest_swarm.stack.database.container_access import Unreadable
from pytest_swarm.stack.database.logins import MONGODB, logins_for
from tests.cluster.release.local_mongodb import SERVER, local_mongodb

pytestmark = [pytest.mark.cluster, pytest.mark.soak, pytest.mark.skipif(SERVER is None, reason="needs MongoDB")]

CREATED = datetime.datetime(2027, 1, 1, tzinfo=datetime.UTC)


@pytest.fixture(scope="module")
def running():
    with local_mongodb() as started:
        yield started


@pytest.fixture
def server(running):
    return running[0]


@pytest.fixture
def db(running):
    running[1].drop_database("shop")
    running[1].shop.users.insert_many(map(user, range(40)))
    return running[1].shop


def user(number):
    return {"name": f"secret-name {number}", "phone": f"555-{7000 + number}", "at": CREATED, "tags": [number]}


MIGRATIONS = {
    "deleted": (lambda db: db.users.delete_many({"tags": {"$lt": 5}}), {"": 5}),
    "dropped": (lambda db: db.users.drop(), {"": 40}),
    "unset": (lambda db: db.users.update_many({}, {"$unset": {"phone": ""}}), {"phone": 40}),
    "null": (lambda db: db.users.update_many({}, {"$set": {"phone": None}}), {"phone": 40}),
    "renamed": (lambda db: db.users.rename("people"), {}),
    "renamed field": (lambda db: db.users.update_many({}, {"$rename": {"phone": "tel"}}), {}),
    "nested field": (lambda db: db.users.update_many({}, {"$rename": {"phone": "contact.phone"}}), {}),
    "backfill": (lambda db: db.users.update_many({}, {"$set": {"due": CREATED}}), {}),
}


@pytest.mark.parametrize("name", MIGRATIONS)
def test_only_values_that_are_nowhere_are_lost(server, db, name):
    migrate, expected = MIGRATIONS[name]
    before = MongoProbe(server).counts()
    assert "secret-name" not in server.container.node.printed

    migrate(db)

    assert {loss.column: loss.gone for loss in lost_values(before, MongoProbe(server).counts())} == expected


def test_a_large_collection_is_sampled(server, db):
    db.users.insert_many(map(user, range(40, 12_000)))
    before = MongoProbe(server).counts()

    db.users.update_many({"tags": {"$gt": 5000, "$lt": 6000}}, {"$unset": {"phone": ""}})

    assert not before["shop", "users"].is_whole
    assert [loss.column for loss in lost_values(before, MongoProbe(server).counts())] == ["phone"]


def test_documents_can_be_stranded_and_fields_rewritten(server, db):
    readings = [Reading(MongoProbe(server).counts())]
    db.people.insert_many(db.users.find())
    db.users.update_many({}, {"$set": {"copied": True}})
    readings.append(Reading(MongoProbe(server).counts(), State.MIGRATION))
    db.users.insert_one(user(50))
    readings.append(Reading(MongoProbe(server).counts(), State.UPDATE))
    db.people.insert_one(user(60))
    readings.append(Reading(MongoProbe(server).counts()))

    assert [(each.table, each.rows, each.successor) for each in stranded_rows("db", readings)] == [
        ("users", 1, "people")
    ]
    assert [each.column for each in rewritten_values("db", readings)] == ["copied"]


@pytest.mark.parametrize("end", [{"state": "done"}, {"finished_at": CREATED}])
def test_a_collection_that_appears_later_can_be_a_queue(server, db, end):
    poller = Poller({"source": server.mongo_plan()})
    poller.report({"paused": True})
    db.jobs.insert_many({"state": "queued", "name": "mail"} for _ in range(3))
    poller.report({})
    poller.report({"paused": False})
    db.jobs.update_many({}, {"$set": {"started_at": CREATED}})
    poller.report({})
    db.jobs.update_many({}, {"$set": end})

    queues = queues_among(poller.report({})["tables"], has_other_queue=False)
    jobs = poller.report({"follow": queues, "queues": queues})["jobs"]

    poller._close()
    assert [(job.queue, job.fate) for job in jobs] == [("jobs", Fate.FINISHED)] * 3


def test_the_applications_account_is_found():
    with local_mongodb("--auth") as (server, client):
        client.admin.command("createUser", "app", pwd="p@ss", roles=["root"])
        client.close()
        anonymous, of_shop, of_admin = logins_for(
            MONGODB, {}, [{"URL": "mongodb://app:p%40ss@db/shop?authSource=admin"}]
        )

        for login, problem in ((anonymous, "requires authentication$"), (of_shop, "Authentication failed.$")):
            with pytest.raises(Unreadable, match=problem):
                dataclasses.replace(server, login=login).read_schema()
        assert dataclasses.replace(server, login=of_admin).read_schema() == {}
