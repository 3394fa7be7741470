"""The results of queries. They stay in the engine's form until rows or a table are asked for."""

from __future__ import annotations

import functools
import json
from collections.abc import Callable, Iterator, Sequence
from typing import TYPE_CHECKING, Any, overload

from . import _native, _tables
from ._records import Record
from .types import NamespaceSummary, Row, Table

if TYPE_CHECKING:
    import numpy.typing
    import pandas
    import polars
    import pyarrow


class Tabular:
    def to_arrow(self) -> pyarrow.Table:
        """The rows or aggregates as a table, with a column for each attribute that has a value."""
        raise NotImplementedError

    def to_pandas(self) -> pandas.DataFrame:
        import pandas
        import pyarrow

        # With NumPy's types, one missing value would turn a column of integers into floats.
        nullable: dict[pyarrow.DataType, pandas.api.extensions.ExtensionDtype] = {
            pyarrow.int64(): pandas.Int64Dtype(),
            pyarrow.uint64(): pandas.UInt64Dtype(),
        }
        frame: pandas.DataFrame = self.to_arrow().to_pandas(types_mapper=nullable.get)
        return frame

    def to_polars(self) -> polars.DataFrame:
        import polars

        return polars.DataFrame(self.to_arrow())

    def __arrow_c_stream__(self, requested_schema: object = None) -> object:
        table: Table = self.to_arrow()
        return table.__arrow_c_stream__(requested_schema)


class Result(Record, Tabular):
    """The result of one query."""

    aggregations: dict[str, Any] | None
    aggregation_groups: list[dict[str, Any]] | None

    # A copy has only its rows.
    _response: _native.Response | None = None
    _rows: list[Row] | None = None

    def __init__(self, response: _native.Response, index: int, fields: dict[str, Any]) -> None:
        self._response, self._index, self._fields = response, index, fields

    @property
    def rows(self) -> list[Row] | None:
        """The documents; `None` for aggregates."""
        # Not `cached_property`, whose lock in Python 3.11 is shared by all instances.
        if self._rows is None and self._response is not None:
            self._rows = self._response.rows(self._index, Row)
        return self._rows

    def to_dict(self) -> dict[str, Any]:
        rows = {} if self.rows is None else {"rows": [Row.to_dict(row) for row in self.rows]}
        return rows | self._fields

    def to_arrow(self) -> pyarrow.Table:
        if self._response is None:
            raise TypeError("a copy of a response has only its rows: make the table before copying or pickling it")
        return _tables.decode(_native.Response.to_arrow([self._response], self._index, False))

    def __getstate__(self) -> dict[str, Any]:
        return {"_fields": self._fields, "_rows": self.rows}


class QueryResponse(Result):
    billing: Record
    performance: Record
    next_cursor: str | None
    next_since: dict[str, Any] | None

    _index = 0

    def __init__(self, response: _native.Response) -> None:
        self._response = response

    @functools.cached_property
    def _fields(self) -> dict[str, Any]:  # type: ignore[override]
        assert self._response is not None, "a copy has its fields"
        fields: dict[str, Any] = json.loads(self._response.summary())
        return fields


class MultiQueryResponse(Record):
    billing: Record
    performance: Record
    results: list[Result]

    def __init__(self, response: _native.Response) -> None:
        super().__init__(json.loads(response.summary()))
        self.results = [Result(response, index, fields) for index, fields in enumerate(self._fields["results"])]

    def to_dict(self) -> dict[str, Any]:
        return self._fields | {"results": [result.to_dict() for result in self.results]}


class QueryResponses(Sequence[QueryResponse], Tabular):
    """The responses to many vectors, in their order. In a table, `$query` is the index of each row's vector."""

    def __init__(self, responses: list[_native.Response]) -> None:
        self._natives = responses
        self._responses = [QueryResponse(response) for response in responses]

    def __len__(self) -> int:
        return len(self._responses)

    @overload
    def __getitem__(self, index: int) -> QueryResponse: ...

    @overload
    def __getitem__(self, index: slice) -> Sequence[QueryResponse]: ...

    def __getitem__(self, index: int | slice) -> QueryResponse | Sequence[QueryResponse]:
        return self._responses[index]

    def to_arrow(self) -> pyarrow.Table:
        return _tables.decode(_native.Response.to_arrow(self._natives, 0, True))

    def to_numpy(self) -> tuple[numpy.typing.NDArray[Any], numpy.typing.NDArray[numpy.float64]]:
        """The ids and the distances, a row for each query. If some found fewer documents, both are masked arrays."""
        import numpy

        table = self.to_arrow()
        if len(table) == 0:
            return numpy.empty((len(self), 0), "uint64"), numpy.empty((len(self), 0))
        counts = numpy.bincount(table["$query"].to_numpy(), minlength=len(self))
        is_found = numpy.arange(counts.max()) < counts[:, None]

        def to_matrix(name: str) -> numpy.typing.NDArray[Any]:
            values = table[name].to_numpy()
            matrix = numpy.zeros(is_found.shape, values.dtype)
            matrix[is_found] = values
            return matrix if is_found.all() else numpy.ma.MaskedArray(matrix, ~is_found)

        return to_matrix("id"), to_matrix("$dist")


class NamespacePage(Record):
    """A page of namespaces. Iterating over it goes on through the later pages."""

    namespaces: list[NamespaceSummary]
    next_cursor: str | None

    def __init__(self, fetch: Callable[[str | None], dict[str, Any]], cursor: str | None) -> None:
        super().__init__(fetch(cursor))
        self._fetch = fetch

    def __repr__(self) -> str:
        return f"NamespacePage({self._fields})"

    def has_next_page(self) -> bool:
        return bool(self.next_cursor)

    def get_next_page(self) -> NamespacePage:
        if not self.has_next_page():
            raise LookupError("this is the last page: ask `has_next_page()` first")
        return NamespacePage(self._fetch, self.next_cursor)

    def __iter__(self) -> Iterator[NamespaceSummary]:  # type: ignore[override]
        page = self
        yield from page.namespaces
        while page.has_next_page():
            page = page.get_next_page()
            yield from page.namespaces
