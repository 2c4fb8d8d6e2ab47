"""Applications for a type checker in strict mode: never run, checked with the sources (`[tool.mypy]`)."""

from dataclasses import dataclass
from typing import Any, assert_type

from ottla.formats import JSON, STRING
from ottla.streams import (
    App,
    Avro,
    Calendar,
    Counted,
    CountWindow,
    Entry,
    GlobalTable,
    Hopping,
    Instance,
    KeyValueStore,
    Processor,
    Record,
    Serde,
    Session,
    SessionStore,
    Sliding,
    StoreDefinition,
    Stream,
    Table,
    Tumbling,
    VersionedStore,
    Windowed,
    WindowStore,
)


@dataclass
class Order:
    user: str
    cents: int
    items: list[str]


@dataclass
class User:
    name: str
    region: int


@dataclass
class Enriched:
    order: Order
    user: User | None


@dataclass
class Total:
    cents: int = 0


def the_example(app: App) -> None:
    orders = app.stream("orders", key=str, value=Order)
    users = app.table("users", key=str, value=User, name="users")
    enriched = orders.left_join(users, lambda order, user: Enriched(order, user))  # noqa: PLW0108 - it is the subject
    assert_type(enriched, Stream[str, Enriched])
    windows = orders.group_by_key().window(Tumbling("5m", grace="30s", idle="1m"))
    sales = windows.aggregate(Total, lambda total, order: Total(total.cents + order.cents), name="sales")
    assert_type(sales.to_stream(emit="final"), Stream[Windowed[str], Total])


def sources(app: App, serde: Serde[User]) -> None:
    def region(user: User) -> int:  # With a lambda for `timestamp`, mypy infers Any; pyright does not.
        return user.region

    assert_type(app.stream("t"), Stream[bytes, bytes])
    assert_type(app.stream("t", value=User, timestamp=region), Stream[bytes, User])
    assert_type(app.stream("t", key=int, value=Avro(Order, registry="")), Stream[int, Order])
    assert_type(app.stream("t", value=dict[str, int]), Stream[bytes, dict[str, int]])
    assert_type(app.table("t", name="n"), Table[bytes, bytes])
    assert_type(app.table("t", key=str, value=serde, name="n", timestamp=region), Table[str, User])
    assert_type(app.global_table("t", name="n"), GlobalTable[bytes, bytes])
    assert_type(app.global_table("t", key=int, value=serde, name="n"), GlobalTable[int, User])


def stores(app: App, serde: Serde[User]) -> None:
    assert_type(app.key_value_store("n", key=str, value=int), StoreDefinition[KeyValueStore[str, int]])
    assert_type(app.key_value_store("n", key=serde, value=serde), StoreDefinition[KeyValueStore[User, User]])
    windows = app.window_store("n", key=str, value=serde, size="1m", retention="1h")
    assert_type(windows, StoreDefinition[WindowStore[str, User]])
    assert_type(app.session_store("n", key=str, value=serde, retention="1h"), StoreDefinition[SessionStore[str, User]])
    versions = app.versioned_store("n", key=str, value=serde, history="1h")
    assert_type(versions, StoreDefinition[VersionedStore[str, User]])


def stateless(orders: Stream[str, Order]) -> None:
    async def price(item: str) -> float:
        return len(item)

    items = orders.filter(lambda order: order.cents > 0).peek(print).flat_map(lambda order: order.items)
    assert_type(items.map(lambda item: item.encode()).map(lambda data: len(data) > 1), Stream[str, bool])
    assert_type(items.map_async(lambda item: price(item.upper())), Stream[str, float])
    assert_type(orders.map_pairs(lambda key, order: (order.cents, key)), Stream[int, str])
    assert_type(orders.select_key(lambda order: order.cents, key=int).repartition(name="n"), Stream[int, Order])
    assert_type(orders.repartition(lambda order: order.cents, key=int, name="n"), Stream[int, Order])
    assert_type(orders.records().map(lambda record: record.value.items), Stream[str, list[str]])
    assert_type(orders.map_record(lambda record: Record(record.value.cents, record.key, 0)), Stream[int, str])
    large, rest = orders.branch(lambda order: order.cents > 100)
    assert_type(large.merge(rest), Stream[str, Order])
    orders.to(lambda order: assert_type(order, Order).user)
    orders.sink(lambda records: assert_type(records, list[Record[str, Order]]))
    orders.map(lambda order: order.missing)  # type: ignore[attr-defined]  # it must be an error


def aggregations(orders: Stream[str, Order], users: Stream[str, User]) -> None:
    grouped = orders.group_by(lambda order: order.cents, key=int, name="n")
    assert_type(grouped.count(name="n"), Table[int, int])
    assert_type(grouped.reduce(lambda first, last: first if first.cents else last, name="n"), Table[int, Order])
    assert_type(grouped.aggregate(lambda: 0.0, lambda total, order: total + order.cents, name="n"), Table[int, float])

    def add(total: Total, order: Order) -> Total:
        return Total(total.cents + order.cents)

    both = (
        orders.group_by_key().cogroup(add).cogroup(users.group_by_key(), lambda t, user: Total(t.cents + user.region))
    )
    assert_type(both.aggregate(Total, name="n"), Table[str, Total])
    assert_type(both.window(Tumbling("1m")).aggregate(Total, name="n"), Table[Windowed[str], Total])


def containers(orders: Stream[str, Order]) -> None:
    grouped = orders.group_by_key()
    grouped.aggregate(set, lambda seen, order: seen | {order.user}, name="n").map(len)
    grouped.aggregate(list, lambda seen, order: [*seen, order.user], name="n").map(len)
    grouped.window(Tumbling("1m")).aggregate(dict, lambda seen, order: seen | {order.user: 1}, name="n").map(len)
    grouped.window(Session("1m")).aggregate(set, lambda seen, order: seen | {order.user}, set.union, name="n").map(len)


def ready_aggregations(orders: Stream[str, Order]) -> None:
    grouped = orders.group_by_key()
    assert_type(grouped.sum(lambda order: order.cents, name="n"), Table[str, int])
    assert_type(grouped.mean(lambda order: order.cents, name="n"), Table[str, float])
    assert_type(grouped.window(Session("1m")).max(lambda order: order.user, name="n"), Table[Windowed[str], str])
    assert_type(grouped.window(CountWindow(3)).collect(name="n"), Table[Counted[str], list[Order]])


def types_of_results(orders: Stream[str, Order], users: Table[str, User], serde: Serde[User]) -> None:
    assert_type(orders.map(lambda order: order.items, value=list[str]), Stream[str, list[str]])
    orders.map(lambda order: order if order.cents else None, value=Order).to("t")
    orders.left_join(users, lambda _, user: user, value=User | None).to("t")
    orders.map(lambda order: order.cents).to("t", key=str, value=int)
    orders.map(lambda order: order.cents, value=JSON).group_by(str, key=STRING, name="n")
    assert_type(orders.flat_map(lambda order: [order], value=Avro(Order, registry="")), Stream[str, Order])
    assert_type(
        orders.map_pairs(lambda key, _: ((key, 1), {}), key=tuple[str, int], value=dict).records().map(repr),
        Stream[tuple[str, int], str],
    )
    # Each of these must be an error.
    orders.map(lambda order: order.cents, value=str)  # type: ignore[arg-type, return-value]
    orders.group_by(lambda order: order.user, key=int, name="n")  # type: ignore[arg-type, return-value]
    orders.join(users, lambda order, _: order, value=serde)  # type: ignore[arg-type, return-value]
    orders.group_by_key().aggregate(Total, lambda total, _: total, name="n", value=serde)  # type: ignore[arg-type]
    orders.to("t", value=User)  # type: ignore[arg-type]
    orders.to("t", key=int)  # type: ignore[arg-type]


def windows(orders: Stream[str, Order]) -> None:
    cents = orders.map(lambda order: order.cents).group_by_key()
    assert_type(cents.window(Hopping("5m", "1m")).count(name="n"), Table[Windowed[str], int])
    assert_type(cents.window(Sliding("5m")).reduce(lambda a, b: a + b, name="n"), Table[Windowed[str], int])
    days = cents.window(Calendar("day", "Europe/Paris")).count(name="n").map(lambda count: count / 24)
    assert_type(days.to_stream(emit="final").map_pairs(lambda day, rate: (day.key, rate)), Stream[str, float])
    sessions = cents.window(Session("5m")).aggregate(
        Total, lambda total, more: Total(total.cents + more), lambda a, b: Total(a.cents + b.cents), name="n"
    )
    assert_type(sessions, Table[Windowed[str], Total])


def tables(orders: Stream[str, Order], users: Table[str, User]) -> None:
    assert_type(orders.to_table(name="n").suppress("1s", name="n"), Table[str, Order])
    assert_type(users.filter(lambda user: user.region).map(lambda user: user.name), Table[str, str])
    regions = users.group_by(lambda user: user.region, key=int, name="n")
    letters = regions.aggregate(int, lambda n, user: n + len(user.name), lambda n, user: n - len(user.name), name="n")
    assert_type(letters, Table[int, int])
    pairs = users.group_by_pairs(lambda key, user: (user.region, key), key=int, name="n")
    assert_type(pairs.reduce(lambda a, b: a + b, lambda a, b: a.replace(b, ""), name="n"), Table[int, str])


def joins(orders: Stream[str, Order], users: Table[str, User], regions: GlobalTable[int, bytes]) -> None:
    assert_type(orders.join(users, lambda order, user: (order.cents, user.name)), Stream[str, tuple[int, str]])
    assert_type(orders.join(regions, lambda _, region: region, on=lambda order: order.cents), Stream[str, bytes])
    changes = users.to_stream()
    assert_type(orders.join(changes, lambda _, user: user.region, within="1m", name="n"), Stream[str, int])
    assert_type(orders.left_join(changes, lambda _, user: user, within="1m", name="n"), Stream[str, User | None])
    assert_type(orders.outer_join(changes, lambda order, _: order, within="1m", name="n"), Stream[str, Order | None])
    latest = orders.to_table(name="n")
    assert_type(latest.left_join(users, lambda _, user: user), Table[str, User | None])
    assert_type(latest.outer_join(users, lambda order, _: order is None), Table[str, bool])
    owners = latest.join(users, lambda _, user: user.name, foreign_key=lambda order: order.user, name="n")
    assert_type(owners, Table[str, str])


def processors(orders: Stream[str, Order], seen: StoreDefinition[KeyValueStore[str, int]]) -> None:
    class Previous(Processor[str, Order, int, bytes]):
        def process(self, record: Record[str, Order]) -> None:
            assert_type(self.context.store(seen).get(record.key), int | None)
            self.context.forward(record.value.cents, b"")

    assert_type(orders.process(Previous, seen), Stream[int, bytes])


async def queries(app: App, users: Table[str, User], sales: Table[Windowed[str], Total]) -> None:
    async with app.running() as instance:
        assert_type(instance, Instance)
        assert_type(await instance.store(users).get("ann"), Entry[str, User] | None)
        assert_type((await instance.store(sales).fetch("ann")).entries, list[Entry[Windowed[str], Total]])
        assert_type(await instance.store("users").get("ann"), Entry[Any, Any] | None)
