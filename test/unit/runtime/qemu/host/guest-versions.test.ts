/** Hosts with KVM and unlike processors, from QEMU's answers to the command line and to compat. */
import { describe, expect, it } from "vitest";
import { GuestVersions } from "../../../../../src/runtime/qemu/host/guest-versions.ts";
import type { HostCpu } from "../../../../../src/runtime/qemu/host/host-cpu.ts";
import { VIRT } from "../../../../../src/runtime/qemu/machines/virt.ts";
import {
  formatCpuFeatures,
  groupByGuests,
  misfit,
  parseCpuFeatures,
} from "../../../../../src/domain/index.ts";
import { aNode } from "../../../../support/fake-http-service.ts";

const NESTED = ["vmx", "vmx-ept"];

function host(
  more: string[] = [],
  changed: Partial<HostCpu> = {},
  qemuVersion = "7.2.22",
  isNested = false,
) {
  const features = ["lm", "avx2", ...NESTED, ...more];
  const cpu = {
    model: "max",
    identity: "GenuineIntel/6/85/7/13/8",
    features,
    offered: features,
    missing: [],
    nested: NESTED,
    models: ["Haswell-v4"],
    digest: `max ${features.join("")}`,
    ...changed,
  };
  const chosen = { accelerator: "kvm", tscKhz: undefined, detail: "", hasKvm: true, cpu } as const;
  return new GuestVersions({ qemuVersion, cpuinfo: "" }, chosen, isNested);
}
const toNode = (one: GuestVersions, node_id = "a", unloadable_qemu: string[] = []) =>
  aNode({
    node_id,
    driver: "qemu",
    versions_extra: one.published,
    guest_support: { ...one.support, unloadable_qemu },
  });
const judge = (versions_extra: Record<string, string>, node: ReturnType<typeof toNode>) =>
  misfit({ ...node, versions_extra }, node);

it("boots with enforce, and with nested virtualisation only on request", () => {
  const toArgument = (one: GuestVersions) => one.toCpuArgument("max", one.ofBoot);
  expect(toArgument(host())).toBe(
    "max,family=6,model=85,stepping=7,level=13,xlevel=8,vmx=off,enforce=on",
  );
  expect(toArgument(host([], {}, "7.2.22", true))).not.toContain("vmx");
  expect(toArgument(host([], { refuses_enforce: true }))).toMatch(/,vmx=off$/);
});

it("gives a guest exactly its processor on a host that has more", () => {
  const [{ ofBoot }, newer] = [
    host(),
    host(["gds-no", "future"], { identity: "GenuineIntel/6/143/8/32/8" }, "10.0.2"),
  ];
  expect(judge(ofBoot, toNode(newer))).toBeUndefined();
  const running = newer.ofRestore(ofBoot, "max");
  expect(running).toMatchObject({ qemu_version: "10.0.2", cpu_features: ofBoot["cpu_features"] });
  expect(newer.toCpuArgument("max", running)).toBe(
    "max,family=6,model=85,stepping=7,level=13,xlevel=8,vmx=off,gds-no=off,future=off,enforce=on",
  );
  expect(newer.toCpuArgument("Haswell-v4", ofBoot)).toContain("avx2=on,lm=on,vmx=off,gds-no=off");
});

it.each([
  [host(["avx512f", "future"]), "it needs the processor features avx512f, future"],
  [
    host([], { identity: "AuthenticAMD/25/1/1/16/33" }),
    "it needs a processor of AuthenticAMD instead of GenuineIntel",
  ],
])("refuses a guest by what the host lacks: %#", ({ ofBoot }, reason) => {
  expect(judge(ofBoot, toNode(host()))).toBe(reason);
  expect(() => host().assertFits(ofBoot)).toThrow(reason);
});

it("refuses another release of QEMU only after a failed trial, or on a node without trials", () => {
  const [{ ofBoot }, newer] = [host(), host([], {}, "10.0.2")];
  expect(judge(ofBoot, toNode(newer, "a", ["7.2"]))).toContain("QEMU 10.0.2 cannot load");
  expect(judge(ofBoot, { ...toNode(newer), guest_support: undefined })).toContain("7.2.22 instead");
});

it("boots no guest with a named model of which the host lacks a feature", () => {
  expect(host([], { model: "Skylake-Server", missing: ["avx512f"] }).bootProblem).toBe(
    "this host lacks avx512f of guest_cpu Skylake-Server: choose another model, such as Haswell-v4",
  );
  const filtered = host([], { missing: ["intel-pt"] });
  expect(filtered.bootProblem).toBeUndefined();
  expect(filtered.toCpuArgument("max", filtered.ofBoot)).toContain("intel-pt=off");
});

it("judges a guest of 0.2.0 by its digest, and records its features at its next restore", () => {
  const { cpu_features: _features, cpu_identity: _identity, ...legacy } = host().ofBoot;
  expect(judge(legacy, toNode(host([], {}, "7.2.23")))).toBeUndefined();
  expect(judge(legacy, toNode(host(["gds-no"])))).toContain("guest_cpu");
  const running = host().ofRestore(legacy, "max");
  expect(parseCpuFeatures(running["cpu_features"]!)).toContain("vmx");
  expect(judge(running, toNode(host(["gds-no"])))).toBeUndefined();
});

it("keeps the text of a set of features stable, and short enough for a record", () => {
  expect(formatCpuFeatures(["abm", "future", "3dnow"])).toBe("9 future");
  expect(formatCpuFeatures(["zero-fcs-fds"])).toBe(`2${"0".repeat(97)}`);
  const many = host(Array.from({ length: 50 }, (_, index) => `future-${index}`));
  expect(many.ofBoot["cpu_features"]!.length).toBeLessThanOrEqual(256);
  expect(many.toCpuArgument("max", many.ofBoot)).toContain("future-49=off");
  expect(() => host().assertFits({ cpu_features: "x,vmx=on" })).toThrow("it needs");
});

it("groups nodes by the guests that they can take, and finds the best common model", () => {
  const newer = host(["avx512f"], { models: ["Skylake-Server-v4", "Haswell-v4"] });
  expect(
    groupByGuests([toNode(newer, "c"), toNode(host(), "a"), toNode(host([], {}, "7.2.23"), "b")]),
  ).toEqual({
    groups: [
      { nodes: ["a", "b"], refused_by: [] },
      {
        nodes: ["c"],
        refused_by: [{ nodes: ["a", "b"], reason: "it needs the processor feature avx512f" }],
      },
    ],
    best_guest_cpu: "Haswell-v4",
  });
});

/** The versions that 0.3.0 has recorded for a guest with these features. */
const toReleased = (one: GuestVersions, features: string[]) => ({
  ...Object.fromEntries(
    Object.entries(one.ofBoot).filter(([name]) => !/^(arm_|cpu_address|cpu_counters)/.test(name)),
  ),
  cpu_features: formatCpuFeatures(features),
});
const toRestoreArgument = (one: GuestVersions, saved: Record<string, string>) =>
  one.toCpuArgument("max", one.ofRestore(saved, "max"));

describe("performance counters and the width of addresses", () => {
  const [server, desktop, old] = [46, 39, 36].map((address_bits) =>
    host(["pdcm", "arch-lbr"], { address_bits }),
  ) as [GuestVersions, GuestVersions, GuestVersions];

  it("are the same for a new guest on every host that is wide enough", () => {
    expect(server.ofBoot).toMatchObject({ cpu_address_bits: "39", cpu_counters: "off" });
    expect(judge(server.ofBoot, toNode(desktop))).toBeUndefined();
    expect(toRestoreArgument(desktop, server.ofBoot)).toMatch(
      /,pdcm=off,arch-lbr=off,pmu=off,host-phys-bits=on,host-phys-bits-limit=39,enforce=on$/,
    );
    expect(judge(old.ofBoot, toNode(server))).toBeUndefined();
    expect(toRestoreArgument(server, old.ofBoot)).toContain("host-phys-bits-limit=36");
  });

  it("keep a guest from a narrower host, and its memory within its addresses", () => {
    const reason = "it needs physical addresses of 39 bits instead of 36";
    expect(judge(server.ofBoot, toNode(old))).toBe(reason);
    expect(() => old.assertFits(server.ofBoot)).toThrow(reason);
    expect(() => old.assertFits({ cpu_address_bits: "1,vmx=on" })).toThrow("it needs");
    expect(() => old.assertAddressable(65_536)).toThrow("at most 64512 MiB");
    expect(() => server.assertAddressable(65_536)).not.toThrow();
  });

  it("stay as they were for a guest of 0.3.0", () => {
    const saved = toReleased(server, ["lm", "avx2", "pdcm", "arch-lbr"]);
    expect(judge(saved, toNode(old))).toBeUndefined();
    expect(old.ofRestore(saved, "max")).toEqual(saved);
    expect(toRestoreArgument(old, saved)).toMatch(/xlevel=8,vmx=off,enforce=on$/);
  });
});

describe("arch-capabilities", () => {
  const imitated = ["arch-capabilities", "rdctl-no", "gds-no"];
  const amd = { identity: "AuthenticAMD/25/1/1/16/33" };
  const [before, after] = [host(imitated, amd), host([], amd, "10.1.0")];

  it("is withheld from new guests on AMD, so that both QEMUs give the same processor", () => {
    expect(before.ofBoot["cpu_features"]).toBe(after.ofBoot["cpu_features"]);
    expect(before.toCpuArgument("max", before.ofBoot)).toContain("arch-capabilities=off");
  });

  it("strands no saved guest on AMD, which gets it where QEMU still has it", () => {
    const saved = toReleased(before, ["lm", "avx2", ...imitated]);
    expect(judge(saved, toNode(after))).toBeUndefined();
    expect(() => after.assertFits(saved)).not.toThrow();
    for (const one of [before, after])
      expect(toRestoreArgument(one, saved)).toMatch(/xlevel=33,vmx=off,enforce=on$/);
  });

  it("is still given and needed on Intel", () => {
    expect(judge(host(imitated).ofBoot, toNode(host()))).toContain("arch-capabilities");
  });
});

describe("an arm64 guest with KVM", () => {
  function armHost(names: string, { part = "0xd4f", revision = 1 } = {}) {
    const cpuinfo = `Features\t: fp asimd evtstrm ${names}\nCPU implementer\t: 0x41\nCPU variant\t: 0x0\nCPU part\t: ${part}\nCPU revision\t: ${revision}\n`;
    const { identity, ...arm } = VIRT.identifyCpu!(cpuinfo);
    return host([], { identity, arm, features: [], offered: [], digest: `max ${identity}` });
  }
  const [before, after] = [armHost("sve"), armHost("sve gcs future")];

  it("continues under a kernel that names more features, also if 0.3.0 has saved it", () => {
    for (const saved of [before.ofBoot, toReleased(before, [])]) {
      expect(judge(saved, toNode(after))).toBeUndefined();
      expect(() => after.assertFits(saved)).not.toThrow();
      expect(judge(after.ofRestore(saved, "max"), toNode(before))).toBeUndefined();
    }
  });

  it("has no steal time, unless it was saved with steal time", () => {
    const { arm_steal_time: _off, ...earlier } = before.ofBoot;
    const toArgument = (saved: typeof earlier) =>
      after.toCpuArgument("host", after.ofRestore(saved, "host"));
    expect([before.ofBoot, earlier].map(toArgument)).toEqual(["host,kvm-steal-time=off", "host"]);
  });

  it("is refused without one of its features, and on another processor", () => {
    expect(judge(after.ofBoot, toNode(before))).toBe("it needs the processor features gcs, future");
    expect(judge(before.ofBoot, toNode(armHost("sve", { revision: 2 })))).toBe(
      "it needs arm_revision 0x41/0xd4f/0x0/1 instead of 0x41/0xd4f/0x0/2",
    );
    const other = toNode(armHost("sve", { part: "0xd0c" }));
    expect(judge(toReleased(before, []), other)).toContain("a processor of Arm part 0xd4f");
  });

  it("goes to a node of 0.3.0 only if that node would take it", () => {
    const toReleasedNode = (one: GuestVersions) => ({
      ...toNode(one),
      versions_extra: toReleased(one, []),
      guest_support: { cpu_features: "0", cpu_models: [], unloadable_qemu: [] },
    });
    expect(judge(before.ofBoot, toReleasedNode(before))).toBeUndefined();
    expect(judge(before.ofBoot, toReleasedNode(after))).toContain("a processor of Arm part");
  });
});

it("the CPU model of an emulated guest is that of QEMU, on every host with this version", () => {
  const model = { model: "max", identity: "", digest: "", models: [] };
  const cpu = { ...model, features: [], offered: [], missing: [], nested: [] };
  const describeModel = (qemuVersion: string, vendor: string) => {
    const qemu = { qemuVersion, cpuinfo: `vendor_id\t: ${vendor}\nflags\t: fpu\n` };
    return new GuestVersions(qemu, { accelerator: "tcg", cpu }, false).published["cpu_model"];
  };
  expect(describeModel("7.2.22", "GenuineIntel")).toBe("max of QEMU 7.2.22");
  expect(describeModel("7.2.22", "AuthenticAMD")).toBe("max of QEMU 7.2.22");
  expect(describeModel("8.0.0", "AuthenticAMD")).toBe("max of QEMU 8.0.0");
});

it("a guest needs its counter's frequency, unless the host can scale that", () => {
  const { ofBoot } = host([], { tsc_khz: 2_500_000 });
  expect(judge(ofBoot, toNode(host([], { tsc_khz: 2_499_987 })))).toBeUndefined();
  const faster = toNode(host([], { tsc_khz: 2_900_000 }));
  expect(judge(ofBoot, faster)).toBe("it needs a time stamp counter of 2500 MHz instead of 2900");
  const guest_support = { ...faster.guest_support!, scales_tsc: true };
  expect(judge(ofBoot, { ...faster, guest_support })).toBeUndefined();
});
