"""The port that moves addresses: `arbitrate` calls it, and `aws` has each kind behind it."""

from __future__ import annotations

from typing import Protocol

from eip_arbiter.ports import Association


class FloatingIps(Protocol):
    """The calls that move an address, of whichever kind. Each raises `MoveFailedError`."""

    def associate(
        self,
        allocation_id: str,
        interface_id: str,
        private_ip: str,
        instance_id: str = "",
        /,
        *,
        take: bool = True,
        told: bool = False,
    ) -> str:
        """Puts the address there; returns the association id.

        `instance_id`: as `Node.sole_instance`, another name for the same place.
        `take`: from wherever it is. Else EC2 refuses it where the address is anywhere by then.
        `told`: what EC2's descriptions show to be done was done under this grant.
        """

    def dry_run(
        self, allocation_id: str, interface_id: str, private_ip: str, instance_id: str = "", /
    ) -> str | None:
        """Return the code with which EC2 would refuse `associate`, or None if it would accept it.

        Raises:
            MoveFailedError: The dry run was throttled or got no definite response.
        """

    def disassociate(self, association_id: str) -> None:
        """Removes this association only; one that is gone already is no error."""

    def locate(self, allocation_id: str, after_ms: int = 0) -> Association | None:
        """Where EC2 says that the address is, asked after so long."""
