import { describe, expect, it } from "vitest";
import { describeCpuByFlags } from "../../../../src/runtime/old-guests/cpu-model.ts";
import { evaluateCompat, versionDeltas } from "../../../../src/domain/index.ts";

const cpuinfo = (change: Readonly<Record<string, string>> = {}): string => {
  const fields: Readonly<Record<string, string>> = {
    processor: "0",
    vendor_id: "GenuineIntel",
    "cpu family": "6",
    model: "85",
    "model name": "Intel(R) Xeon(R) Processor @ 2.90GHz",
    stepping: "7",
    "cpu MHz": "2893.202",
    flags: "fpu vme sse2 avx2 avx512f",
    ...change,
  };
  const block = Object.entries(fields).map(([name, value]) => `${name}\t: ${value}\n`);
  return `${block.join("")}\n${block.join("").replace("processor\t: 0", "processor\t: 1")}\n`;
};
const kvm = (change?: Readonly<Record<string, string>>) => describeCpuByFlags(cpuinfo(change));

describe("the CPU model of a guest", () => {
  it("under KVM has the host's vendor, family, model, stepping and a digest of its flags", () => {
    expect(kvm()).toMatch(/^max of GenuineIntel 6\/85\/7 flags [0-9a-f]{16}$/);
  });

  it.each([
    ["vendor", { vendor_id: "AuthenticAMD" }],
    ["family", { "cpu family": "25" }],
    ["model", { model: "106" }],
    ["stepping", { stepping: "4" }],
    ["flags", { flags: "fpu vme sse2 avx2" }],
  ])("under KVM differs between hosts with another %s", (_what, change) => {
    expect(kvm(change)).not.toBe(kvm());
  });

  it("under KVM does not depend on the clock rate or the order of the flags", () => {
    const same = { "cpu MHz": "1200.000", flags: "avx512f avx2 sse2 vme fpu", processor: "3" };
    expect(kvm(same)).toBe(kvm());
  });

  it("is unknown without CPU information", () => {
    expect(describeCpuByFlags("")).toBe("");
  });
});

describe("compat of a guest's memory with the CPU", () => {
  const versions = (cpu_model: string) => ({
    guest_image_version: "g1",
    agent_version: "a1",
    versions_extra: { accelerator: "kvm", cpu_model },
  });

  it("memory from one kind of host is stale on another", () => {
    const amd = kvm({ vendor_id: "AuthenticAMD" });
    expect(evaluateCompat(versions(kvm()), versions(kvm()), "STRICT")).toBe("OK");
    expect(evaluateCompat(versions(kvm()), versions(amd), "STRICT")).toBe("STALE");
  });

  it("a replica of an earlier release stays OK, and newer ones outlive the host's kernel", () => {
    const node = (change?: Readonly<Record<string, string>>) => {
      const { versions_extra, ...others } = versions(kvm(change));
      return {
        ...others,
        versions_extra: { ...versions_extra, guest_cpu: "max 0123456789abcdef" },
      };
    };
    const { cpu_model: _former, ...extra } = node().versions_extra;
    const recorded = { ...node(), versions_extra: extra };
    expect(evaluateCompat(versions(kvm()), node(), "STRICT")).toBe("OK");
    expect(evaluateCompat(recorded, node(), "STRICT")).toBe("OK");
    const upgraded = node({ flags: "fpu vme sse2 avx2 avx512f new_name" });
    expect(evaluateCompat(recorded, upgraded, "STRICT")).toBe("OK");
    const other = { ...upgraded.versions_extra, guest_cpu: "max fedcba9876543210" };
    expect(evaluateCompat(recorded, { ...upgraded, versions_extra: other }, "STRICT")).toBe(
      "STALE",
    );
  });

  it('a replica whose CPU model is only "max" is stale, and this is reported', () => {
    const old = versions("max");
    expect(evaluateCompat(old, versions(kvm()), "STRICT")).toBe("STALE");
    expect(versionDeltas(old, versions(kvm()), "STRICT")).toEqual([
      { component: "cpu_model", bound: "max", current: kvm(), is_stale: true },
    ]);
  });
});
