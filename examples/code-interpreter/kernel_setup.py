"""Runs in each kernel: adds the formats for tables and charts, and sets variables."""

import json
import os
import random

import matplotlib.pyplot as plt
import numpy
import pandas
from IPython import get_ipython
from IPython.core.formatters import BaseFormatter
from matplotlib.container import BarContainer
from matplotlib.patches import Wedge


def label_of(artist, default):
    return default if artist.get_label().startswith("_") else artist.get_label()


def describe_axis(axis, name):
    return {
        f"{name}_label": axis.get_label_text() or None,
        f"{name}_unit": None,
        f"{name}_scale": axis.get_scale(),
        f"{name}_ticks": [float(tick) for tick in axis.get_ticklocs()],
        f"{name}_tick_labels": [label.get_text() for label in axis.get_ticklabels()],
    }


def describe_bars(axes, groups):
    for number, group in enumerate(groups):
        axis = axes.yaxis if group.orientation == "horizontal" else axes.xaxis
        for tick, value in zip(axis.get_ticklabels(), group.datavalues):
            yield {"label": tick.get_text(), "group": label_of(group, f"Group {number}"), "value": float(value)}


def describe_elements(axes):
    """Returns the chart's type and its elements."""
    wedges = [patch for patch in axes.patches if isinstance(patch, Wedge)]
    groups = [container for container in axes.containers if isinstance(container, BarContainer)]
    if wedges:
        return "pie", [
            {"label": one.get_label(), "angle": float(one.theta2 - one.theta1), "radius": float(one.r)}
            for one in wedges
        ]
    if groups:
        return "bar", list(describe_bars(axes, groups))
    if axes.lines and not axes.patches:
        series = [(line, line.get_xydata()) for line in axes.lines]
        kind = "line"
    else:
        series = [(one, one.get_offsets()) for one in axes.collections if hasattr(one, "get_sizes")]
        kind = "scatter" if series else "unknown"
    return kind, [
        {"label": label_of(artist, f"Series {number}"), "points": points.tolist()}
        for number, (artist, points) in enumerate(series)
    ]


def describe_axes(axes):
    kind, elements = describe_elements(axes)
    scales = {**describe_axis(axes.xaxis, "x"), **describe_axis(axes.yaxis, "y")}
    return {"type": kind, "title": axes.get_title() or None, "elements": elements, **scales}


def describe_figure(figure):
    charts = [describe_axes(axes) for axes in figure.axes]
    chart = charts[0] if len(charts) == 1 else {"type": "superchart", "title": None, "elements": charts}
    # JSON has no NaN.
    return json.loads(json.dumps(chart), parse_constant=lambda _: None)


def describe_table(table):
    parts = json.loads(table.to_json(orient="split", date_format="iso"))
    return {str(name): [row[at] for row in parts["data"]] for at, name in enumerate(parts["columns"])}


def add_format(mime, kind, describe):
    display = get_ipython().display_formatter
    formatter = BaseFormatter(parent=display)
    formatter.format_type = mime
    formatter._return_type = dict
    formatter.for_type(kind, describe)
    display.formatters[mime] = formatter


def install():
    """Returns the function that the server calls before each execution."""
    get_ipython().run_line_magic("matplotlib", "inline")
    add_format("e2b/chart", plt.Figure, describe_figure)
    add_format("e2b/data", pandas.DataFrame, describe_table)
    replaced = {}
    sandbox_id = None

    def set_variables(of_sandbox, of_execution):
        nonlocal sandbox_id
        for name, value in replaced.items():
            if value is None:
                os.environ.pop(name, None)
            else:
                os.environ[name] = value
        replaced.clear()
        if sandbox_id != of_sandbox.get("HOSTNAME"):
            # The kernel was started in the template: all its sandboxes would get equal numbers.
            sandbox_id = of_sandbox.get("HOSTNAME")
            random.seed()
            numpy.random.seed()
            os.environ.update(of_sandbox)
        replaced.update({name: os.environ.get(name) for name in of_execution})
        os.environ.update(of_execution)

    return set_variables
