"""Runs the statements of its standard input in ClickHouse, and prints the rows of each as a line of JSON."""

import json
import os
import sys
import tempfile

from chdb import session

# ClickHouse would otherwise report a crash to its makers.
SETTINGS = "<clickhouse><send_crash_reports><enabled>false</enabled></send_crash_reports></clickhouse>"

with open("clickhouse.xml", "w") as file:
    file.write(SETTINGS)
with session.Session(f"{tempfile.mkdtemp(dir=os.getcwd())}?config-file=clickhouse.xml") as clickhouse:
    for statement in filter(str.strip, sys.stdin.read().split(";")):
        text = clickhouse.query(statement, "JSONEachRow").data()
        print(json.dumps([json.loads(line) for line in text.splitlines()]))
