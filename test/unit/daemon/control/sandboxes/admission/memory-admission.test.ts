/** Sandboxes start only where there is memory for them. */
import { expect, it } from "vitest";
import { MemoryAdmission } from "../../../../../../src/daemon/control/sandboxes/admission/memory-admission.ts";
import { LIMITS } from "../../../../../../src/domain/index.ts";

const MEBIBYTE = 1_048_576;

function createAdmission(freeMib: number, reserveMib = 0) {
  let now = 0;
  const host = { free: freeMib * MEBIBYTE };
  const admission = new MemoryAdmission({
    nodeId: "a",
    available: () => Promise.resolve(host.free),
    reserveBytes: reserveMib * MEBIBYTE,
    clock: { monotonic: () => now },
  });
  return { admission, host, settle: () => void (now += 3_000) };
}
const accepted = (results: PromiseSettledResult<unknown>[]) =>
  results.filter(({ status }) => status === "fulfilled").length;

it("as many sandboxes start at once as fit into memory together", async () => {
  const need = LIMITS.sandboxMemoryBytes / MEBIBYTE;
  const { admission, host, settle } = createAdmission(3.5 * need + 100, 100);
  const reservations = await Promise.allSettled(
    Array.from({ length: 20 }, () => admission.reserve("tpl-1")),
  );
  expect(accepted(reservations)).toBe(3);
  const refused = reservations.find((one) => one.status === "rejected");
  expect(refused?.reason).toMatchObject({
    code: "no_capacity",
    message: expect.stringMatching(/^node a has no memory for another sandbox: about 48 MiB/),
  });
  for (const [index, one] of reservations.entries())
    if (one.status === "fulfilled") one.value.started([`sb-${index}`]);
  await expect(admission.reserve("tpl-1")).rejects.toThrow();
  // They turned out to need little, and the measurement includes that.
  host.free -= 3 * MEBIBYTE;
  settle();
  admission.learn("tpl-1", MEBIBYTE);
  const more = Array.from({ length: 500 }, () => admission.reserve("tpl-1"));
  expect(accepted(await Promise.allSettled(more))).toBe(Math.floor(3.5 * need - 3));
});

it("copies are admitted together or not at all, and a failed start releases its reservation", async () => {
  const { admission } = createAdmission(100);
  await expect(admission.reserve("tpl-1", 3)).rejects.toThrow("no memory for 3 more sandboxes");
  (await admission.reserve("tpl-1", 2)).release();
  await admission.reserve("tpl-1", 2);
});
