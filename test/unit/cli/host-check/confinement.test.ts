/** The check of confinement notices a process and a guest that are not confined. */
import { readFileSync } from "node:fs";
import { execa } from "execa";
import { expect, test } from "vitest";
import { listConfinementGaps } from "../../../../src/cli/host-check/confinement.ts";
import { serveTransfers } from "../../../../src/cli/host-check/transfers.ts";

const CONFINED = { CapPrm: "0000000000000002", NoNewPrivs: 1, Seccomp: 2, Seccomp_filters: 2 };
const toStatus = (fields: object) =>
  Object.entries(fields)
    .flatMap(([name, value]) => (value === undefined ? [] : `${name}:\t${value}`))
    .join("\n");

test.each([
  [{}, { Seccomp_filters: 1 }, []],
  [{ Seccomp_filters: undefined }, {}, []],
  [{}, { Seccomp_filters: 2 }, ["has no seccomp filter of its own"]],
  [{ NoNewPrivs: 0 }, {}, ["may gain privileges"]],
  [{ CapPrm: "0000000000200002" }, {}, ["has the capabilities 0x200000"]],
])("a VM with %o, of a daemon with %o, has the gaps %o", (vm, daemon, gaps) => {
  expect(listConfinementGaps(toStatus({ ...CONFINED, ...vm }), toStatus(daemon))).toEqual(gaps);
});

test("an ordinary process is not confined", () => {
  const status = readFileSync("/proc/self/status", "utf8");
  expect(listConfinementGaps(status, status)).toContain("has no seccomp filter of its own");
});

test("a busybox without a network filter reaches the unlisted server", async () => {
  const shell = async (script: string) => (await execa("sh", ["-c", script])).stdout;
  expect(await (await serveTransfers()).reachesUnlisted({ host: "127.0.0.1", shell })).toBe(true);
});
