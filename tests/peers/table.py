"""Formats the results as Markdown: a list of peers, and one table per group with footnotes for the failures."""

TITLE = "## Results\n"


class PeerReport:
    """One peer's results. `results` maps each applicable case name to its failure message, or None if it passed."""

    def __init__(self, peer, version, results):
        self.peer = peer
        self.version = version
        self.results = results

    def summary(self):
        passed = sum(failure is None for failure in self.results.values())
        label = " ".join(filter(None, (self.peer.name, self.version)))
        return f"{label}: {passed} of {len(self.results)} passed"


def write(path, groups, reports, command):
    """Replaces everything after the Results heading in the file at `path`."""
    with open(path, encoding="utf-8") as file:
        before = file.read().partition(TITLE)[0]
    with open(path, "w", encoding="utf-8") as file:
        file.write(before + TITLE + "\n" + "\n".join(lines(groups, reports, command)) + "\n")


def lines(groups, reports, command):
    yield from ("Generated with:", "", "```sh", command, "```", "", "| Peer | Version | Description |", "|---|---|---|")
    for report in reports:
        yield f"| {report.peer.name} | {report.version} | {report.peer.description} |"
    for title, cases in groups:
        shown = [report for report in reports if any(case.name in report.results for case in cases)]
        if shown:
            yield from ("", f"### {title}", "")
            yield from table(cases, shown)


def table(cases, reports):
    notes = []
    yield "| | " + " | ".join(report.peer.name for report in reports) + " |"
    yield "|---|" + "---|" * len(reports)
    for case in cases:
        yield f"| {case.name} | " + " | ".join(cell(case, report, notes) for report in reports) + " |"
    if notes:
        yield ""
        yield from (f"{number}. {note}" for number, note in enumerate(notes, 1))


def cell(case, report, notes):
    if case.name not in report.results:
        return "–"
    failure = report.results[case.name]
    if failure is None:
        return "yes"
    explanation = report.peer.notes.get(case.name)
    note = failure + (f" ({explanation})" if explanation else "")
    if note not in notes:
        notes.append(note)
    return f"no <sup>{notes.index(note) + 1}</sup>"
