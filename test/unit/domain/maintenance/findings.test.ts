import { describe, expect, test } from "vitest";
import {
  clusterFindings,
  collectionFinding,
  driverFinding,
  keptFinding,
  orphansFinding,
  unusableFindings,
} from "../../../../src/domain/maintenance/findings.ts";
import type { NodeFact } from "../../../../src/domain/index.ts";
import { aCluster, aLoneNode } from "../../../support/fake-http-service.ts";
import { driverFields } from "../../../support/node-capabilities.ts";

describe("what doctor reports about a cluster", () => {
  test("a single node is healthy", () => {
    expect(clusterFindings(aLoneNode()).map(({ result }) => result)).toEqual(["ok"]);
  });

  test("names suspect nodes, clock differences, disagreement and missing artifacts", () => {
    const found = clusterFindings(aCluster());
    const of = (check: string) => found.find((finding) => finding.check === check);
    expect(of("quorum")).toMatchObject({ result: "warn" });
    expect(of("members")?.detail).toContain("node-4 is suspect");
    expect(of("agreement")?.detail).toContain("node-2");
    expect(of("peers")?.detail).toMatch(/node-4: the clocks are .*clock_skew/);
    expect(of("coverage")?.detail).toContain("62 %");
  });

  test("fails without a quorum and for a dead member", () => {
    const view = aCluster();
    const quorum = { ...view.quorum, available: false, note: "2 of 5 voters are up" };
    const members = view.members.map((one) => ({ ...one, liveness: "dead" as const }));
    const found = clusterFindings({ ...view, quorum, members });
    const failed = found.filter(({ result }) => result === "fail");
    expect([...new Set(failed.map(({ check }) => check))]).toEqual(["quorum", "members", "peers"]);
    expect(failed[0]?.fix).toMatch(/^start node-4; if .* gone for good, .*leave --force/);
  });

  test("names drained nodes, and fails when no node is left to build templates", () => {
    const view = aCluster();
    const drainFinding = (members: typeof view.members) =>
      clusterFindings({ ...view, members }).find(({ check }) => check === "drained");
    expect(drainFinding(view.members)).toMatchObject({ result: "warn", detail: "node-3" });
    const all = drainFinding(view.members.map((one) => ({ ...one, drained: true })));
    expect(all).toMatchObject({ result: "fail" });
    expect(all?.fix).toContain("templatecenter cluster undrain node-1");
  });
});

test("doctor names snapshots that are kept but cannot start, with the reason", () => {
  const replica = { node_id: "a", node_ip: "", status: "FAILED", phase: "FAILED" } as const;
  expect(keptFinding([{ replicas: [replica] }]).result).toBe("ok");
  const error_message = "snap-1 is kept on a and cannot be started now: EIO";
  const found = keptFinding([{ replicas: [{ ...replica, kept: true, error_message }] }]);
  expect(found).toMatchObject({ result: "fail", detail: error_message });
  expect(found.fix).toContain("restore what they need");
});

test("doctor says why a node deletes nothing", () => {
  expect(collectionFinding({ in_touch: true }).result).toBe("ok");
  const held_back = "this node and b do not hold the same records";
  expect(collectionFinding({ in_touch: false, held_back })).toMatchObject({
    result: "warn",
    detail: `nothing is deleted here: ${held_back}`,
  });
});

describe("what doctor reports about orphan files", () => {
  const orphan = {
    node_id: "node-b",
    folder: "templates",
    name: "snap-1",
    bytes: 4_096,
    changed_at: "2026-01-01T00:00:00.000Z",
    due_at: "2026-01-01T01:00:00.000Z",
    removed: false,
  };

  test("reports no problem when there are none or only replaceable ones", () => {
    expect(orphansFinding({ orphans: [] }).result).toBe("ok");
    expect(orphansFinding({ orphans: [{ ...orphan, name: "tpl-1.g2" }] })).toMatchObject({
      result: "ok",
      detail: expect.stringMatching(/^1 /),
    });
  });

  test("names files that are kept without a record, the reason, and how to remove them", () => {
    const kept = "a sandbox's snapshot may exist only here";
    const { result, detail, fix } = orphansFinding({ orphans: [{ ...orphan, kept }] });
    expect(result).toBe("warn");
    expect(detail).toContain(`templates/snap-1 on node-b (${kept})`);
    expect(fix).toContain("`templatecenter gc --remove templates/snap-1`");
  });

  test("names kept records that cannot be used, with advice", () => {
    const one = { node_id: "node-b", what: "record", name: "catalog/template/snap-1" };
    const unusable = [{ ...one, reason: "torn", advice: "restore it" }];
    expect(unusableFindings({ unusable })).toEqual([
      {
        check: "kept record",
        result: "warn",
        detail: "catalog/template/snap-1 on node-b: torn",
        fix: "restore it",
      },
    ]);
    expect(unusableFindings({})).toEqual([]);
  });
});

describe("what doctor reports about the driver", () => {
  const found = (extra: Record<string, string>, kvm_diagnosis?: NodeFact["kvm_diagnosis"]) =>
    driverFinding({
      driver: "qemu",
      driver_detail: "QEMU",
      versions_extra: extra,
      kvm_diagnosis,
    } as NodeFact);
  test("with KVM and a tested version there is no problem", () => {
    for (const qemu_version of ["7.2.22", "11.1.4"]) {
      expect(found({ qemu_version, accelerator: "kvm" })).toMatchObject({ result: "ok" });
    }
  });
  test.each(["10.0.13", "6.2.0"])(
    "it warns without KVM, and says what to do (%s)",
    (qemu_version) => {
      const diagnosis = { cause: "no access", remedy: "join the group kvm" };
      const { result, fix } = found({ qemu_version, accelerator: "tcg" }, diagnosis);
      expect([result, fix]).toEqual(["warn", expect.stringContaining("group kvm")]);
    },
  );
  test("it warns about untested versions", () => {
    for (const qemu_version of ["6.2.0", "12.0.0"]) {
      const { result, fix } = found({ qemu_version, accelerator: "kvm" });
      expect([result, fix]).toEqual(["warn", expect.stringContaining("use one from 7.2 to 11")]);
    }
  });
  test("it does not advise to install QEMU where no sandbox can run", () => {
    const driver_detail = "sandboxes need an x86-64 host, not arm64";
    const finding = driverFinding({ ...driverFields("rootfs"), driver_detail } as NodeFact);
    expect(finding).toEqual({
      check: "driver",
      result: "warn",
      detail: `rootfs: ${driver_detail}`,
    });
  });
});
