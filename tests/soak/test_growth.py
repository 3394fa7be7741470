"""The judge of growth, on an hour of made-up samples."""

import pytest
from growth import TOLERANCES, grows, quarters

HOUR = 3_600


def is_judged_to_grow(figure, value_at):
    samples = [(second, value_at(second)) for second in range(0, HOUR, 5)]
    return grows(*quarters(samples, HOUR)[2:], TOLERANCES[figure])


def sawtooth(second, period):
    return 100 + 60 * (second % period) / period


@pytest.mark.parametrize("figure", TOLERANCES)
def test_figure_that_is_proportional_to_time_grows(figure):
    assert is_judged_to_grow(figure, lambda second: second / 10)


@pytest.mark.parametrize(
    "figure, start, per_minute", [("memory MiB", 80, 0.5), ("open files", 40, 1 / 3), ("threads", 20, 1 / 3)]
)
def test_slow_leak_grows(figure, start, per_minute):
    assert is_judged_to_grow(figure, lambda second: start + per_minute * second / 60)


@pytest.mark.parametrize("period", [40, 170, 400, 700])
def test_sawtooth_grows_only_with_a_leak_below(period):
    assert not is_judged_to_grow("memory MiB", lambda second: sawtooth(second, period))
    assert is_judged_to_grow("memory MiB", lambda second: sawtooth(second, period) + 2 * second / 60)


def test_pool_of_connections_that_is_full_more_often_is_no_growth():
    def open_files(second):
        full_seconds = 25 if second < 0.75 * HOUR else 40
        return 65 if second % 60 < full_seconds else 38

    assert not is_judged_to_grow("open files", open_files)


def test_warming_up_in_the_first_half_is_no_growth():
    assert not is_judged_to_grow("memory MiB", lambda second: min(second, HOUR / 2))


def test_burst_at_the_end_is_no_growth():
    assert not is_judged_to_grow("p99 ms", lambda second: 500 if second > HOUR - 300 else 50)
