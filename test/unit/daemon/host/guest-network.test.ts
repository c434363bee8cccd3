import { mkdirSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, expect, test } from "vitest";
import { loadConfig } from "../../../../src/daemon/host/config.ts";
import { realClock } from "../../../../src/system/clock.ts";
import {
  guestNetworkMode,
  markNewDataFolder,
  NodeNetworkWatcher,
} from "../../../../src/daemon/host/guest-network.ts";
import { WorkQueues } from "../../../../src/system/work/work-queues.ts";
import { recordingLog } from "../../../support/source-ports.ts";
import { CONFIG_ID, type Catalog } from "../../../../src/domain/index.ts";

const dir = mkdtempSync(join(tmpdir(), "tc-guest-network-"));
afterAll(() => rmSync(dir, { recursive: true }));

const config = (flags: Record<string, string>) =>
  loadConfig({ flags, environment: {}, hostname: "host" }).config;

test("auto means internet in a new data folder, also at its later starts", async () => {
  const data_dir = join(dir, "new");
  await markNewDataFolder(data_dir);
  mkdirSync(join(data_dir, "catalog"));
  await markNewDataFolder(data_dir);
  const mode = (flags = {}) => guestNetworkMode(config({ data_dir, ...flags }));
  expect([mode(), mode({ api_token_file: "/t" })]).toEqual(["internet", "internet"]);
  expect(mode({ guest_network: "isolated" })).toBe("isolated");
  expect(mode({ driver: "exec", exec_driver: "/driver" })).toBe("isolated");
});

test("auto keeps its meaning in a data folder of an earlier release", async () => {
  const data_dir = join(dir, "old");
  mkdirSync(join(data_dir, "catalog"), { recursive: true });
  await markNewDataFolder(data_dir);
  const mode = (flags = {}) => guestNetworkMode(config({ data_dir, ...flags }));
  expect([mode(), mode({ api_token_file: "/t" })]).toEqual(["isolated", "open"]);
  expect(mode({ guest_network: "internet" })).toBe("internet");
});

test.each([
  [{ guest_network_allow: "10.0.0.1:0" }, '"10.0.0.1:0" is no destination'],
  [{ guest_network_allow: "10.0.0.1:65536" }, "is no destination"],
  [{ guest_network_allow: "10.0.0.0/8,http://mirror" }, '"http://mirror" is no destination'],
  [{ guest_subnet: "10.0.9.0/16" }, "must be a /24"],
  [{ guest_subnet: "10.0.9.1/24" }, "must be a /24"],
  [{ guest_subnet: "10.0.300.0/24" }, "must be a /24"],
  [{ guest_subnet: "8.8.8.0/24" }, "within one of 10.0.0.0/8"],
  [{ guest_subnet: "10.90.1.0/24" }, "must not lie in 10.88.0.0/13"],
  [
    { guest_subnet: "10.0.9.0/24", driver: "exec", exec_driver: "/driver" },
    "cannot be enforced by the driver exec",
  ],
  [{ guest_network_deny: "example.com" }, "is no destination"],
  [{ guest_network: "internet", driver: "exec", exec_driver: "/driver" }, "cannot be enforced"],
  [
    { guest_network_deny: "10.0.0.1", driver: "exec", exec_driver: "/driver" },
    "cannot be enforced",
  ],
])("the settings %j are refused", (flags, message) => {
  expect(() => config(flags)).toThrow(message);
});

test("the addresses of the host and of the members are followed", async () => {
  const members: Record<string, { addresses: string[] }> = {
    a: { addresses: ["/ip6/2600::1/tcp/7331"] },
  };
  const values = { cluster: { members }, node: { node_ip: "11.0.0.2" } };
  let onEntry: (entry: { kind: string; id: string }) => void = () => undefined;
  const catalog = {
    get: () => ({ value: values.cluster }),
    list: (kind: keyof typeof values) => [{ value: values[kind] }],
    subscribe: (listener: typeof onEntry) => ((onEntry = listener), () => undefined),
  } as unknown as Catalog;
  const flags = { guest_network: "internet", p2p_announce: "/ip4/11.0.0.3/tcp/7331" };
  const queues = new WorkQueues({ clock: realClock, log: recordingLog() });
  const watcher = new NodeNetworkWatcher({
    config: config(flags),
    catalog,
    clock: realClock,
    queues,
  });
  await watcher.start();
  const known = ["127.0.0.1", "2600::1", "11.0.0.2", "11.0.0.3"];
  expect(watcher.current().hosts).toEqual(expect.arrayContaining(known));
  const seen: boolean[] = [];
  watcher.onChange(() => seen.push(watcher.current().hosts.includes("11.0.0.4")));
  members["b"] = { addresses: ["/ip4/11.0.0.4/tcp/7331"] };
  onEntry({ kind: "cluster", id: CONFIG_ID });
  onEntry({ kind: "cluster", id: CONFIG_ID });
  watcher.stop();
  expect(seen).toEqual([true]);
});
