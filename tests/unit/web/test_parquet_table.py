"""The web interface reads a Parquet file, in its limited process, as it reads the same table as CSV."""

import io
import re

import numpy as np
import polars as pl
from contract.contract_scenario import ORG1
from scenes import consortium
from served_pages import ATTRIBUTES, ServedPages
from visitors import Visitor

from fabric_fl.workspace.folder import Workspace
from hlf.devnet.identity import Organization


def test_a_parquet_file_gives_the_plan_of_its_csv_file(tmp_path):
    draw = np.random.default_rng(1)
    frame = pl.DataFrame({"Age": draw.integers(30, 80, 120), "Relapse": draw.random(120) < 0.5})
    frame.write_parquet(parquet := io.BytesIO())
    organisation = Organization.create("org1", ORG1, client_attributes=ATTRIBUTES)
    plans = []

    with ServedPages(consortium().ledger, tmp_path, organisation, signs=True, desk=Workspace(tmp_path)) as pages:
        doctor = Visitor(pages, pages.log_in().token)
        for content in (frame.write_csv(), parquet.getvalue()):
            address = doctor.send("/ask", file=doctor.add(content, "ward")).headers["Location"]
            doctor.send(address, target="Relapse", patients="Ward 3", kind="along")
            plans.append(re.sub(r"<[^>]+>", " ", doctor.get(f"{address}/plan").text).split())

    assert "age" in " ".join(plans[0]).lower()
    assert plans[1] == plans[0]
