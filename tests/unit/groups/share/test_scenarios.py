"""Scenarios of one share group. ``t:0+1`` stands for two partitions of the topic ``t``."""

from harness.scenarios import act_by_name, check, scenarios
from harness.share_shard import GROUP, ShareShard
from ottla.groups.settings import GroupSettings
from ottla.groups.share.commands import PartitionId


@scenarios("share_groups")
def test_scenario(path, rewrite):
    stage = Stage()
    check(path, lambda line: act_by_name(stage, line), rewrite=rewrite)


class Stage(ShareShard):
    def __init__(self):
        super().__init__()
        self.out = []
        self.epochs = {}
        self.change = None

    def do_settings(self, **settings):
        own = {name: value for name, value in settings.items() if name.startswith("share.")}
        self.shard.reconfigure(GroupSettings(properties=settings, overrides={GROUP: own}))

    def do_topic(self, name, partitions):
        if partitions == "gone":
            self.delete_topic(name)
        else:
            self.put_topic(name, int(partitions))

    def do_join(self, member, *topics):
        self.epochs[member] = 0
        self.do_beat(member, *topics)

    def do_beat(self, member, *topics):
        result = self.heartbeat(member, self.epochs[member], topics or None)
        self.epochs[member] = result.member_epoch
        assigned = "" if result.assignment is None else f" has {self.places(result.assignment)}"
        self.out.append(f"{member} in epoch {result.member_epoch}{assigned}, next in {result.heartbeat_interval_ms} ms")
        if result.needs_initialization:
            self.begin(self.shard.share.state.begin_initialization(GROUP, self.now_ms))

    def do_leave(self, member):
        self.heartbeat(member, -1)

    def do_reset(self, topic, partition, offset):
        offsets = {PartitionId(self.topics.named(topic).topic_id, int(partition)): int(offset)}
        self.begin(self.shard.share.state.begin_reset(GROUP, offsets, self.now_ms))

    def do_delete_state(self):
        self.begin(self.shard.share.state.begin_deletion(GROUP, None, self.now_ms))

    def do_finish(self, failed=None, stored_epoch="0"):
        topic_ids = [self.topics.named(failed).topic_id] if failed else []
        self.carry_out(
            self.shard.share.state.finish(self.change, topic_ids, self.now_ms, stored_epoch=int(stored_epoch))
        )
        for topic in self.shard.share.groups[GROUP].state_topics.values():
            state = f"initialized {sorted(topic.initialized)}, initializing {sorted(topic.initializing)}"
            self.out.append(f"{topic.name}: {'deleting' if topic.is_deleting else state}")

    def do_delete_group(self):
        [(_, error)] = self.carry_out(self.shard.delete_groups([GROUP]))
        self.out.append(error.name)

    def do_wait(self, milliseconds):
        self.wait(int(milliseconds))

    def do_restart(self):
        self.shard = self.replay(self.log)

    def begin(self, decision):
        self.change = self.carry_out(decision)
        for (topic_id, index), offset in self.change.start_offsets.items():
            place = self.places({topic_id: [index]})
            self.out.append(f"initialize {place} at offset {offset} in state epoch {self.change.state_epoch}")
        if self.change.deleted:
            self.out.append(f"delete {self.places(self.change.deleted)}")

    def places(self, assignment):
        names = {self.topics.identified(topic_id).name: indexes for topic_id, indexes in assignment.items()}
        return ",".join(f"{name}:{'+'.join(map(str, indexes))}" for name, indexes in names.items()) or "nothing"
