/** The findings of `doctor` about what keeps this node's VMs apart. */
import { findMemoryMarginBytes } from "../base/host-limits.ts";
import { formatBytes } from "../base/bytes.ts";
import type { HostIsolation } from "../node/isolation.ts";
import type { Finding } from "./finding.ts";

/** What is not enforced without each controller. */
const ENFORCED_BY = {
  cpu: "processor weights and --cpu-limit",
  io: "disk weights",
  memory: "the memory limit of QEMU",
  pids: "the process limit of QEMU",
} as const;

const NO_PING: Finding = {
  check: "ping",
  result: "warn",
  detail: "guests cannot ping, because the daemon's group is not in net.ipv4.ping_group_range",
  fix: 'run: sysctl -w net.ipv4.ping_group_range="0 2147483647"; see docs/use/network.md',
};

const subnetFinding = (detail: string): Finding => ({
  check: "guest subnet",
  result: "warn",
  detail,
  fix: "set guest_subnet to a range that your networks do not use; see docs/use/network.md",
});

/** None for a driver that runs no VMs of its own. */
export const isolationFindings = (isolation: HostIsolation | undefined): Finding[] =>
  isolation === undefined
    ? []
    : [
        confinementFinding(isolation),
        cgroupFinding(isolation),
        ...(isolation.memory_limit ? [memoryLimitFinding(isolation.memory_limit)] : []),
        ...(isolation.lacks_ping ? [NO_PING] : []),
        ...(isolation.subnet_conflict ? [subnetFinding(isolation.subnet_conflict)] : []),
      ];

function confinementFinding({ landlock, seccomp, reaches_open_api }: HostIsolation): Finding {
  const check = "confinement";
  if (!seccomp) {
    return {
      check,
      result: "fail",
      detail: "no VM can start, because QEMU's launcher cannot install a seccomp filter",
      fix:
        "use a kernel with CONFIG_SECCOMP_FILTER, and let the unit or the container allow the " +
        "system calls prctl and seccomp; see docs/operate/isolation.md",
    };
  }
  if (landlock > 0 && reaches_open_api === true) {
    return {
      check,
      result: "warn",
      detail:
        "each QEMU is confined, but the network rules let guests use the API, which needs no token",
      fix: "set api_token_file, or run `templatecenter token create`, or add the API's address to guest_network_deny; see docs/operate/isolation.md",
    };
  }
  if (landlock > 0) {
    return {
      check,
      result: "ok",
      detail: `each QEMU is confined by Landlock ${landlock} and seccomp`,
    };
  }
  return {
    check,
    result: "warn",
    detail: "a guest that escapes QEMU reaches all files of the daemon's user (no Landlock)",
    fix:
      "use Linux 5.13 or later with landlock in /sys/kernel/security/lsm, and let the unit or " +
      "the container allow the system calls landlock_*; see docs/operate/isolation.md",
  };
}

function memoryLimitFinding(limit: NonNullable<HostIsolation["memory_limit"]>): Finding {
  const check = "memory limit";
  const margin = formatBytes(findMemoryMarginBytes(limit.bytes));
  const guard = `with less than ${margin} free, the node pauses the sandbox that grows`;
  if (limit.is_of_host && !limit.kills_all)
    return { check, result: "ok", detail: `the host's ${formatBytes(limit.bytes)}; ${guard}` };
  if (limit.is_of_host) {
    return {
      check,
      result: "warn",
      detail: `none; ${guard}, but if others fill the host, the kernel may end the daemon and all guests (memory.oom.group)`,
      fix: "give the container equal memory request and limit; see docs/operate/container.md",
    };
  }
  const kernel = limit.kills_all ? "all processes (memory.oom.group)" : "only one process";
  const detail = `${formatBytes(limit.bytes)}; ${guard}; at the limit the kernel would end ${kernel}`;
  return { check, result: "ok", detail };
}

function cgroupFinding({ cgroup_controllers: have, cgroup_problem }: HostIsolation): Finding {
  const check = "cgroups";
  const missing = Object.entries(ENFORCED_BY).filter(([name]) => !have.includes(name));
  if (missing.length === 0) {
    return { check, result: "ok", detail: `each VM has a cgroup with ${have.join(", ")}` };
  }
  const why = cgroup_problem ?? `not delegated: ${missing.map(([name]) => name).join(", ")}`;
  return {
    check,
    result: "warn",
    detail: `${why}; not enforced: ${missing.map(([, what]) => what).join(", ")}`,
    fix:
      "on a host with cgroup v2, run the daemon with the unit of `install-units`, or in a cgroup " +
      "of its own with cgroups = on; see docs/operate/isolation.md",
  };
}
