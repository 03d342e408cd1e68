"""Nothing goes around ``service_of``, or around the reader of audit records. Ruff can only ban imports."""

import ast
import re
from functools import cache
from pathlib import Path

import lockflight

SOURCE = Path(lockflight.__file__).parent


@cache
def _texts() -> dict[str, str]:
    return {path.relative_to(SOURCE).as_posix(): path.read_text() for path in SOURCE.rglob("*.py")}


def _files_with(word: str, is_use) -> set[str]:
    candidates = {name: text for name, text in _texts().items() if word in text}
    return {name for name, text in candidates.items() if any(map(is_use, ast.walk(ast.parse(text))))}


def _readers_of(attribute: str) -> set[str]:
    return _files_with(f".{attribute}", lambda node: isinstance(node, ast.Attribute) and node.attr == attribute)


def test_only_service_of_interprets_renames_and_departures():
    keep_them = {"policy/targets/renames.py", "workflow/runtime/keys.py"}
    assert _readers_of("renames") | _readers_of("departures") == {"policy/releases/services.py", *keep_them}


def test_the_target_of_a_freeze_gets_all_names_of_its_service():
    def names_an_application(node: ast.AST) -> bool:
        is_target = isinstance(node, ast.Call) and getattr(node.func, "id", "") == "Target"
        return is_target and len(node.args) == 3 and not isinstance(node.args[2], ast.Constant)

    # These ask about a freeze as it is written, or have no Environment. All others call Target.of.
    assert _files_with("calendar.windows import", names_an_application) <= {
        "policy/calendar/freezes.py",
        "policy/calendar/held_releases.py",
        "web/pages/freeze.py",
    }


def test_whoever_looks_up_the_settings_of_an_application_is_known():
    """One that restricts has to go through all names, as ``hold_in_force`` does. Values stay with their name."""

    def looks_up(node: ast.AST) -> bool:
        return isinstance(node, ast.Attribute) and node.attr == "get" and ".applications or {}" in ast.unparse(node)

    read_values = {
        "api/environment.py",
        "policy/plans/values/merging.py",
        "insight/plans/values.py",
        "builders/stack_values.py",
    }
    read_values.add("policy/plans/values/lost.py")
    edit_one_entry = {"cli/calendar/freeze.py", "policy/gates/unplaced.py", "policy/gates/hold.py"}
    assert _files_with(".applications or {}", looks_up) <= read_values | edit_one_entry


def test_only_the_types_of_events_look_into_the_facts_of_a_record():
    def touches_them(node: ast.AST) -> bool:
        """A function may have that name, too."""
        used = (each for each in ast.iter_child_nodes(node) if each is not getattr(node, "func", None))
        return any(isinstance(each, ast.Attribute) and each.attr == "facts" for each in used)

    # The chain seals and hashes them, and the spool stores them, whatever they say.
    without_reading = {"policy/audit/chain.py", "operations/audit/record_spool.py"}
    assert _files_with(".facts", touches_them) == {"policy/audit/events.py", *without_reading}


def test_what_people_write_has_one_reader():
    """That is policy/common/typed_file.py. The others read what programs have written, or only look for positions."""

    def parses(node: ast.AST) -> bool:
        if isinstance(node, ast.ImportFrom):
            is_ours = node.module == "lockflight.policy.common.yaml"
            return node.module == "yaml" or (is_ours and any(each.name.startswith("read_") for each in node.names))
        is_of_library = isinstance(node, ast.Attribute) and ast.unparse(node.value) == "yaml"
        return is_of_library and any(word in node.attr for word in ("load", "compose", "parse", "scan"))

    parsing = {name for name in _files_with("yaml", parses) if not name.startswith(("demo/", "devcluster/"))}
    assert parsing <= {
        *("policy/common/yaml.py", "policy/common/typed_file.py"),
        # The output of Helm and Kustomize, and published charts.
        *("policy/plans/manifests.py", "policy/plans/values/stand_ins.py", "adapters/post_renderer.py"),
        *(
            "adapters/chart_archive.py",
            "adapters/chart_index.py",
            "builders/adoption/build.py",
            "builders/manifests/sources.py",
        ),
        # Lockflight's own charts, CRDs, and templates.
        *(
            "readers/crd_schema.py",
            "admission/shipped.py",
            "builders/stack_values.py",
            "cli/rules/process_sources.py",
            "builders/process_template.py",
        ),
        # The settings of Argo CD, and the Secret of a cluster, which no message may quote.
        *("policy/targets/deployers/settings/installation.py", "policy/targets/clusters/kubeconfig.py"),
        "builders/adoption/yaml_edit.py",
    }


def test_bytes_become_text_in_one_function():
    """That is in api/text.py. What only programs write, such as the package's own files, needs no care."""

    def chooses_an_encoding(node: ast.AST) -> bool:
        is_call = isinstance(node, ast.Call) and getattr(node.func, "attr", "") in ("decode", "read_text", "File")
        return is_call and bool(re.search(r"utf.?(8.sig|16|32)|cp\d|File\('r'", ast.unparse(node)))

    assert not _files_with("utf", chooses_an_encoding) | _files_with("File(", chooses_an_encoding)
    assert {name for name, text in _texts().items() if re.search(r"detect_encoding|codecs", text)} == {"api/text.py"}
    read_no_files_of_people = ("admission/", "crdgen.py", "demo/", "devcluster/", "memory/", "web/pages/manual.py")
    read_no_files_of_people += ("adapters/charts.py", "adapters/post_renderer.py", "cli/reference.py")
    read_no_files_of_people += ("cli/rules/process_sources.py", "builders/stack_values.py")
    assert not {name for name in _readers_of("read_text") if not name.startswith(read_no_files_of_people)}


def test_only_the_account_describes_a_change():
    """A channel that reads these fields, or calls these functions, has begun a list of its own."""
    channels = ("cli/", "connector/", "insight/", "policy/notifications/", "web/")
    fields = ("expected_outcome", "implementer", "external_refs", "customers", "downtime", "justification")
    readers = {name for each in fields for name in _readers_of(each) if name.startswith(channels)}
    keep_released_keys = {"insight/changes/record.py", "insight/approvals/agenda.py", "insight/changes/view.py"}
    fills_a_form = {"web/pages/promote.py"}
    searches = {"web/pages/board.py"}
    reads_a_record = {"insight/audit/exceptions.py"}
    assert readers <= keep_released_keys | fills_a_form | searches | reads_a_record

    lists = ("route_rows", "undone_rows", "data_losses", "scan_rows", "custody_rows", "describe_replacements")
    callers = {
        name
        for each in lists
        for name in _files_with(f"{each}(", lambda node, each=each: getattr(node, "id", "") == each)
        if name.startswith(channels)
    }
    # The record keeps a released key, the ticket notices news, and a row of the agenda has a few words of each.
    others = {"insight/changes/record.py", "connector/content.py", "insight/approvals/brief.py"}
    only_about_losses = {"cli/changes/emergency.py", "policy/notifications/requests.py"}
    assert callers <= others | only_about_losses
