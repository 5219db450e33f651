"""A pytest plugin that divides the files of tests in two: `--part=quick` for `make test`, and `--part=rest`.

Each file is in exactly one part.
"""

from __future__ import annotations

from pathlib import Path

import pytest

TESTS = Path(__file__).parents[1]
NETWORKS = (
    "integration/test_buttons_browser.py",
    "integration/test_masked_network.py",
    "integration/test_network_tables.py",
    "integration/test_sdk_tff.py",
    "released/test_released_files.py",
)
"""Files that start real networks and are among the quick tests all the same."""
SLOW = (
    "contract/test_choices_as_buttons.py",
    "contract/test_contract_conflicts_devnet.py",
    "contract/test_contract_describe.py",
    "contract/test_contract_duties.py",
    "contract/test_contract_hostile.py",
    "contract/test_contract_mutants.py",
    "contract/test_contract_standings.py",
    "contract/test_contract_statemachine.py",
    "contract/test_our_data.py",
    "released/test_released_kinds.py",
    "released/test_released_unfinished.py",
    "unit/aggregation/test_aggregate_variants.py",
    "unit/aggregation/test_robust_rules.py",
    "unit/aggregation/test_worker.py",
    "unit/analyses/test_kinds_of_analysis.py",
    "unit/analyses/test_lifetable.py",
    "unit/analyses/test_one_patient.py",
    "unit/analyses/test_recomputing.py",
    "unit/analyses/test_regression.py",
    "unit/analyses/test_rounds.py",
    "unit/analyses/test_study_rounds.py",
    "unit/analyses/test_trees.py",
    "unit/blobs/test_blob_bomb.py",
    "unit/blobs/test_object_stores.py",
    "unit/data/test_typed_reading.py",
    "unit/workspace/test_parts.py",
    "unit/workspace/test_what_leaves.py",
    "unit/reporting/test_headline.py",
    "unit/jobs/test_buckets.py",
    "unit/jobs/test_combinations.py",
    "unit/jobs/test_crossing_task.py",
    "unit/jobs/test_horizon.py",
    "unit/jobs/test_living_differences.py",
    "unit/jobs/test_masked_participation.py",
    "unit/jobs/test_populations.py",
    "unit/jobs/test_worth_left_out.py",
    "unit/learning/test_earlier.py",
    "unit/learning/test_packed_data.py",
    "unit/learning/test_same_people.py",
    "unit/learning/test_worth.py",
    "unit/network/test_network_docker_compose.py",
    "unit/web/test_approval_page.py",
    "unit/web/test_ask_page.py",
    "unit/web/test_colleagues.py",
    "unit/web/test_coordinator_access.py",
    "unit/web/test_coordinator_creation.py",
    "unit/web/test_coordinator_pages.py",
    "unit/web/test_paper.py",
    "unit/web/test_part_page.py",
    "unit/web/test_question_lifecycle.py",
    "unit/web/test_question_pages.py",
    "unit/web/test_routes_and_roles.py",
    "unit/web/test_second_person.py",
    "unit/web/test_secrets.py",
    "unit/web/test_serving.py",
    "unit/tasks/test_questions.py",
    "unit/tasks/test_task_rules.py",
    "unit/test_changed.py",
    "unit/test_soak_report.py",
)
"""Files outside of `integration` and `conformance` that take over four seconds; see build/test-durations.json."""


def is_quick(path: Path) -> bool:
    name = path.relative_to(TESTS).as_posix()
    return name in NETWORKS or not (name in SLOW or name.startswith(("integration/", "conformance/")))


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--part", choices=("quick", "rest"), required=True, help="which files of tests to run")


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    if collection_path.match("test_*.py") and is_quick(collection_path) != (config.option.part == "quick"):
        return True
    return None
