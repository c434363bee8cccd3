import { expect, it } from "vitest";
import { toGuestSpec, withContainerSize, withResize } from "../../../../src/domain/index.ts";

const MIB = 2 ** 20;
const listNodes = () => [{ memory_bytes: 4_000 * MIB }, { memory_bytes: 8_000 * MIB + 1 }];

it.each([
  [6, "128Mi"],
  [256, "352Mi"],
  [2_000, "2048Mi"],
  [4_096, "4096Mi"],
  [1_000_000, "8000Mi"],
])("a limit of %i MiB gives a guest of %s", (mib, memory) => {
  const guest = { container: { memory_bytes: mib * MIB, cpu_millis: 50 } };
  const request = { template_id: "box", guest };
  expect(withContainerSize(request, listNodes)).toEqual({ ...request, memory, cpus: "100m" });
  expect(withContainerSize({ ...request, memory: "1g" }, listNodes).memory).toBe("1g");
});

it("a small limit gives a guest in which every node's kernel boots", () => {
  const guest_support = { min_memory_mib: 256, cpu_models: [], unloadable_qemu: [] };
  const nodes = [...listNodes(), { memory_bytes: 4_000 * MIB, guest_support }];
  const request = { template_id: "box", guest: { container: { memory_bytes: 6 * MIB } } };
  expect(withContainerSize(request, () => nodes).memory).toBe("256Mi");
});

it("a new limit enlarges the guest, never shrinks it, and needs a container", () => {
  const spec = { guest: { container: { init: true } } };
  const resize = (mib: number) => withResize(spec, { container: { memory_bytes: mib * MIB } }, 512);
  expect([32, 1_024].map((mib) => toGuestSpec(resize(mib)).memoryMib)).toEqual([512, 1_120]);
  expect(resize(32).guest).toEqual({ container: { init: true, memory_bytes: 32 * MIB } });
  expect(() => withResize({}, { container: {} }, 512)).toThrow("without guest.container");
});
