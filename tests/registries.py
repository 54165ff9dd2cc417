"""The tests of `make quick`: they check generated files, and lists that new things must join."""

from pathlib import PurePath

_GENERATE = "run `make generate`"
_ROUTE = "correct the Route in the feature's routes.py, or its handler in handlers.py"
_COMMAND = "correct the command in the feature's commands.py, or in node/commands/"
_VECTORS = "give each new kind a sample in devnet/vectors/, and run `make generate`"
_DEFECT = "a seeded defect quotes a line that has changed: update it in "

REMEDIES: dict[str, dict[str, str]] = {
    "test_tidy.py": {"": "correct the file named above; tests/tidy_rules.py has the rules"},
    "test_import_circles.py": {"no_import_circle": "remove one of the imports named above"},
    "test_subjects.py": {
        "is_listed": "name the folder in node/feature_list.py",
        "the_map": "move the code into its subject's folder, and keep ARCHITECTURE.md current",
        "imports_no_extra": "look the service up by its class, or move it out of `extras`",
        "one_way": "look the service up by its class, or move the feature to a later subject",
    },
    "test_folder_sizes.py": {"is_crowded": "split the folder into packages by subject"},
    "test_class_names.py": {"share_a_name": "give the new class a name that says what it is"},
    "test_surface.py": {"": "extend what exists; CONTRIBUTING.md explains the budget"},
    "test_suite.py": {
        "each_registry": "update the name in tests/registries.py",
        "every_skip": "begin the reason with a text that tests/skips.py lists, or add it there",
    },
    "api/test_api.py": {
        "openapi_describes": _ROUTE,
        "every_method_for": _ROUTE,
        "every_field_of_bytes": "name the field in node/schemas/facts.py",
    },
    "api/test_contract.py": {"what_is_left_out": "edit LEFT_OUT in tests/api/test_contract.py"},
    "api/test_declarations.py": {
        "as_pinned": "check the route's right, and copy its line into tests/api/routes.txt",
        "": _ROUTE,
    },
    "api/test_idempotency.py": {"every_change_takes": _ROUTE},
    "api/test_pages.py": {"every_list_takes": f"{_ROUTE}; tests/api/test_pages.py has exceptions"},
    "api/test_tokens.py": {"every_route_says": _ROUTE},
    "cli/test_cli_home.py": {
        "reference_is_current": f"{_GENERATE}; a new bound needs an entry in docs/bounds.toml",
        "example_for_every_verb": _COMMAND,
        "help_is_whole": "shorten the first line of the command's docstring",
        "nothing_heavy": "in the feature's commands.py, move the import into the function",
    },
    "cli/test_completion.py": {"forgets_no_command": "edit node/commands/tree.py"},
    "cli/test_printed_commands.py": {
        "every_command": "correct the command in the message named above",
        "every_example": _COMMAND,
    },
    "cli/test_quantities.py": {"every_command": _COMMAND},
    "client/test_generated.py": {
        "is_current": _GENERATE,
        "": f"correct the asynchronous method in econode/, and {_GENERATE}",
    },
    "defects/test_seeded.py": {"defect_fits": f"{_DEFECT}tests/defects/seeded.py"},
    "docs": {"": f"{_GENERATE}; if that does not help, edit the page in docs/ or the docstring"},
    "ledger/rules/test_small_state.py": {
        "largest_fact": "add the fact's largest form to tests/ledger/rules/test_small_state.py"
    },
    "fuzz/test_decoders.py": {
        "every_decoder": "add it to tests/fuzz/targets.py; run `python -m tests.fuzz.corpus NAME`"
    },
    "ledger/test_accounts_of_facts.py": {
        "": "give the fact its base from crdt/subjects.py; name its keys in node/schemas/facts.py"
    },
    "ledger/test_backup.py": {"every_file_of_a_home": "name the file in the feature's feature.py"},
    "ledger/test_readers_of_facts.py": {
        "every_kind_of_fact": "handle the fact in the reader named above",
        "every_reader": "add the reader to devnet/sim/aftermath.py",
    },
    "legacy/test_public_names.py": {
        "every_recorded_name": "restore the name or parameter: the manual has promised it",
        "every_release": "commit, and run `python -m tests.legacy.record HEAD`",
    },
    "legacy/test_kept_homes.py": {"": "undo the change: it needs a new version of the rules"},
    "node/test_log_lines.py": {"every_line_of": "give the log call named above its event"},
    "monitoring/test_telemetry.py": {
        "": "correct the Metric, docs/alerts.yml or docs/alerts.test.yml"
    },
    "sim/test_defects.py": {"defect_fits": f"{_DEFECT}devnet/sim/"},
    "sim/test_market.py": {"defect_fits": f"{_DEFECT}devnet/sim/market/"},
    "system/test_every_change.py": {
        "has_a_scene": 'ask "METHOD /path", written out, in tests/system/test_every_change.py'
    },
    "system/test_examples.py": {"has_a_test": "add the test to tests/system/test_examples.py"},
    "system/test_newer.py": {"": "a patch quotes a changed line: update tests/system/newer.py"},
    "system/test_pages.py": {
        "navigation": "add the page to `nav` in mkdocs.yml",
        "still_needed": "remove it from tests/system/page_steps.py or tests/system/test_pages.py",
    },
    "vectors_check/test_cddl.py": {
        "what_the_program_says": _GENERATE,
        "every_struct": f"add the struct to devnet/vectors/cddl.py, and {_GENERATE}",
        "every_label": "give the hashed bytes with this label on a page in docs/spec/",
    },
    "vectors_check/test_vectors.py": {"other_hashes": _GENERATE, "has_a_file": _VECTORS},
}
"""By a file or folder in tests/, then by a part of a test's name: the remedy if that test fails.
The first part that matches counts, and the empty one matches all."""


def find_remedies(path: PurePath) -> dict[str, str]:
    """The entries for a test file, whose path is relative to tests/."""
    return REMEDIES.get(path.as_posix()) or REMEDIES.get(path.parts[0], {})
