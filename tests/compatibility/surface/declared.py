"""Reads from the code what it declares to users. Each function yields groups, each with its items."""

import ast
import inspect
import json
import re
from collections.abc import Iterable, Iterator
from importlib import import_module
from pathlib import Path
from typing import Any

import click
import yaml
from prometheus_client import CollectorRegistry

Groups = Iterator[tuple[str, Iterable[str]]]

NEEDS = "needs:"
"""The item that lists what is required. It is kept as long as nothing else becomes required."""


def needs(names: Iterable[str]) -> str:
    return NEEDS + ",".join(sorted(names))


def command_tree(command: click.Command, path: str = "lockflight") -> Iterator[tuple[str, click.Command]]:
    yield path, command
    if isinstance(command, click.Group):
        ctx = click.Context(command)
        for name in command.list_commands(ctx):
            inner = command.get_command(ctx, name)
            assert inner is not None
            yield from command_tree(inner, f"{path} {name}")


def options_of(command: click.Command) -> Iterator[str]:
    """``--flag``, ``--option=`` with a value, ``--option=+`` if it can be repeated, and ``--option=choice``."""
    for option in command.params:
        if isinstance(option, click.Option):
            for name in (*option.opts, *option.secondary_opts):
                yield name if option.is_flag else f"{name}="
                if option.multiple:
                    yield f"{name}=+"
            yield from (f"{max(option.opts, key=len)}={choice}" for choice in getattr(option.type, "choices", ()))


def arguments_of(command: click.Command) -> Iterator[str]:
    """``arguments:N`` for each number that is accepted, up to one repetition, and ``argument=choice``."""
    arguments = [each for each in command.params if isinstance(each, click.Argument)]
    most = sum(2 if each.nargs < 0 else each.nargs for each in arguments)
    yield from (f"arguments:{count}" for count in range(sum(each.required for each in arguments), most + 1))
    yield from (f"argument={choice}" for each in arguments for choice in getattr(each.type, "choices", ()))


def required_of(command: click.Command) -> set[str]:
    return {max(each.opts, key=len) for each in command.params if isinstance(each, click.Option) and each.required}


_GLOBAL = {"--as=", "--context=", "--kubeconfig=", "--namespace=", "-n=", "-o=", "--output="}
_GLOBAL |= {f"--output={choice}" for choice in ("table", "json", "yaml")}


def shortened(options: Iterable[str]) -> set[str]:
    """With one item for the options that nearly every command has."""
    found = set(options)
    return (found - _GLOBAL) | {"global-options"} if found >= _GLOBAL else found


def commands(cli: click.Command) -> Groups:
    for path, command in command_tree(cli):
        yield f"command {path}", (*shortened(options_of(command)), *arguments_of(command), needs(required_of(command)))
        yield "environment variables", (str(each.envvar) for each in command.params if each.envvar)


def exit_codes(errors: Iterable[type[click.ClickException]], documented: Iterable[tuple[int, str]]) -> Groups:
    yield "exit codes", (*(f"{e.__name__}={e.exit_code}" for e in errors), *(str(code) for code, _ in documented))


def _schema(path: str, schema: Any, root: dict[str, Any]) -> Groups:
    if not isinstance(schema, dict):
        return
    if "$ref" in schema:
        target = root
        for step in schema["$ref"].split("/")[1:]:
            target = target[step]
        schema = target | schema
    if fields := schema.get("properties"):
        yield path, (*fields, needs(schema.get("required", ())))
        for name, field in fields.items():
            yield from _schema(f"{path}.{name}", field, root)
    yield path, (f"={value}" for value in schema.get("enum", ()))
    yield from _schema(f"{path}[]", schema.get("items"), root)
    yield from _schema(f"{path}.*", schema.get("additionalProperties"), root)
    for variant in (*schema.get("anyOf", ()), *schema.get("oneOf", ()), *schema.get("allOf", ())):
        yield from _schema(path, variant, root)


def crds(root: Path) -> Groups:
    for path in (root / "crds").glob("*.lockflight.dev.yaml"):
        spec = yaml.load(path.read_text(), yaml.CSafeLoader)["spec"]
        names = spec["names"]
        versions = (version["name"] for version in spec["versions"] if version["served"])
        yield f"kind {names['kind']}", (names["plural"], *names.get("shortNames", ()), *versions)
        for version in spec["versions"]:
            yield from _schema(f"field {names['kind']}", version["schema"]["openAPIV3Schema"], {})


def _values(path: str, values: Any) -> Groups:
    if isinstance(values, dict):
        yield path, map(str, values)
        for name, value in values.items():
            yield from _values(f"{path}.{name}", value)


def chart_values(root: Path) -> Groups:
    for chart in (root / "charts").glob("*/Chart.yaml"):
        group = f"chart {chart.parent.name}"
        schema = json.loads(chart.with_name("values.schema.json").read_text())
        yield from _schema(group, schema, schema)
        yield from _values(group, yaml.safe_load(chart.with_name("values.yaml").read_text()))


def metrics(registry: CollectorRegistry) -> Groups:
    collector: Any
    for collector in registry._collector_to_names:
        suffix = "_total" if collector._type == "counter" else ""
        yield f"metric {collector._name}{suffix}", (f"type:{collector._type}", *collector._labelnames)


def collected_metrics(families: Iterable[Any]) -> Groups:
    """Metrics that are computed when they are scraped."""
    for family in families:
        suffix = "_total" if family.type == "counter" else ""
        yield f"metric {family.name}{suffix}", (f"type:{family.type}", *family._labelnames)


def routes(root: Path, pages: Iterable[tuple[str, str, str]]) -> Groups:
    """The web pages, and the routes that the servers add themselves, which cannot be listed without starting them."""
    package = root / "operator/lockflight"
    for method, path, _ in pages:
        yield "routes of the web pages", [f"{method}:{path}"]
    for group, files in (("operator", "handlers/*.py"), ("web pages", "web/*.py")):
        for file in package.glob(files):
            added = re.findall(r'(?:add_|web\.)(get|post|static)\(f?"(?:\{[\w.]*base\})?(/[^"]*)"', file.read_text())
            yield f"routes of the {group}", (f"{method.upper()}:{path}" for method, path in added)


def environment_variables(root: Path) -> Groups:
    """Those that the code names, and the fields of each class of settings."""
    for file in (root / "operator/lockflight").rglob("*.py"):
        source = file.read_text()
        yield "environment variables", re.findall(r'"(LOCKFLIGHT_[A-Z_]*[A-Z])"', source)
        for prefix in re.findall(r'env_prefix="(\w+)"', source):
            for node in ast.parse(source).body:
                if isinstance(node, ast.ClassDef) and "BaseSettings" in map(ast.unparse, node.bases):
                    fields = (ast.unparse(each.target) for each in node.body if isinstance(each, ast.AnnAssign))
                    yield "environment variables", (prefix + name.upper() for name in fields)


def _signature(group: str, function: Any) -> Groups:
    parameters = [each for each in inspect.signature(function).parameters.values() if each.name != "self"]
    positional = [each.name for each in parameters if each.kind is each.POSITIONAL_OR_KEYWORD]
    variadic = (inspect.Parameter.VAR_POSITIONAL, inspect.Parameter.VAR_KEYWORD)
    yield group, (each.name for each in parameters)
    yield group, (f"{position}:{name}" for position, name in enumerate(positional))
    yield group, [needs(each.name for each in parameters if each.default is each.empty and each.kind not in variadic)]


def python_names(modules: dict[str, Iterable[str]]) -> Groups:
    """The names of each module, with the methods of classes and all parameters."""
    for module, names in modules.items():
        for name in names:
            value, group = getattr(import_module(module), name), f"python {module}.{name}"
            yield f"python {module}", [name]
            if inspect.isfunction(value):
                yield from _signature(group, value)
            elif inspect.isclass(value) and not issubclass(value, Exception):
                members = [each for each in dir(value) if not each.startswith("_")]
                yield group, (*members, *getattr(value, "__dataclass_fields__", ()))
                for member in members:
                    if inspect.isroutine(method := getattr(value, member)):
                        yield from _signature(f"{group}.{member}", method)
