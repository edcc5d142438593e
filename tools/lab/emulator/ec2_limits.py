"""EC2's limits on the size of requests and responses, which moto lacks.

By default, the account counts as large, because the product must also work in such an account.
"""

from __future__ import annotations

import re
from typing import Any
from urllib.parse import parse_qsl

from moto.core.responses import ActionResult
from moto.ec2.responses.vpcs import VPCs

from tools.lab.emulator.wire import Request, WireError

_MAX_FILTER_VALUES = 200
"""The limit for all filters of a call together."""
_MAX_PREFIX_LIST_ENTRIES = 100
"""The largest page of GetManagedPrefixListEntries."""
_INDEXED_FILTERS = {
    "attachment.instance-id",
    "group-id",
    "mac-address",
    "private-dns-name",
    "private-ip-address",
    "subnet-id",
    "vpc-id",
}
"""The filters with which DescribeNetworkInterfaces needs no paging, according to its reference."""
_original_get_entries: Any = VPCs.get_managed_prefix_list_entries


def install() -> None:
    """Make moto return the entries of a prefix list in pages."""
    responses: Any = VPCs
    responses.get_managed_prefix_list_entries = _get_page_of_entries


def check_request(request: Request, *, is_account_large: bool) -> None:
    """Raise `WireError` if EC2 would refuse a call because of its size or its result's size."""
    params = dict(parse_qsl(request.body.decode()))
    if sum(bool(re.match(r"Filter\.\d+\.Value\.", key)) for key in params) > _MAX_FILTER_VALUES:
        message = f"The maximum number of filter values on a single call is {_MAX_FILTER_VALUES}"
        raise WireError("FilterLimitExceeded", message)
    if request.operation != "DescribeNetworkInterfaces" or request.principal == "lab":
        return
    names = {value for key, value in params.items() if re.fullmatch(r"Filter\.\d+\.Name", key)}
    is_paged, has_ids = "MaxResults" in params, "NetworkInterfaceId.1" in params
    if is_paged and has_ids:
        raise WireError("InvalidParameterCombination", "MaxResults cannot be used with IDs")
    if is_account_large and not (is_paged or has_ids or names & _INDEXED_FILTERS):
        raise WireError("OperationNotPermitted", "The account has too many interfaces. Use paging.")


def _get_page_of_entries(self: Any) -> Any:
    entries = list(_original_get_entries(self).result["Entries"])
    start = int(self._get_param("NextToken") or 0)
    end = start + int(self._get_param("MaxResults") or _MAX_PREFIX_LIST_ENTRIES)
    token = str(end) if end < len(entries) else None
    return ActionResult({"Entries": entries[start:end], "NextToken": token})
