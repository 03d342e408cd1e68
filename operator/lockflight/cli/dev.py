"""``dev``, ``demo``, and ``chart``: the embedded cluster, a demo that runs on it, and the bundled charts."""

import json
import os
import shlex
import shutil
import subprocess
import sys
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from functools import wraps
from importlib.util import find_spec
from pathlib import Path
from tempfile import TemporaryDirectory
from time import monotonic
from typing import Any

import click
from rich.console import Console

from lockflight.assets import asset
from lockflight.cli.commands import Command, Group
from lockflight.demo import board, clusters, main_story, proof, story
from lockflight.demo.acts import Act, play
from lockflight.demo.bank.opening import open_bank
from lockflight.demo.narrator import DemoError, Narrator
from lockflight.devcluster import ADMIN, DEMO_PEOPLE, Cluster, DevClusterError, NotUpError
from lockflight.devcluster.deployers import ensure_argocd_server, ensure_deployers, ensure_sample_stack
from lockflight.devcluster.external import describe_choice, discard_state, open_cluster, push_chart, stop_cluster
from lockflight.devcluster.install import install_programs, tools_for
from lockflight.devcluster.metrics import ensure_metrics, find_prometheus
from lockflight.devcluster.operator import (
    OperatorError,
    ensure_operator,
    install,
    leave_out_operator,
    operator_logs,
    start,
)
from lockflight.devcluster.programs import OPERATOR
from lockflight.devcluster.state import CLIENT_TOOLS, CONTROL_PLANE, Layout, default_state, private_folder, tail
from lockflight.devcluster.targets import connect, install_target
from lockflight.devcluster.tickets import ensure_tickets
from lockflight.operations.common.errors import CliError

_NAME = click.option(
    "--name",
    default="default",
    show_default=True,
    envvar="LOCKFLIGHT_DEV_CLUSTER",
    show_envvar=True,
    help="Name of the cluster; several can run side by side.",
)


def _plain_errors(command: Callable[..., None]) -> Callable[..., None]:
    """Show expected errors as a message, without a stack trace."""

    @wraps(command)
    def wrapped(*args: Any, **kwargs: Any) -> None:
        if find_spec("lockflight.devcluster") is None:
            msg = "the operator's image has no embedded cluster: install the command on your machine (docs/install.md)"
            raise click.ClickException(msg)
        try:
            command(*args, **kwargs)
        except DevClusterError as error:
            raise click.ClickException(str(error)) from error

    return wrapped


@click.group(cls=Group)
def dev() -> None:
    """Run a Kubernetes control plane on this machine, without containers or root."""


@dev.command()
@_NAME
@click.option("--nodes", default=2, show_default=True, type=click.IntRange(1, 1000), help="Fake nodes.")
@click.option(
    "--without-operator",
    is_flag=True,
    help="Start only the cluster, without the operator; stops the operator if it is running.",
)
@click.option(
    "--real-node", is_flag=True, help="Run containers on one real node, with the operator in a pod (Linux, as root)."
)
@click.option(
    "--clusters",
    metavar="HUB,TARGET,…",
    help="Start several clusters with these names, and let the operator of the first one deploy to the others.",
)
@click.option(
    "--kubernetes",
    metavar="VERSION",
    help="Run an older Kubernetes, such as 1.34, which is downloaded once. A cluster keeps its version.",
)
@click.option(
    "--deployer",
    type=click.Choice(["argocd", "flux"], case_sensitive=False),
    help="Also run Argo CD or Flux, and create a sample stack that deploys with it. A cluster keeps the tool.",
)
@click.option(
    "--metrics",
    is_flag=True,
    help="Also run Prometheus from PATH, with traffic of the sample application. A cluster keeps it.",
)
@click.option(
    "--tickets",
    type=click.Choice(["servicenow", "jira"], case_sensitive=False),
    help="Also run a stand-in for ServiceNow or Jira, and the connector. A cluster keeps them.",
)
@click.option(
    "--argocd-server",
    is_flag=True,
    help="With --deployer argocd, also run its API server and ApplicationSet controller. A cluster keeps them.",
)
@_plain_errors
def up(
    name: str,
    nodes: int,
    without_operator: bool,  # noqa: FBT001
    real_node: bool,  # noqa: FBT001
    clusters: str | None,
    kubernetes: str | None,
    deployer: str | None,
    metrics: bool,  # noqa: FBT001
    tickets: str | None,
    argocd_server: bool,  # noqa: FBT001
) -> None:
    """Start the cluster and the operator, or whatever is not running, and print how to use them.

    The operator runs as a local process with the arguments, token, and permissions from its chart. With
    --real-node, it runs in a pod.

    An installed package first downloads or builds the programs of the cluster in your cache folder, unless
    LOCKFLIGHT_TOOLS names a folder that has them.
    """
    if kubernetes is not None and real_node:
        raise click.UsageError("--kubernetes cannot be combined with --real-node")
    if argocd_server and deployer != "argocd":
        raise click.UsageError("--argocd-server needs --deployer argocd")
    for option, given in (("--deployer", deployer), ("--metrics", metrics), ("--tickets", tickets)):
        if given and (clusters is not None or real_node or without_operator):
            msg = f"{option} cannot be combined with --clusters, --real-node, or --without-operator"
            raise click.UsageError(msg)
    if clusters is not None:
        if without_operator or real_node:
            raise click.UsageError("--clusters cannot be combined with --without-operator or --real-node")
        if click.get_current_context().get_parameter_source("name") is click.core.ParameterSource.COMMANDLINE:
            raise click.UsageError("--clusters names all clusters: leave out --name")
        _start_several(clusters, nodes, kubernetes)
        return
    if metrics:
        find_prometheus()
    install_programs()
    cluster = Cluster.up(
        _own_state(name),
        nodes=nodes,
        people=DEMO_PEOPLE,
        tools=tools_for(default_state(name), kubernetes),
        detached=True,
        progress=click.echo,
        real_node=real_node,
    )
    ensure_deployers(cluster, deployer, click.echo)
    ensure_argocd_server(cluster, click.echo, wanted=argocd_server)
    ensure_metrics(cluster, click.echo, wanted=metrics)
    if without_operator:
        leave_out_operator(cluster)
    else:
        started_at = monotonic()
        ensure_operator(cluster)
        click.echo(
            f"{'operator':<24} ready  {monotonic() - started_at:4.1f} s  kubectl get lfenv -A shows what it governs"
        )
        ensure_tickets(cluster, tickets, click.echo)
    _explain(cluster, name)
    if metrics:
        click.echo("\nTo let a release fail on its error rate, continue with step 2 of docs/try-metrics.md.")
    if deployer is not None:
        click.echo(f"\n{ensure_sample_stack(cluster, deployer, name)}")


def _own_state(name: str) -> Path:
    """The state folder of a cluster. A new one is marked, so that no demo replaces it."""
    layout = Layout(default_state(name))
    if not layout.record.is_file():
        private_folder(layout.root)
        layout.from_dev_up.touch()
    return layout.root


def _start_several(names: str, nodes: int, kubernetes: str | None) -> None:
    """Start a hub and its target clusters, and connect them."""
    hub_name, *other_names = names.split(",")
    if not other_names or not all((hub_name, *other_names)) or len({hub_name, *other_names}) != len(other_names) + 1:
        raise click.UsageError("--clusters needs at least two different names, such as hub,prod")
    install_programs()
    started = {}
    for name in (hub_name, *other_names):
        click.echo(f"cluster {name}:")
        state = _own_state(name)
        tools = tools_for(state, kubernetes)
        started[name] = Cluster.up(
            state, nodes=nodes, people=DEMO_PEOPLE, tools=tools, detached=True, progress=click.echo
        )
    hub = started[hub_name]
    ensure_operator(hub)
    for name in other_names:
        install_target(started[name])
        connect(hub, started[name], name)
        click.echo(f"the operator of {hub_name} deploys to {name}: set spec.target.cluster of an Environment to {name}")
    _explain(hub, hub_name)


@dev.command("as", context_settings={"ignore_unknown_options": True, "allow_interspersed_args": False})
@_NAME
@click.argument("person")
@click.argument("command", nargs=-1, type=click.UNPROCESSED)
@_plain_errors
def act_as(name: str, person: str, command: tuple[str, ...]) -> None:
    """Run a COMMAND as a PERSON of the cluster: jo, alice, … or admin; without one, open a shell as that person.

    kubectl, helm and lockflight are on its PATH, whatever else is installed.
    """
    cluster = Cluster.attach(default_state(name))
    try:
        environment = cluster.env_for(person)
    except KeyError:
        names = ", ".join(["admin", *(someone.name for someone in cluster.people)])
        msg = f"cluster {name} has no person {person!r}: choose one of: {names}"
        raise click.ClickException(msg) from None
    # Use the `lockflight` program of this installation.
    environment["PATH"] = f"{Path(sys.executable).parent}{os.pathsep}{environment['PATH']}"
    if not command:
        click.echo(f"a shell as {person} of cluster {name}; exit ends it", err=True)
        command = (os.environ.get("SHELL") or "sh",)
    program = shutil.which(command[0], path=environment["PATH"])
    if program is None:
        msg = f"{command[0]} was not found"
        raise click.ClickException(msg)
    sys.stdout.flush()
    os.execve(program, list(command), environment)  # noqa: S606 - what the person typed, without a shell between


@dev.command()
@_NAME
@click.argument("chart", type=click.Path(exists=True, path_type=Path))
@click.option("--version", help="Give the chart this version. [default: its own]")
@_plain_errors
def push(name: str, chart: Path, version: str | None) -> None:
    """Package the chart in folder CHART and push it to the cluster's registry; print its reference with digest."""
    click.echo(push_chart(Cluster.attach(default_state(name)), chart, version))


@dev.command()
@_NAME
@click.argument("program", default="operator")
@click.option("-f", "--follow", is_flag=True, help="Follow the log until interrupted.")
@click.option(
    "--lines", default=100, show_default=True, type=click.IntRange(1), help="Number of lines to show from the end."
)
@_plain_errors
def logs(name: str, program: str, follow: bool, lines: int) -> None:  # noqa: FBT001  click passes flags by name
    """Show the log of the operator, or of another PROGRAM that `lockflight dev status` lists."""
    cluster = Cluster.attach(default_state(name))
    if cluster.real_node and program == OPERATOR:
        command = operator_logs(cluster, lines=lines, follow=follow)
        subprocess.run(command, env=cluster.env_for(ADMIN), check=False)
        return
    log = cluster.log(program)
    if Path(program).name != program or not log.is_file():
        programs = ", ".join(sorted(path.stem for path in log.parent.glob("*.log")))
        msg = f"cluster {name} has no log of {program}: choose one of: {programs}"
        raise click.ClickException(msg)
    subprocess.run(["tail", f"-n{lines}", *(["-f"] if follow else []), str(log)], check=False)


@dev.command()
@_NAME
@click.option("--purge", is_flag=True, help="Also delete its data.")
@_plain_errors
def down(name: str, purge: bool) -> None:  # noqa: FBT001  click passes flags by name
    """Stop every program of the cluster. `lockflight dev up` continues with the same data."""
    stop_cluster(default_state(name), purge=purge)
    click.echo(f"{name} is down" + ("; its state is deleted" if purge else ""))


@dev.command()
@_NAME
@_plain_errors
def status(name: str) -> None:
    """Show the state of every program. The exit code is 1 unless all are running."""
    programs = Cluster.attach(default_state(name)).status()
    click.echo(f"{'PROGRAM':<24} {'STATE':<8} {'PID':>8} {'PORT':>6}  LOG")
    for program in programs:
        state = "running" if program.alive else "stopped" if program.pid is None else "crashed"
        click.echo(f"{program.name:<24} {state:<8} {program.pid or '-':>8} {program.port or '-':>6}  {program.log}")
    for program in programs:
        if program.pid is not None and not program.alive:
            click.echo(f"\n{program.name} exited unexpectedly; the last lines of its log:\n{tail(program.log)}")
    if not all(program.alive for program in programs):
        raise SystemExit(1)


def _explain(cluster: Cluster, name: str) -> None:
    option = "" if name == "default" else f" --name {name}"
    click.echo(
        f"\nAPI server  {cluster.server}\nregistry    http://{cluster.registry}\naudit log   {cluster.audit_log}\n"
    )
    click.echo(f"{'PERSON':<10} {'GROUPS':<22} KUBECONFIG")
    for person in cluster.people:
        click.echo(f"{person.name:<10} {','.join(person.groups) or '-':<22} {cluster.kubeconfig(person.name)}")
    click.echo(f"{'admin':<10} {'system:masters':<22} {cluster.kubeconfig()}")
    click.echo(
        f"\nNext:\n"
        f"  lockflight dev as{option} admin kubectl get nodes    # as jo, alice, …: a shell, or one command\n"
        f"  lockflight dev as{option} alice lockflight -n STACK ui    # the web pages, as alice\n"
        f"  lockflight dev status{option}\n"
        f"  lockflight dev logs{option}\n"
        f"  lockflight dev down{option}"
    )


def _how_to_use(path: str, kubeconfig: Path, names: Sequence[str]) -> str:
    """What to do with the clusters that the demo leaves running; works in a shell without the virtual environment."""
    programs = f"{Path(sys.executable).parent}{os.pathsep}{path.split(os.pathsep)[0]}"
    return (
        f"The cluster and the operator are up. Use them as jo, alice, bob, dora, quinn, carol or petra:\n"
        f'  export PATH={shlex.quote(programs)}:"$PATH" KUBECONFIG={shlex.quote(str(kubeconfig))}\n'
        f"  lockflight -n payments board\n"
        f"Or open the web pages, for example as alice, who approves changes:\n"
        f"  lockflight dev as --name {names[0]} alice lockflight -n payments ui\n"
        f"End them: {'; '.join(f'lockflight dev down --name {name}' for name in names)}"
    )


@click.command(cls=Command)
@click.argument("name", type=click.Choice(["lockflight", "lockflight-stack", "lockflight-target", "sample-app"]))
def chart(name: str) -> None:
    """Print the path of a Helm chart that comes with this version of Lockflight.

    For example: helm show values "$(lockflight chart lockflight)"
    """
    try:
        click.echo(asset(f"charts/{name}"))
    except FileNotFoundError as error:
        raise CliError(str(error)) from error


@click.command(cls=Command)
@click.option("--keep", is_flag=True, help="Keep the cluster running afterwards, and print how to use it.")
@click.option("--name", default="demo", show_default=True, help="Name of the embedded cluster; see lockflight dev.")
@click.option("--tour", is_flag=True, help="The long tour: failures, emergencies, hotfixes, drift, a second cluster.")
@click.option("--bank", is_flag=True, help="Open a sample bank in the browser, on an embedded cluster named bank.")
@click.option("--no-browser", is_flag=True, help="With --bank: only print the address.")
@_plain_errors
def demo(*, keep: bool, name: str, tour: bool, bank: bool, no_browser: bool) -> None:
    """Watch a release on its way to production in a demo, on a real API server.

    With --bank, you act yourself: choose one of a bank's sample people, and take its release train to production.
    """
    if no_browser and not bank:
        raise click.UsageError("--no-browser needs --bank")
    if not bank:
        _tell_demo(name, keep=keep, tour=tour)
        return
    if tour:
        raise click.UsageError("--bank cannot be combined with --tour")
    if (chosen := os.environ.get("LOCKFLIGHT_CLUSTER") or "embedded") != "embedded":
        msg = f"the sample bank runs only on the embedded cluster, but LOCKFLIGHT_CLUSTER is {chosen}: unset it"
        raise click.UsageError(msg)
    has_name = click.get_current_context().get_parameter_source("name") is not click.core.ParameterSource.DEFAULT
    open_bank(name if has_name else "bank", keep=keep, opens_browser=not no_browser and sys.stdout.isatty())


def _tell_demo(name: str, *, keep: bool, tour: bool) -> None:
    install_programs(CLIENT_TOOLS if os.environ.get("LOCKFLIGHT_CLUSTER") in {"kubeconfig", "kind"} else CONTROL_PLANE)
    console, started_at, state = Console(file=sys.stdout, width=120, soft_wrap=True), monotonic(), default_state(name)
    plot = "one release reaches production, and others are stopped" if tour else "one release reaches production"
    console.print(f"[bold]Lockflight demo[/]: {plot}.")
    console.print(f"{describe_choice()} Every command below runs as the person named.", style="dim", markup=False)
    other_name = f"{name}-{clusters.CLUSTER}"
    for each in (name, other_name):
        # Always start with an empty cluster.
        discard_state(default_state(each))

    def show_progress(line: str) -> None:
        if tour:
            console.print(f"  {line}", style="dim", highlight=False, markup=False)

    operator = cluster = None
    finished = False
    try:
        cluster = open_cluster(
            state,
            people=DEMO_PEOPLE,
            detached=keep,
            progress=show_progress,
        )
        version = json.loads(cluster.kubectl("get", "--raw", "/version"))["gitVersion"]
        console.print(f"Kubernetes {version} answers at {cluster.server}.", style="dim", markup=False)
        # For the lockflight commands of the demo, which run in this process.
        os.environ |= {**cluster.env, "COLUMNS": "110"}
        with TemporaryDirectory(prefix="lockflight-demo-") as folder, ThreadPoolExecutor(1) as background:
            work = Path(folder)
            acts: list[Act] = [lambda transcript: main_story.tell(Narrator(cluster, transcript), work)]
            if tour:
                acts = [
                    lambda transcript: story.tell(Narrator(cluster, transcript), work),
                    lambda transcript: board.tell(Narrator(cluster, transcript), work),
                    lambda transcript: proof.tell(Narrator(cluster, transcript), work),
                ]
            if tour and isinstance(cluster, Cluster):
                other = background.submit(clusters.start_production, default_state(other_name), detached=keep)
                acts.append(lambda transcript: clusters.tell(Narrator(cluster, transcript), work, other.result()))
            install(cluster, sets=[clusters.CHART_SETTING])
            operator = start(cluster, state / "operator", log=Layout(state).log(OPERATOR))
            operator.wait_ready()
            play(acts, console)
    except (DemoError, OperatorError, DevClusterError) as error:
        console.print(f"The demo stopped: {error}", style="bold red", markup=False)
        console.print(f"The logs stay in {Layout(state).logs} until the next demo.", markup=False)
        sys.exit(1)
    else:
        finished = True
        console.print(f"\n[bold]Done[/] in {monotonic() - started_at:.0f} s.")
        if keep:
            names = (name, other_name) if tour and isinstance(cluster, Cluster) else (name,)
            console.print(_how_to_use(cluster.env["PATH"], cluster.kubeconfig("jo"), names), markup=False)
        console.print(f"\n{main_story.WHERE_NEXT}", markup=False, highlight=False)
    finally:
        if not keep and operator is not None:
            operator.stop()
        if not keep and cluster is not None:
            cluster.down(purge=finished)
            with suppress(NotUpError):
                Cluster.attach(default_state(other_name)).down(purge=finished)
