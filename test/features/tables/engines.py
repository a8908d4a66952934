"""Independent readers of Iceberg tables. A table is a name in the REST catalog, or the Path of a directory."""
import json
import os
import subprocess
import sys
from datetime import date, datetime, time
from decimal import Decimal
from pathlib import Path
from uuid import UUID

import duckdb
from duckdb_extensions import import_extension
from pyiceberg.catalog.rest import RestCatalog
from pyiceberg.table import StaticTable
from pyspark.sql import SparkSession

S3 = {"s3.endpoint": os.environ["S3"], "s3.region": "us-east-1", "s3.access-key-id": "key", "s3.secret-access-key": "secret"}


class Java:
    """Runs Lake.java, which also serves the catalog at self.uri."""

    TYPES = {
        "Map": dict, "bytes": bytes.fromhex, "Double": float, "BigDecimal": Decimal, "UUID": UUID,
        "LocalDate": date.fromisoformat, "LocalTime": time.fromisoformat,
        "LocalDateTime": datetime.fromisoformat, "OffsetDateTime": datetime.fromisoformat,
    }

    def __init__(self):
        java = ["java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", f"-Duser.home={Path.home()}", "-cp", os.environ["JARS"] + "/*"]
        program = [Path(__file__).with_name("Lake.java"), "0", Path.home() / "catalog.db", S3["s3.endpoint"]]
        self.process = subprocess.Popen(java + program, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        self.uri = self.process.stdout.readline().strip().rstrip("/")
        assert self.uri, "the catalog has not started"

    def close(self):
        self.process.communicate(timeout=60)

    def run(self, command, table):
        print(command, table.absolute() if isinstance(table, Path) else table, file=self.process.stdin, flush=True)
        response = json.loads(self.process.stdout.readline(), object_hook=lambda o: self.TYPES[o["$"]](o["value"]) if "$" in o else o)
        assert "error" not in response, response
        return response["rows"]

    def read(self, table):
        return self.run("read", table)


class PyIceberg:
    def __init__(self, uri):
        self.catalog = RestCatalog("lake", uri=uri, **S3, **{"s3.resolve-region": "false"})

    def load(self, table):
        return StaticTable.from_metadata(str(table.absolute())) if isinstance(table, Path) else self.catalog.load_table(table)

    def read(self, table):
        return self.load(table).scan().to_arrow().to_pylist(maps_as_pydicts="strict")


class DuckDB:
    def __init__(self, uri):
        self.db = duckdb.connect(config={"autoinstall_known_extensions": False})
        for extension in ("avro", "httpfs", "iceberg"):
            import_extension(extension, con=self.db)
            self.db.load_extension(extension)
        host = S3["s3.endpoint"].removeprefix("http://")
        self.db.execute(f"CREATE SECRET (TYPE s3, KEY_ID 'key', SECRET 'secret', REGION 'us-east-1', ENDPOINT '{host}', URL_STYLE 'path', USE_SSL false)")
        self.db.execute(f"ATTACH '' AS lake (TYPE iceberg, ENDPOINT '{uri}', AUTHORIZATION_TYPE 'none', ACCESS_DELEGATION_MODE 'none')")

    def read(self, table, where="true", *parameters):
        source = f"iceberg_scan('./{table}')" if isinstance(table, Path) else f"lake.{table}"
        result = self.db.execute(f"SELECT * FROM {source} WHERE {where}", parameters)
        names = [column[0] for column in result.description]
        return [dict(zip(names, row)) for row in result.fetchall()]


def spark_session(uri):
    """Starts Spark on the loopback interface, with the REST catalog as its default."""
    os.environ["SPARK_LOCAL_IP"] = "127.0.0.1"
    os.environ["PYSPARK_PYTHON"] = sys.executable
    catalog = {
        "type": "rest", "uri": uri, "cache-enabled": "false", "io-impl": "org.apache.iceberg.aws.s3.S3FileIO",
        "client.region": "us-east-1", "s3.path-style-access": "true", **S3,
    }
    return SparkSession.builder.master("local[1]").config(map={
        "spark.driver.extraClassPath": os.environ["JARS"] + "/spark/*",
        "spark.driver.extraJavaOptions": f"-XX:TieredStopAtLevel=1 -XX:ReservedCodeCacheSize=256m -XX:+UseSerialGC -Duser.home={Path.home()}",
        "spark.driver.host": "127.0.0.1",
        "spark.log.level": "ERROR",
        "spark.ui.enabled": "false",
        "spark.ui.showConsoleProgress": "false",
        "spark.sql.shuffle.partitions": "1",
        "spark.sql.extensions": "org.apache.iceberg.spark.extensions.IcebergSparkSessionExtensions",
        "spark.sql.defaultCatalog": "lake",
        "spark.sql.catalog.lake": "org.apache.iceberg.spark.SparkCatalog",
        **{f"spark.sql.catalog.lake.{name}": value for name, value in catalog.items()},
    }).getOrCreate()
