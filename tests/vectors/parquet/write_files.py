"""Write this folder's files, in types that polars cannot write.

uv run --no-project --with duckdb --with pandas --with pyarrow tests/vectors/parquet/write_files.py
"""

import os
from datetime import datetime
from decimal import Decimal
from pathlib import Path
from uuid import UUID

import duckdb
import pandas as pd
import pyarrow as pa
import pyarrow.parquet as pq

os.chdir(Path(__file__).parent)

# A column of records comes first, because it shifts the footer's elements against the columns.
duckdb.sql("""
    COPY (
        SELECT {'keys': [patient_id], 'town': 'Ulm'} AS home, *, INTERVAL 3 DAY AS leave, 'infinity'::DATE AS valid_to,
            '-infinity'::TIMESTAMPTZ AS valid_from, '0044-03-15 (BC)'::DATE AS founded
        FROM read_csv('stays.csv', types = {
            'patient_id': 'UUID', 'admitted': 'TIMESTAMPTZ', 'ward': 'ENUM(''Säuglingsstation'', ''Chirurgie'')'
        })
    ) TO 'duckdb.parquet'
""")

frame = pd.read_csv("stays.csv", parse_dates=["born", "discharged"], dtype={"ward": "category"})
frame["patient_id"] = pd.array(
    pa.array([UUID(text).bytes for text in frame["patient_id"]], pa.uuid()), pd.ArrowDtype(pa.uuid())
)
frame["admitted"] = pd.to_datetime(frame["admitted"], utc=True).dt.tz_convert("Europe/Berlin")
frame["called"] = pd.Timestamp("2024-03-01 00:15+05:30")
frame["huge"] = Decimal(10**70)
frame.set_axis([2, 3, 7, 8]).to_parquet("pandas.parquet")

days = [datetime(2024, 6, 1, 12, 30), datetime(9999, 12, 31), datetime(1, 1, 1)]
pq.write_table(pa.table({"valid_to": days}), "int96.parquet", use_deprecated_int96_timestamps=True, store_schema=False)
