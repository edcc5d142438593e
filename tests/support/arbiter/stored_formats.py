"""What `test_stored_formats.py` shares with other tests."""

from __future__ import annotations

from typing import Any

from eip_contract.state_item import TABLE_VERSION

HISTORY_ENTRY: dict[str, Any] = {
    "cluster_id": "web",
    "version": 12,
    "resource": "eip",
    "term": 7,
    "at_ms": 5_000,
    "kind": "grant",
    "rule": "active-node-silent",
    "message": "n1 gets 203.0.113.10 (eip): n2 stopped reporting",
    "evidence": {"i-1": {"node_name": "n1", "members": ["n1"], "ec2_state": None}},
    "facts": {
        "node": "n1",
        "previous_node": "n2",
        "claimant": "n3",
        "request_id": "ops-2",
        "ended_request_id": "ops-1",
        "request_outcome": "replaced",
        "by": "alice",
        "tag_change": "added",
        "reason": "n2 stopped reporting",
        "fallback_moved_at_ms": 4_000,
        "timeline": {
            "times_ms": {"lost": 1_000},
            "since_ms": 1_000,
            "cause": "lost",
            "duration_ms": 3_500,
            "was_fenced": True,
            "is_upper_bound": True,
            "earliest_ms": 900,
        },
    },
}
STATE_ITEM: dict[str, Any] = {
    "schema_version": TABLE_VERSION,
    "version": 12,
    "table_id": "5f3a9c01",
    "nodes": {
        "i-1": {
            "interface_id": "eni-1",
            "private_ips": ["10.0.0.11", "10.0.0.12"],
            "primary_private_ip": "10.0.0.10",
            "missing_private_ips": ["10.0.0.12"],
            "own_elastic_ips": {"10.0.0.11": "198.51.100.1"},
            "tag_errors": "tag eip-arbiter:interface is 'eth0'",
            "source_dest_check_off": True,
            "has_multiple_interfaces": True,
            "zone": "eu-central-1a",
            "profile_id": "0123456789abcdef",
            "registered_incarnation": 3,
        }
    },
    "reports": {
        "i-1": {
            "node_name": "n1",
            "agent_version": "0.6.0",
            "incarnation": 3,
            "seq": 41,
            "received_at_ms": 6_000,
            "delay_ms": 9_000,
            "age_ms": 200,
            "next_report_within_ms": 1_000,
            "pacemaker_state": "online",
            "quorate": False,
            "quorum_mode": "majority",
            "members": ["n1", "n2"],
            "suspects": {"n2": 3_000},
            "fencing": {"n3": "clean"},
            "health_failures": ["disk full"],
            "public_ips": [],
            "pending_claims": ["eip"],
            "externally_managed": ["vip"],
            "is_pacemaker_denied": True,
            "has_fallback": True,
            "fallback_error": "denied",
            "request": {"id": "ops-2", "state": "moving", "detail": "n2 is banned"},
            "resources": {
                "eip": {
                    "state": "started",
                    "for_ms": 0,
                    "group": "eip",
                    "could_run": False,
                    "may_lack_score": True,
                    "restarts": ["nginx"],
                    "started_with": "none",
                    "failed_resource": "nginx",
                    "is_replica": True,
                    "is_missing": True,
                    "is_presumed_stopped": True,
                    "fallback_moved_at_ms": 4_000,
                    "seen_ms_ago": {"lost": 900},
                    "outages": [{"stopped": 9_000, "serving": 8_000}],
                    "service": {
                        "instances": [{"node": "n1", "state": "stopping", "resource": "nginx"}],
                        "active_on": ["n1"],
                        "resources": ["eip", "nginx"],
                        "interrupted_for_ms": 700,
                        "is_disabled": True,
                        "is_unmanaged": True,
                        "has_unlisted_resources": True,
                    },
                }
            },
        }
    },
    "challenge_since_ms": {"i-1": 3_000},
    "ec2_events": {"i-1": {"state": "stopping", "at_ms": 5_500, "incarnation": 3}},
    "addresses": {
        "eip": {
            "ip": "203.0.113.10",
            "floating_ip": {"allocation_id": "eipalloc-1", "private_ip_index": 0},
            "decision": {
                "holder": "i-1",
                "term": 7,
                "phase": "moving",
                "rule": "active-node-silent",
                "changed_at_ms": 5_000,
                "deadline_ms": 15_000,
                "failure": "denied",
                "move_reason": "n2 stopped reporting",
                "split_brain_claimant": "i-3",
                "fallback_moves": {"i-1": 4_000},
                "ended_requests": ["0123456789abcdef"],
                "requested_at_ms": 3_500,
                "request": {
                    "id": "ops-2",
                    "target": "i-1",
                    "force": True,
                    "issued_at_ms": 4_500,
                    "until_ms": 60_000,
                    "is_failback": True,
                },
            },
            "observed": {
                "location": {"interface_id": "eni-2"},
                "association_id": "eipassoc-1",
                "is_verified": True,
                "is_foreign": True,
                "discovered_at_ms": 1_000,
                "checked_at_ms": 5_000,
                "found_at_ms": 5_000,
            },
        },
        "vip": {
            "ip": "10.99.0.10",
            "floating_ip": {
                "destination": "10.99.0.10/32",
                "route_table_ids": ["rtb-1", "rtb-2"],
                "owner_id": "444455556666",
                "cluster_id": "web",
            },
            "decision": {"phase": "settled"},
            "observed": {"location": {"route_targets": {"rtb-1": "eni-1", "rtb-2": ""}}},
        },
    },
    "membership": {
        "members": ["i-1"],
        "joining": ["i-3"],
        "unverified": {"i-4": "other"},
        "removed": ["i-2"],
    },
    "tombstones": {
        "i-2": {
            "incarnation": 2,
            "seq": 99,
            "received_at_ms": 2_000,
            "is_terminated": True,
            "node_name": "n2",
        }
    },
    "gap_ended_at_ms": {"eip": 3_500},
    "resumed_at_ms": 2_500,
    "renamed_resources": {"website": "eip"},
    "removed_resources": {"old": "203.0.113.20"},
    "outbox": {"12": HISTORY_ENTRY},
}
CHECK_ITEM: dict[str, Any] = {
    "result": {
        "ec2": {
            "eip": {
                "at_ms": 7_000,
                "wrong_location": "on eni-2",
                "is_untagged": True,
                "describe_error": "Unavailable",
                "dry_run_errors": {"i-1": "UnauthorizedOperation"},
                "route_conflicts": [
                    {
                        "prefix_list": "pl-1",
                        "address": "10.99.0.10/32",
                        "table_id": "rtb-1",
                        "destination": "10.99.0.10/32",
                        "is_overlay_ip": True,
                        "target": "eni-2",
                        "has_list_route": True,
                        "list_target": "eni-1",
                        "region": "eu-central-1",
                    }
                ],
            }
        },
        "tag_errors": ["203.0.113.10 has an invalid tag"],
        "alerts": {
            "down": {
                "since_ms": 5_000,
                "severity": "critical",
                "subjects": ["eip"],
                "is_unconfirmed": True,
                "repairs": ["cleanup"],
            }
        },
        "assignments": {
            "eip": {"term": 6, "node_name": "n2", "instance_id": "i-2", "moved_at_ms": 4_000}
        },
        "takeovers": {"eip": {"i-1": 4_000}},
        "served_at_ms": {"eip": 3_000},
        "failed_at_ms": {"eip": [1_000, 2_000]},
        "unsent_events": [{"detail_type": "Problem Opened", "detail": {"cluster_id": "web"}}],
        "unsent_emails": [{"detail_type": "Problem Opened", "detail": {"cluster_id": "web"}}],
        "unsent_entries": [HISTORY_ENTRY],
    },
    "dry_runs": {
        "at_ms": 7_000,
        "fingerprint": "0123456789abcdef",
        "errors": {"eip": {"i-1": "UnauthorizedOperation"}},
        "failing_since_ms": 1_000,
    },
    "silence web/tags": 90_000,
}
