/** A project's network rules and rate ceilings, with real guests on one node. */
import { afterEach, expect, it } from "vitest";
import { waitFor } from "../support/daemon.ts";
import {
  FREE,
  LARGE_BYTES,
  POLICY,
  RESTRICTED,
  customer,
  examine,
  nodes,
  operator,
  readInfo,
  run,
  setPolicy,
  toDownload,
  useRestrictedProject,
} from "./setup/restricted-project.ts";

useRestrictedProject();
afterEach(() => setPolicy(undefined));

it("binds a running sandbox, which cannot widen the policy, until it is lifted", async () => {
  const limits = { disk_bytes_per_s: 2 ** 30, disk_iops: 1_000 };
  const [id, foreign] = [await run({ limits }), await run({}, operator)];
  const own = { server: "reached", disks: [`${2 ** 30}/1000`] };
  expect(await examine(id)).toEqual(own);

  await setPolicy(POLICY, id);
  const lowered = { server: "refused", disks: [`${POLICY.max_disk_bytes_per_s}/1000`] };
  expect([await examine(id), await examine(foreign)]).toEqual([lowered, FREE]);
  expect(await readInfo(id)).toMatchObject({
    limits: { ...limits, disk_bytes_per_s: POLICY.max_disk_bytes_per_s },
    requested_limits: limits,
  });
  await waitFor("the refusal in the log", async () =>
    (await customer.send("GET", `/v1/sandboxes/${id}/log`)).text.includes(
      "the project's rules deny",
    ),
  );
  const network = { allow_out: ["10.0.2.2", "0.0.0.0/0"] };
  await customer.json("PUT", `/v1/sandboxes/${id}/network`, network);
  expect(await customer.code("PUT", "/v1/projects/acme", { network: null })).toBe("forbidden");
  expect(await examine(id)).toEqual(lowered);
  expect(await examine(await run({ network, limits: { disk_iops: 9_000 } }))).toEqual(RESTRICTED);

  await setPolicy(undefined, id);
  expect(await examine(id)).toEqual(own);
  const info = await readInfo(id);
  expect([info["limits"], info["requested_limits"]]).toEqual([limits, undefined]);
});

it("slows the network, and opens nothing that the sandbox's own rules deny", async () => {
  const id = await run();
  const network = { allow_internet_access: false, allow_out: ["10.0.2.2"] };
  await setPolicy({ network, max_network_bytes_per_s: Math.floor(LARGE_BYTES / 3) }, id);
  const began = performance.now();
  expect(await customer.shell(id, `${toDownload("/large")} && printf done`)).toBe("done");
  // A lower bound, which no slow machine can break.
  expect(performance.now() - began).toBeGreaterThan(1_500);
  await customer.json("PUT", `/v1/sandboxes/${id}/network`, { deny_out: ["10.0.2.2"] });
  expect(await examine(id)).toMatchObject({ server: "refused" });
});

it("is set and shown by commands, and survives changes of other settings", async () => {
  const cli = (line: string) => nodes["a"]!.cli(["project", ...line.split(" ")]);
  await cli(
    "create shop --no-allow-internet-access --allow-out *.example.com --max-disk-rate 20MiB",
  );
  await operator.json("PUT", "/v1/projects/shop", { max_sandboxes: 3 });
  for (const network of [{ deny_out: ["example.com"] }, { deny_out: ["192.0.2.1"] }])
    expect(await operator.code("PUT", "/v1/projects/shop", { network })).toBe("invalid_request");
  expect((await cli("update shop --max-network-rate 1k")).stderr).toContain("--max-network-rate");
  expect((await cli("policy shop")).stdout).toMatch(
    /denies everything, except \*.example.com\n.*disk 20(.0)? MiB\/s/,
  );
  expect(
    (await cli("update shop --allow-out 192.0.2.0/24 --remove-rule *.example.com")).stdout,
  ).toContain("denies everything, except 192.0.2.0/24\n");
  expect((await cli("update shop --deny-out 198.51.100.1")).stdout).toContain(
    "denies everything, except 192.0.2.0/24\n",
  );
  const { stdout } = await cli("update shop --open-network --max-disk-rate none");
  expect(stdout).toMatch(/network:? +no rules\nceilings:? +none/);
  await waitFor("the rows of the audit trail", async () => {
    const rows = await operator.items("/v1/audit?subject=shop&action=PUT&result=ok");
    return rows.length === 4;
  });
});
