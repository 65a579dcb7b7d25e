"""A user's process that uses every part of the simulation's handle, for test_pinned_runs.py."""


def steer(sim):
    def observe():
        for state in sim.replicas:
            sim.record("executed", state.executed if state.up else -state.committed, state.number)
        view = sim.view("C")
        sim.record("leader", view.leader if view and view.leader is not None else -1)

    def wait(ms):
        return sim.env.timeout(sim.milliseconds(ms))

    yield wait(400)
    sim.set_load("A", 2.5)
    sim.set_latency("A", "B", sim.latency("A", "B") + sim.microseconds(7000), both_ways=False)
    slow = sim.inject("slow-cpu:leader,factor=5")
    observe()

    yield wait(300)
    slow.end()
    sim.set_load("A", 0.5)
    sim.set_load("B", 0)
    sim.set_latency("A", "C", sim.seconds(0.02))
    leader = sim.leader
    sim.crash(leader, connections="close")
    observe()

    sim.record("elected", (yield sim.leader_elected()))
    sim.restart(leader)
    sim.set_load("B", 1.5)
    yield wait(300)
    observe()
