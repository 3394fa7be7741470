"""Draws the figures as SVG files. The same figures give the same bytes."""

import importlib
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from .figures import COLD_STATES, KINDS, Figures

FOLDER = "docs/images"
WIDTH_INCHES = 8.5
# Told apart with any kind of colour blindness.
BLUE, ORANGE, GREEN = "#0072b2", "#e69f00", "#009e73"
STYLE = {
    "svg.fonttype": "none",
    # Else the ids in a file are random.
    "svg.hashsalt": "report",
    "font.size": 10,
    # The widest of the usual fonts comes first, so that labels fit in any of them.
    "font.sans-serif": ["DejaVu Sans", "Helvetica", "Arial"],
    # Opaque, so that black text reads on a dark page too.
    "savefig.facecolor": "white",
    "figure.constrained_layout.w_pad": 0.12,
    "figure.constrained_layout.h_pad": 0.08,
    "axes.spines.top": False,
    "axes.spines.right": False,
    "ytick.left": False,
}


def canvas(height_inches: float) -> Any:
    figure = importlib.import_module("matplotlib.figure").Figure
    return figure(figsize=(WIDTH_INCHES, height_inches), layout="constrained")


def ratios(title: str, peer: str, labels: Sequence[str], values: Sequence[float]) -> Any:
    """Draws bars beside a line at 1, which stands for the peer."""
    figure = canvas(1.1 + 0.3 * len(labels))
    figure.suptitle(title, fontweight="bold", fontsize=11)
    axes = figure.subplots()
    bars = axes.barh(labels, values, height=0.65, color=[BLUE if value <= 1 else ORANGE for value in values])
    axes.bar_label(bars, fmt="%.2f", padding=4, bbox={"facecolor": "white", "edgecolor": "none", "pad": 1})
    axes.axvline(1, color="black", linewidth=1, linestyle="--")
    axes.set(xlim=(0, 1.15 * max(1, *values)), xlabel=f"{peer} = 1; shorter is better")
    axes.invert_yaxis()
    return figure


def warm_queries(figures: Figures) -> Any:
    if not (compared := figures.beside_peers()):
        return None
    labels = [f"{KINDS[one.kind]} ({one.other})" for one in compared]
    return ratios("CPU of a warm query, relative to a peer", "the peer", labels, [one.ratio() for one in compared])


def vector_states(figures: Figures) -> Any:
    if not (states := figures.beside_faiss()):
        return None
    title = "CPU of a vector query in each state, relative to FAISS in memory"
    return ratios(title, "FAISS", [one.label() for one in states], [one.ratio for one in states])


def first_queries(figures: Figures) -> Any:
    if not (cold := figures.cold()):
        return None
    kinds = [kind for kind in KINDS if kind in next(iter(cold.values()))]
    figure, height = canvas(1.2 + 0.55 * len(kinds)), 0.84 / len(cold)
    figure.suptitle("A new server's first query on a remote store", fontweight="bold", fontsize=11)
    trips, sizes = figure.subplots(1, 2, sharey=True)
    for number, ((state, costs), colour) in enumerate(zip(cold.items(), (BLUE, GREEN, ORANGE), strict=False)):
        places = [at + (number - (len(cold) - 1) / 2) * height for at in range(len(kinds))]
        counted = [costs[kind].reported_round_trips for kind in kinds]
        for axes, values in ((trips, counted), (sizes, [costs[kind].megabytes for kind in kinds])):
            bars = axes.barh(places, values, height=height, color=colour, label=COLD_STATES[state])
            axes.bar_label(bars, fmt="%.1f", padding=3, fontsize=8)
    for axes, name in ((trips, "round trips"), (sizes, "MB read")):
        axes.set_xlabel(name)
        axes.margins(x=0.12, y=0.02)
    trips.set_yticks(range(len(kinds)), [KINDS[kind] for kind in kinds])
    trips.invert_yaxis()
    figure.legend(*trips.get_legend_handles_labels(), loc="outside lower center", ncols=len(cold), frameon=False)
    return figure


@dataclass(frozen=True)
class Chart:
    # For a reader who cannot see it.
    description: str
    # Returns None if the run lacks the figures.
    draw: Callable[[Figures], Any]


CHARTS = {
    "warm-queries": Chart("Bars of the CPU of warm queries, relative to Qdrant Edge and tantivy", warm_queries),
    "vector-states": Chart("Bars of the CPU of a vector query in each state, relative to FAISS", vector_states),
    "first-queries": Chart("Bars of the round trips and megabytes of first queries", first_queries),
}


def draw(root: Path, figures: Figures) -> list[str]:
    """Returns the names of the charts that the run has figures for."""
    drawn = []
    (root / FOLDER).mkdir(parents=True, exist_ok=True)
    with importlib.import_module("matplotlib").rc_context(STYLE):
        for name, chart in CHARTS.items():
            if figure := chart.draw(figures):
                figure.savefig(
                    root / FOLDER / f"{name}.svg", metadata=dict.fromkeys(("Date", "Creator", "Format", "Type"))
                )
                drawn.append(name)
    return drawn
