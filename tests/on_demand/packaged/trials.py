"""Takes many charts on their journeys, in as few clusters as possible, because these cost more than a journey."""

import shutil
import signal
import tempfile
from collections.abc import Iterator, Sequence
from concurrent.futures import ProcessPoolExecutor, as_completed
from contextlib import ExitStack, suppress
from dataclasses import dataclass
from multiprocessing import get_context
from pathlib import Path
from time import monotonic

from lockflight.devcluster import DevClusterError
from tests.on_demand.packaged.chart import PackagedChart, StepError
from tests.on_demand.packaged.clusters import Clusters, run_clusters
from tests.on_demand.packaged.contents import Contents
from tests.on_demand.packaged.journey import Journey

_MAX_CAUSE = 600


@dataclass(frozen=True)
class Options:
    deployer: str
    jobs: int
    patience: int
    alone: bool
    only_preview: bool


@dataclass(frozen=True)
class Result:
    archive: Path
    passed: bool
    notes: Sequence[str]
    seconds: float = 0

    def __str__(self) -> str:
        verdict = "ok" if self.passed else "FAILED"
        return f"{verdict:<6} {self.archive.stem:<32} {self.seconds:4.0f} s  {'; '.join(self.notes)}"


def try_charts(archives: Sequence[Path], options: Options) -> Iterator[Result]:
    """One result for each chart, as soon as it is known. No failure stops the other charts."""
    charts = []
    for archive in archives:
        try:
            charts.append(Contents.render(PackagedChart.read(archive)))
        except Exception as error:  # noqa: BLE001 - reported as this chart's failure
            yield Result(archive, False, [_cause("read", error)])
    for group in [[chart] for chart in charts] if options.alone else groups_of(charts):
        yield from _try_group(group, options)


def groups_of(charts: Sequence[Contents]) -> list[list[Contents]]:
    """Charts can share clusters unless they need the same name there."""
    groups: list[list[Contents]] = []
    for chart in charts:
        group = next((group for group in groups if all(chart.names.isdisjoint(other.names) for other in group)), None)
        if group is None:
            groups.append([chart])
        else:
            group.append(chart)
    return groups


def _try_group(charts: Sequence[Contents], options: Options) -> Iterator[Result]:
    """The logs are kept if a chart fails."""
    folder = Path(tempfile.mkdtemp(prefix="lockflight-charts-"))
    images = {image for chart in charts for image in chart.images}
    images.update(*(Contents.render(later).images for each in charts if (later := each.chart.successor)))
    all_passed = True
    with ExitStack() as running:
        try:
            running.enter_context(run_clusters(options.deployer, images, folder))
        except DevClusterError as error:
            notes = [_cause("clusters", error), f"logs in {folder}"]
            yield from (Result(contents.chart.archive, False, notes) for contents in charts)
            return
        # Processes, because a command runs in the process of its journey, and takes over the standard streams.
        # Ctrl-C ends them, or they would go on with the next charts.
        pool = ProcessPoolExecutor(options.jobs, get_context("spawn"), signal.signal, (signal.SIGINT, signal.SIG_DFL))
        running.callback(pool.shutdown, cancel_futures=True)
        for done in as_completed([pool.submit(_try_chart, chart, options, folder) for chart in charts]):
            result = done.result()
            all_passed &= result.passed
            yield result
    if all_passed:
        shutil.rmtree(folder)


def _try_chart(contents: Contents, options: Options, folder: Path) -> Result:
    chart, started, step = contents.chart, monotonic(), "stack"
    files = [f"with {file.name}" for file in (chart.values, chart.environments) if file]
    own_folder = folder / "charts" / chart.stack
    own_folder.mkdir(parents=True)
    journey = Journey(contents, Clusters.attach(folder), options.deployer, own_folder, options.patience)
    try:
        for step, action in journey.steps(only_preview=options.only_preview):  # noqa: B007 - named if it fails
            action()
        done = "production" if options.only_preview else "production, upgrade, no drift, rollback"
        passed, outcome = True, [done, *journey.notes]
    except Exception as error:  # noqa: BLE001 - reported as this chart's failure
        passed, outcome = False, [_cause(step, error), f"logs in {folder}"]
    with suppress(Exception):  # If the cluster is gone, the result says so already.
        journey.end()
    return Result(chart.archive, passed, [str(contents), *outcome, *files], monotonic() - started)


def _cause(step: str, error: Exception) -> str:
    cause = str(error) if isinstance(error, StepError | DevClusterError) else repr(error)
    return f"{step}: {' '.join(cause.split())[:_MAX_CAUSE]}"
