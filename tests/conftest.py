import asyncio

from hypothesis import Phase, settings

# looptime calls get_event_loop() in every test. Prevent asyncio from creating a loop in synchronous tests:
# the loop would never be closed, and its ResourceWarning would fail an unrelated test.
asyncio.set_event_loop(None)

# Skip the explain phase, because its line tracing dominates the run time of property tests.
settings.register_profile("suite", deadline=None, phases=[phase for phase in Phase if phase is not Phase.explain])
settings.load_profile("suite")
