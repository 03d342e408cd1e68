"""Turns the options of ``process init`` into a description of the company, or says what is wrong with them."""

import re
from collections.abc import Mapping, Sequence
from datetime import date, datetime, timedelta
from typing import Any, Final

import click
from pydantic import TypeAdapter, ValidationError

from lockflight.api.bought import Bought
from lockflight.api.reviews import COMMIT_ID, RepositoryUrl
from lockflight.builders.process_template import (
    ADMINISTRATORS,
    BREAK_GLASS,
    COMPANY_ROLES,
    ON_CALL,
    TEAM_PLACEHOLDER,
    TEAM_ROLES,
    Company,
    Freeze,
    default_first_release,
    team_subjects,
)
from lockflight.builders.stack_values import LabelType
from lockflight.cli.app import local_zone_name
from lockflight.policy.calendar.times import InvalidTime, holidays, load_time_zone, read_day
from lockflight.policy.common.yaml import is_text_without_quotes

ROLES: Final = (*COMPANY_ROLES, ADMINISTRATORS, ON_CALL, BREAK_GLASS, *TEAM_ROLES)
_MAX_FREEZE_DAYS: Final = 90
_MAX_DISTANCE: Final = timedelta(days=366)
_ORDINARY_YEAR: Final = 2025


def company_from(now: datetime, root: str, given: dict[str, Any]) -> Company:
    """The company that the options describe. Raises click.UsageError."""
    time_zone = given["time_zone"] if given["time_zone"] is not None else local_zone_name() or "UTC"
    country, subdivision = _place(given["country"])
    try:
        load_time_zone(time_zone, "--time-zone")
        is_business_day = holidays(country, subdivision, field="--country").is_business_day
    except InvalidTime as error:
        raise click.UsageError(str(error).replace("--country.country", "--country")) from error
    if given["first_release"] is None:
        first_release = default_first_release(now, time_zone, country, subdivision)
    else:
        first_release = _first_release(given["first_release"], now.date())
    if not is_business_day(first_release):
        msg = f"--first-release {first_release} is a {first_release:%A} on which nobody works: name a business day"
        raise click.UsageError(msg)
    if given["group_prefix"]:
        _check_name("--group-prefix", given["group_prefix"])
    teams = _teams(given["teams"], root)
    company = Company(
        teams=teams,
        time_zone=time_zone,
        first_release=first_release,
        freeze=_freeze(given["freeze"]),
        people=_people(given["groups"], given["users"]),
        approvals=given["approvals"],
        country=country,
        subdivision=subdivision,
        group_prefix=given["group_prefix"],
        root=root,
        reviewed_repositories=_repositories(given["reviews"]),
        starting_commits=_starting_commits(given["starting_commits"], teams),
        bought=_bought(given["bought"], teams),
    )
    if company.starting_commits and not company.reviewed_repositories:
        raise click.UsageError("--starting-commit says where reviews begin: also give --reviews REPOSITORY")
    _check_exempt_groups(company, ADMINISTRATORS, "administer the cluster")
    _check_exempt_groups(company, ON_CALL, "operate production")
    _check_exempt_groups(company, BREAK_GLASS, "write in production")
    if len(company.people.get(BREAK_GLASS, ())) > 1:
        msg = f"--group {BREAK_GLASS} is repeated, but an open guard admits only one group: name one"
        raise click.UsageError(msg)
    return company


def _check_exempt_groups(company: Company, role: str, work: str) -> None:
    for subject in company.people.get(role, ()):
        given = f"{role}={subject['name']}"
        if subject["kind"] != "Group":
            msg = f"--user {given}: only groups can have this role: use --group {role}=GROUP"
            raise click.UsageError(msg)
        if any(subject in team_subjects(company, team, "developers") for team in company.teams):
            msg = f"--group {given}: developers must not {work}: name another group"
            raise click.UsageError(msg)


def _teams(texts: Sequence[str], root: str) -> dict[str, list[str]]:
    teams: dict[str, list[str]] = {}
    for text in texts:
        team, has_applications, listed = text.partition("=")
        if "," in team or "=" in listed:
            msg = f"--team {text} names several teams: repeat --team for each, as in --team cards --team loans=api,web"
            raise click.UsageError(msg)
        applications = list(dict.fromkeys(listed.split(","))) if has_applications else [team]
        for name in (team, *applications):
            try:
                LabelType().convert(name, None, None)
            except click.BadParameter as error:
                raise click.BadParameter(error.message, param_hint="'--team'") from error
            if not is_text_without_quotes(name):
                msg = f"--team {text}: YAML takes {name} for a number or a truth value: choose another name"
                raise click.UsageError(msg)
        # The Helm release of a team has its name, and lies next to that of the operator.
        if team in (root, "lockflight", "default") or team.startswith("kube-"):
            msg = f"--team {team}: Kubernetes or Lockflight itself uses that name: choose another one"
            raise click.UsageError(msg)
        if team in teams:
            msg = f"--team {team} is given twice: name all its applications at once, as in {team}=web,api"
            raise click.UsageError(msg)
        teams[team] = applications
    return teams


def _repositories(addresses: Sequence[str]) -> list[str]:
    try:
        return TypeAdapter(list[RepositoryUrl]).validate_python(list(dict.fromkeys(addresses)))
    except ValidationError as error:
        # The address may contain a password.
        msg = "--reviews needs the address of a repository without a login, such as https://github.com/bank/payments"
        raise click.UsageError(msg) from error


def _starting_commits(texts: Sequence[str], teams: Mapping[str, Sequence[str]]) -> dict[str, str]:
    commits: dict[str, str] = {}
    for text in texts:
        application, _, commit = text.partition("=")
        if not re.fullmatch(COMMIT_ID, commit):
            msg = f"--starting-commit {text!r}: write APPLICATION=COMMIT, with the full ID that git rev-parse prints"
            raise click.UsageError(msg)
        if not any(application in applications for applications in teams.values()):
            msg = f"--starting-commit {text!r}: no team has the application {application}: name one from --team"
            raise click.UsageError(msg)
        if commits.setdefault(application, commit) != commit:
            msg = f"--starting-commit names two commits for {application}: keep one"
            raise click.UsageError(msg)
    return commits


def _bought(texts: Sequence[str], teams: Mapping[str, Sequence[str]]) -> list[Bought]:
    sources: dict[str, list[str]] = {}
    for text in texts:
        application, _, listed = text.partition("=")
        if not any(application in applications for applications in teams.values()):
            # The rest may contain a password.
            msg = "--bought has to begin with an application from --team, as in --team shop=web,db --bought db=…"
            raise click.UsageError(msg)
        sources.setdefault(application, []).extend(each.strip() for each in listed.split(","))
    rules = []
    for application, names in sources.items():
        charts = tuple(dict.fromkeys(each for each in names if "://" in each))
        images = tuple(dict.fromkeys(each for each in names if each not in charts))
        try:
            rules.append(Bought(application=application, charts=charts, images=images))
        except ValidationError as error:
            msg = (
                f"--bought {application}: name its charts and its image repositories, without versions, wildcards, or "
                f"logins, as in {application}=oci://registry.vendor.example/charts/db,registry.vendor.example/db"
            )
            raise click.UsageError(msg) from error
    return rules


def _place(text: str | None) -> tuple[str | None, str | None]:
    """The country and its subdivision."""
    if text is None:
        return None, None
    match = re.fullmatch(r"([A-Z]{2})(?:-([A-Z0-9]{1,3}))?", text.upper())
    if match is None:
        msg = f"--country {text!r}: write an ISO 3166 code, such as US, or DE-HE with the state"
        raise click.UsageError(msg)
    return match[1], match[2]


def _first_release(text: str, today: date) -> date:
    try:
        day = read_day(text)
    except ValueError as error:
        msg = f"--first-release {text!r} is not a date: write one such as {today + timedelta(weeks=4)}"
        raise click.UsageError(msg) from error
    if abs(day - today) > _MAX_DISTANCE:
        msg = f"--first-release {day} is more than a year from today: name a nearer release day"
        raise click.UsageError(msg)
    return day


def _freeze(text: str) -> Freeze:
    try:
        first, last = (date.fromisoformat(f"{_ORDINARY_YEAR}-{day}") for day in text.split(".."))
    except ValueError as error:
        msg = f"--freeze {text!r}: write its first and last day as month and day, such as 12-20..01-03"
        raise click.UsageError(msg) from error
    if last < first:
        last = last.replace(year=_ORDINARY_YEAR + 1)
    days = (last - first).days + 1
    if days > _MAX_FREEZE_DAYS:
        msg = f"--freeze {text} lasts {days} days, but at most {_MAX_FREEZE_DAYS} are allowed: name the first day first"
        raise click.UsageError(msg)
    if first < date(last.year, 3, 1) <= last:
        msg = f"--freeze {text} is longer in leap years: end it in February, and add another critical date for March"
        raise click.UsageError(msg)
    return Freeze(first, last)


def _people(groups: Sequence[str], users: Sequence[str]) -> dict[str, list[dict[str, str]]]:
    people: dict[str, list[dict[str, str]]] = {}
    for kind, texts in (("Group", groups), ("User", users)):
        option = f"--{kind.lower()}"
        for text in dict.fromkeys(texts):
            role, _, name = text.partition("=")
            if role not in ROLES or not name:
                msg = f"{option} {text!r}: write ROLE=NAME, with one of the roles {', '.join(ROLES)}"
                raise click.UsageError(msg)
            _check_name(option, name)
            if TEAM_PLACEHOLDER in name and role not in TEAM_ROLES:
                msg = f"{option} {text!r}: {role} is the same for all teams, so leave out {TEAM_PLACEHOLDER}"
                raise click.UsageError(msg)
            people.setdefault(role, []).append({"kind": kind, "name": name})
    return people


def _check_name(option: str, name: str) -> None:
    if not name.isprintable() or name != name.strip():
        msg = f"{option} {name!r} has invisible characters: write the name as your identity provider does"
        raise click.UsageError(msg)
    if name.startswith("system:"):
        msg = f"{option} {name!r}: names that begin with system: belong to Kubernetes: name people of your company"
        raise click.UsageError(msg)
