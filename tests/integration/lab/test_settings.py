"""The controller in a lab asks the lab's own Prometheus for the queries that HPAs bring."""

from pathlib import Path

from controller.cli.commands.lab.options import build_options, with_prometheus_url
from controller.lab.scenario.loader import load_scenario

SCENARIO = load_scenario(Path(__file__).parent / "plateaus.yaml")
OF_THE_LAB = "http://127.0.0.1:4711"


def test_queries_of_annotations_go_to_the_labs_own() -> None:
    server = with_prometheus_url(build_options(SCENARIO, ("--allow-query-annotations",)), OF_THE_LAB).sources.prometheus
    assert server is not None
    assert server.url == OF_THE_LAB


def test_an_address_that_was_given_stays() -> None:
    flags = ("--allow-query-annotations", "--prometheus-url=http://127.0.0.1:9090")
    server = with_prometheus_url(build_options(SCENARIO, flags), OF_THE_LAB).sources.prometheus
    assert server is not None
    assert server.url == "http://127.0.0.1:9090"


def test_without_such_a_flag_none_is_asked() -> None:
    assert with_prometheus_url(build_options(SCENARIO, ()), OF_THE_LAB).sources.prometheus is None
