#!/usr/bin/env python3
"""Regenerates the charts in membership.md, and the table below each chart.

usage: python3 docs/internals/benchmarks/charts.py [FOLDER]

The script looks in FOLDER (default: target) for the output of these commands, and takes the figures of the
files that it finds. All other figures stay as they are in figures.json.

  peers.jsonl      cargo xtask bench peers --nodes 128 --raw target/peers.jsonl
  recovery.json    mingle-sim presets --json crates/sim/scenarios/r*.toml > target/recovery.json
  threshold.jsonl  mingle-sim lifeguard threshold --raw target/threshold.jsonl
  interval.jsonl   mingle-sim lifeguard interval --repetitions 2 --raw target/interval.jsonl
  loss.json        cargo run --release -p mingle-bench -- loss --json > target/loss.json
  scale.json       cargo run --release -p mingle-bench -- scale --json > target/scale.json
  rapid.json       mingle-sim rapid --repetitions 2 --json > target/rapid.json

figures.json has one table for each chart. Its first row names the columns.
"""

import json
import math
import re
import sys
from collections.abc import Callable, Iterable, Sequence
from html import escape
from pathlib import Path
from statistics import mean, median
from typing import Any

HERE = Path(__file__).resolve().parent

Cell = str | float | None
Table = list[list[Cell]]

# Figures


def lines(path: Path) -> list[Any]:
    return [json.loads(line) for line in path.read_text().splitlines()]


def peers(path: Path) -> Table:
    """The medians of all runs of the newest version. A system without a feature has an empty cell."""
    systems = {
        "mingle": "mingle",
        "foca": "foca",
        "memberlist (Go)": "memberlist-go",
        "memberlist (Rust)": "memberlist",
        "chitchat": "chitchat",
        "kinship": "kinship",
    }
    rows = [
        ("Convergence, joins 1 ms apart, ms", 128, "join/all_ms", 1),
        ("Broadcast, median, ms", 128, "broadcast/all_p50_ms", 1),
        ("Broadcast, p99, ms", 128, "broadcast/all_p99_ms", 1),
        ("CPU time, 200 broadcasts, s", 128, "broadcast/cost/cpu_s", 1),
        ("All detect a crashed process, s", 128, "kill/all_ms", 1e-3),
        ("All detect an unreachable host, s", 128, "silence/all_ms", 1e-3),
        ("Idle CPU per node, µs/s", 128, "rest/cost/cpu_us_per_node_s", 1),
        ("Idle traffic per node, bytes/s", 128, "rest/cost/ip_bytes_per_node_s", 1),
        ("Memory per node, KiB", 128, "rest/memory_kib_per_node", 1),
        ("Reliable messages/s, two nodes", 2, "pour/reliable_1/delivered_per_s", 1),
        ("Best-effort messages/s, two nodes", 2, "pour/best_effort_1/delivered_per_s", 1),
        ("Best-effort messages/s, four senders", 2, "pour/best_effort_4/delivered_per_s", 1),
    ]
    records: dict[str, list[Any]] = {}
    for record in lines(path):
        if not record["equal"] and record["system"] != "mingle-lean":
            records.setdefault(record["hello"]["system"], []).append(record)

    def figure(system: str, nodes: int, pointer: str, times: float) -> float | None:
        newest = max(record["hello"]["version"] for record in records[system])
        found = []
        for record in records[system]:
            if (record["nodes"], record["hello"]["version"]) == (nodes, newest):
                value: Any = record
                for key in pointer.split("/"):
                    value = value.get(key) if isinstance(value, dict) else None
                found += [value * times] if value is not None else []
        return median(found) if found else None

    table: Table = [["128 nodes", *systems]]
    for label, nodes, pointer, times in rows:
        table.append([label, *(figure(system, nodes, pointer, times) for system in systems.values())])
    return table


def lifeguard(interval: Path, threshold: Path) -> Table:
    """False positives and detection times, with those of the paper's tables IV and V."""
    paper = {
        "SWIM": (339_002, 12.44),
        "LHA-Probe": (229_574, 12.42),
        "LHA-Suspicion": (10_174, 12.42),
        "Buddy System": (318_935, 12.45),
        "Lifeguard": (5_193, 12.45),
    }
    paper_hours = 9 * 480 * 128 * 127 / 3600
    trials = [trial for trial in lines(interval) if "system" in trial]
    first: dict[str, list[float]] = {}
    for trial in lines(threshold):
        if "system" in trial:
            first.setdefault(trial["system"], []).extend(trial["first"])
    table: Table = [
        ["Rules", "False positives per node-hour", "Paper", "Median detection, s", "Paper", "p99, s"]
    ]
    for system in dict.fromkeys(trial["system"] for trial in trials):
        own = [trial for trial in trials if trial["system"] == system]
        hours = sum(trial["nodes"] * trial["lasted"] for trial in own) / 3600
        events, seconds = paper.get(system, (None, None))
        seen = sorted(first[system])
        table.append([
            system,
            sum(trial["false_positives"] for trial in own) / hours,
            events and events / paper_hours,
            median(seen),
            seconds,
            seen[math.ceil(0.99 * len(seen)) - 1],
        ])
    return table


def by_system(path: Path, key: str, columns: dict[str, Callable[[list[Any]], float]]) -> Table:
    """One row for each value of the key, with the columns of each system."""
    results = json.loads(path.read_text())
    systems = list(dict.fromkeys(result["system"] for result in results))
    found = {(result[key], result["system"]): result["worlds"] for result in results}
    table: Table = [[key, *(f"{name}: {system}" for name in columns for system in systems)]]
    for value in dict.fromkeys(result[key] for result in results):
        table.append([value, *(figure(found[value, system]) for figure in columns.values() for system in systems)])
    return table


def loss(path: Path) -> Table:
    def rate(what: str, unit: float = 1) -> Callable[[list[Any]], float]:
        return lambda worlds: sum(world[what] for world in worlds) / sum(world["node_hours"] for world in worlds) / unit

    columns = {"False positives": rate("false_deaths"), "Bytes/s": rate("bytes", 3600)}
    table = by_system(path, "loss", columns)
    return [["Packet loss", *table[0][1:]], *([f"{float(row[0] or 0):.0%}", *row[1:]] for row in table[1:])]


def scale(path: Path) -> Table:
    def detected(worlds: list[Any]) -> float:
        return float(mean(time for world in worlds for time in world["detected"]))

    def sent(worlds: list[Any]) -> float:
        return float(mean(world["bytes"] for world in worlds))

    table = by_system(path, "nodes", {"Detection, s": detected, "Bytes/s": sent})
    return [["Members", *table[0][1:]], *table[1:]]


def rapid(path: Path) -> Table:
    """Means of the worlds, with the paper's figures."""
    results = json.loads(path.read_text())
    paper = {1000: [45.8, 29.6], 2000: [97.6, 53.5]}
    table: Table = [["Nodes", "mingle, s", "memberlist's rules, s", "memberlist in the paper, s", "Rapid in the paper, s"]]
    for nodes, others in paper.items():
        own = {
            result["system"]: mean(world["seconds"] for world in result["worlds"])
            for result in results["bootstraps"]
            if result["nodes"] == nodes
        }
        table.append([nodes, own["mingle"], own["memberlist"], *others])
    return table


def recovery(path: Path) -> Table:
    """The longest time in any world until all nodes see the affected ones alive, and where they are."""
    scenarios = {
        "r01 mass restart": ("Half the nodes restart", "joined_everywhere"),
        "r05 new address": ("Restarts at new addresses", "joined_everywhere"),
        "r15 cold start": ("Cold start, one seed missing", "joined_everywhere"),
        "r16 mtu black hole": ("MTU black hole during joins", "joined_everywhere"),
        "r17 spoofed death": ("Forged death", "recovered"),
        "r17 spoofed leave": ("Forged leave", "recovered"),
    }
    found = {(result["scenario"], result["rules"]): result["worlds"] for result in lines(path)}
    table: Table = [["Event", "mingle, s", "memberlist's rules, s"]]
    for name, (label, what) in scenarios.items():
        longest = [max(world["measured"][what]["longest"] for world in found[name, rules]) for rules in ("mingle", "memberlist")]
        table.append([label, *longest])
    return table


def rounded(value: Cell, digits: int) -> Cell:
    return float(f"{value:.{digits}g}") if isinstance(value, float) else value


def shown(value: Cell) -> str:
    """Three digits, or two below 1."""
    if value is None or isinstance(value, str):
        return value if value is not None else "-"
    text = f"{rounded(value, 3 if value >= 1 else 2):,.4f}"
    return text.rstrip("0").rstrip(".")


def markdown(table: Table) -> str:
    rows = [[shown(cell) for cell in row] for row in table]
    rows.insert(1, ["---"] + ["---:"] * (len(rows[0]) - 1))
    return "".join(f"| {' | '.join(row)} |\n" for row in rows)


# Charts

COLOURS = {"mingle": "#0969a8", "foca": "#b34700", "memberlist": "#59636e"}


def colour(name: str) -> str:
    return next((colour for start, colour in COLOURS.items() if name.startswith(start)), "#8c959f")


class Picture:
    """An SVG with a background of its own, so that it is readable in light and in dark mode."""

    def __init__(self, width: int, height: int) -> None:
        self.parts = [
            f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {width} {height}" width="{width}" height="{height}" '
            f'font-family="system-ui, sans-serif" font-size="13" fill="#1f2328">',
            f'<rect width="{width}" height="{height}" rx="6" fill="#fff"/>',
        ]

    def text(self, x: float, y: float, text: str, anchor: str = "start", more: str = "") -> None:
        self.parts.append(f'<text x="{x:.0f}" y="{y:.0f}" text-anchor="{anchor}"{more}>{escape(text)}</text>')

    def line(self, points: Iterable[tuple[float, float]], stroke: str = "#d1d9e0", width: float = 1) -> None:
        path = " ".join(f"{x:.1f},{y:.1f}" for x, y in points)
        self.parts.append(f'<polyline points="{path}" fill="none" stroke="{stroke}" stroke-width="{width}"/>')

    def dot(self, x: float, y: float, stroke: str, fill: str) -> None:
        self.parts.append(f'<circle cx="{x:.1f}" cy="{y:.1f}" r="4.5" fill="{fill}" stroke="{stroke}" stroke-width="2"/>')

    def bars(self, x: float, y: float, title: str, bars: Sequence[tuple[str, Cell]], width: float = 170) -> None:
        """Horizontal bars with their values, from the smallest to the largest."""
        self.text(x, y, title, more=' font-weight="600"')
        figures = sorted((float(value), name) for name, value in bars if value is not None)
        for row, (value, name) in enumerate(figures):
            top, length = y + 12 + 22 * row, max(2, width * value / figures[-1][0])
            self.text(x + 122, top + 13, name, "end")
            self.parts.append(f'<rect x="{x + 130}" y="{top}" width="{length:.1f}" height="17" fill="{colour(name)}"/>')
            self.text(x + 136 + length, top + 13, shown(value))

    def save(self, name: str) -> None:
        (HERE / f"{name}.svg").write_text("\n".join([*self.parts, "</svg>", ""]))


def axis(ticks: Sequence[float], start: float, end: float, log: bool = True) -> Callable[[float], float]:
    """Maps figures between the first and the last tick to places between start and end."""
    measure = math.log10 if log else float
    low, high = measure(ticks[0]), measure(ticks[-1])
    return lambda value: start + (end - start) * (measure(value) - low) / (high - low)


def plot(
    picture: Picture,
    box: tuple[float, float, float, float],
    titles: tuple[str, str],
    ticks: tuple[Sequence[float], Sequence[float]],
    series: dict[str, list[tuple[float, float]]],
    log_x: bool = True,
    names: Callable[[float], str] = shown,
    least: str = "",
) -> None:
    """Lines with their names at the end. What is below the first tick of the y axis is drawn on it, and called `least`."""
    left, top, right, bottom = box
    x, y = axis(ticks[0], left, right, log_x), axis(ticks[1], bottom, top)
    for tick in ticks[1]:
        picture.line([(left, y(tick)), (right, y(tick))])
        picture.text(left - 8, y(tick) + 4, least if least and tick == ticks[1][0] else shown(tick), "end")
    for tick in ticks[0]:
        picture.text(x(tick), bottom + 20, names(tick), "middle")
    picture.text((left + right) / 2, bottom + 42, titles[0], "middle")
    picture.text(left - 40, top - 18, titles[1], more=' font-weight="600"')
    lowest = top - 16
    for name, points in sorted(series.items(), key=lambda item: -item[1][-1][1]):
        places = [(x(a), y(max(b, ticks[1][0]))) for a, b in points]
        picture.line(places, colour(name), 2.5)
        for place in places:
            picture.dot(*place, colour(name), colour(name))
        lowest = max(places[-1][1], lowest + 16)
        picture.text(places[-1][0] + 10, lowest + 4, name, more=f' fill="{colour(name)}" font-weight="600"')


def columns(table: Table, title: str, keys: Sequence[float]) -> dict[str, list[tuple[float, float]]]:
    """The columns `title: NAME` of a table as lines."""
    heads = [(place, str(head).removeprefix(f"{title}: ")) for place, head in enumerate(table[0]) if str(head).startswith(title)]
    return {name: [(key, float(row[place] or 0)) for key, row in zip(keys, table[1:])] for place, name in heads}


def draw_peers(table: Table) -> None:
    picture = Picture(760, 360)
    names = [str(name) for name in table[0][1:]]
    titles = {0: "128 nodes join: all see each other, ms", 1: "A broadcast reaches all nodes, median, ms"}
    titles |= {5: "All nodes detect an unreachable host, s", 8: "Memory per node, KiB"}
    for place, (row, title) in enumerate(titles.items()):
        figures = table[1 + row][1:]
        picture.bars(20 + place % 2 * 370, 30 + place // 2 * 175, title, list(zip(names, figures)))
    picture.save("peers")


def dots(rows: Sequence[Sequence[Cell]], ticks: Sequence[float], title: str, names: tuple[str, str], named: str, left: int) -> Picture:
    """A full dot for the first figure of a row, an empty one for the second. The row `named` has their names."""
    bottom = 20 + 30 * len(rows)
    picture = Picture(760, bottom + 60)
    x = axis(ticks, left, 720)
    for tick in ticks:
        picture.line([(x(tick), 20), (x(tick), bottom)])
        picture.text(x(tick), bottom + 20, shown(tick), "middle")
    picture.text((left + 720) / 2, bottom + 44, title, "middle")
    blue, grey = COLOURS["mingle"], COLOURS["memberlist"]
    for row, (label, *figures) in enumerate(rows):
        y = 35 + 30 * row
        picture.text(left - 10, y + 4, str(label), "end")
        for figure, name, stroke, fill in zip(figures, names, (blue, grey), (blue, "#fff")):
            if figure == 0:
                picture.text(x(ticks[0]) + 6, y + 4, "none", more=f' fill="{stroke}" font-weight="600"')
            elif figure is not None:
                picture.dot(x(float(figure)), y, stroke, fill)
                if label == named:
                    picture.text(x(float(figure)) + 11, y + 4, name, more=f' fill="{stroke}" font-weight="600"')
    return picture


def draw_lifeguard(table: Table) -> None:
    rows = [row[:3] for row in table[1:]]
    ticks = [0.001, 0.01, 0.1, 1, 10, 100]
    dots(rows, ticks, "False positives per node-hour", ("simulated", "paper"), "Lifeguard", 150).save("lifeguard")


def draw_recovery(table: Table) -> None:
    title = "longest time until all nodes see the affected ones alive, s"
    names = ("mingle", "memberlist's rules")
    dots(table[1:], [0.1, 1, 10, 100, 1000], title, names, "Half the nodes restart", 310).save("recovery")


def draw_loss(table: Table) -> None:
    picture = Picture(760, 360)
    shares = [float(str(row[0]).rstrip("%")) for row in table[1:]]
    series = columns(table, "False positives", shares)
    ticks = ([0, 5, 10, 20, 30], [0.001, 0.01, 0.1, 1, 10, 100, 1000])
    titles = ("packets lost, %", "False positives per node-hour")
    plot(picture, (65, 50, 620, 300), titles, ticks, series, log_x=False, least="none")
    picture.save("loss")


def draw_scale(table: Table) -> None:
    picture = Picture(760, 330)
    sizes = [float(row[0] or 0) for row in table[1:]]
    series = columns(table, "Bytes/s", sizes)
    plot(picture, (65, 50, 620, 270), ("members", "bytes sent per member and second, idle"), (sizes, [10, 100, 1000, 10_000]), series)
    picture.save("scale")


def draw_rapid(table: Table) -> None:
    picture = Picture(760, 140)
    for place, row in enumerate(table[1:]):
        bars = [(str(name).removesuffix(", s").replace(" in the", ","), value) for name, value in zip(table[0][1:], row[1:])]
        picture.bars(20 + place * 370, 30, f"{shown(row[0])} nodes start: all see each other, s", bars)
    picture.save("rapid")


# The files from which a table is made, how, and its chart.
TABLES: dict[str, tuple[list[str], Callable[..., Table], Callable[[Table], None]]] = {
    "peers": (["peers.jsonl"], peers, draw_peers),
    "recovery": (["recovery.json"], recovery, draw_recovery),
    "lifeguard": (["interval.jsonl", "threshold.jsonl"], lifeguard, draw_lifeguard),
    "loss": (["loss.json"], loss, draw_loss),
    "scale": (["scale.json"], scale, draw_scale),
    "rapid": (["rapid.json"], rapid, draw_rapid),
}


def write_table(name: str, table: Table) -> None:
    """Replaces the table below the chart, in the page that shows the chart."""
    chart = f"({name}.svg)\n\n"
    [page] = (page for page in HERE.glob("*.md") if chart in page.read_text())
    before, after = page.read_text().split(chart)
    rest = re.sub(r"\A(\|.*\n)*\n*", "", after)
    page.write_text(f"{before}{chart}{markdown(table)}\n{rest}".rstrip() + "\n")


def main() -> None:
    folder = Path(sys.argv[1]) if len(sys.argv) > 1 else HERE.parents[2] / "target"
    store = HERE / "figures.json"
    figures: dict[str, Table] = json.loads(store.read_text()) if store.exists() else {}
    for name, (files, collect, draw) in TABLES.items():
        paths = [folder / file for file in files]
        if all(path.exists() for path in paths):
            figures[name] = [[rounded(cell, 4) for cell in row] for row in collect(*paths)]
            print(f"{name}: new figures from {', '.join(files)}")
        draw(figures[name])
        write_table(name, figures[name])
    rows = {name: ",\n".join(f"  {json.dumps(row)}" for row in figures[name]) for name in TABLES}
    store.write_text("{\n" + ",\n".join(f' "{name}": [\n{text}\n ]' for name, text in rows.items()) + "\n}\n")


if __name__ == "__main__":
    main()
