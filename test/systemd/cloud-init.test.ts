/** deploy/cloud-init/user-data.yaml under the distribution's cloud-init and real systemd. */
import { randomBytes } from "node:crypto";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, afterEach, beforeAll, expect, test } from "vitest";
import { assembleDemoImage } from "../../scripts/lib/demo-image.mjs";
import type { ClusterView } from "../../src/domain/index.ts";
import { waitFor } from "../support/daemon.ts";
import { sharedFolder } from "../support/shared.ts";
import { scaled } from "../support/time-scale.ts";
import { CloudHosts, GROUP_NAME, MIRROR, addressOf, hashFile } from "./cloud-hosts.ts";
import type { Container } from "./container.ts";

const SEED = "/var/lib/cloud/seed/nocloud/user-data";
const shipped = readFileSync(
  join(import.meta.dirname, "../../deploy/cloud-init/user-data.yaml"),
  "utf8",
);
const token = randomBytes(32).toString("hex");
let cloud: CloudHosts;
let values: Record<string, string>;
let hosts: [Container, Container, Container];

const fillIn = (given: Record<string, string>): string =>
  shipped.replace(/FILL_IN_(\w+)/g, (all, name: string) => given[name] ?? all);

const readOutput = (host: Container) => host.output("cat", "/var/log/cloud-init-output.log");

const awaitVoters = (host: Container, names: string) =>
  waitFor(`the voters ${names}`, async () => {
    const { code, stdout } = await host.run("templatecenter", ["cluster", "status", "--json"]);
    const { members = [] } = code === 0 ? (JSON.parse(stdout) as ClusterView) : {};
    return members.map(({ node_id, voter }) => voter && node_id).join() === names;
  });

beforeAll(async () => {
  cloud = await CloudHosts.make();
  await cloud.start();
  values = {
    PEERS: GROUP_NAME,
    CLUSTER_SECRET: randomBytes(32).toString("hex"),
    API_TOKEN: token,
    NODE_URL: `${MIRROR}/node.tar`,
    NODE_SHA256: await hashFile(join(cloud.served, "node.tar")),
    PACKAGE_URL: `${MIRROR}/templatecenter.tgz`,
    PACKAGE_SHA256: await hashFile(join(cloud.served, "templatecenter.tgz")),
  };
  const image = await sharedFolder("demo-image", async (dir) => {
    await assembleDemoImage(dir);
  });
  const boot = (number: number) => cloud.boot(number, fillIn(values), { "srv/image": image });
  hosts = await Promise.all([boot(1), boot(2), boot(3)]);
  for (const host of hosts) {
    const { stdout } = await host.run("systemctl", ["is-active", "templatecenter"]);
    expect(stdout, await readOutput(host)).toBe("active\n");
  }
}, scaled(600_000));
afterAll(() => cloud.remove());
afterEach(async ({ task }) => {
  if (task.result?.state !== "fail") return;
  for (const host of hosts)
    console.error((await host.run("journalctl", ["-u", "templatecenter", "-ocat"])).stdout);
});

/** Cloud-init accepts the user data, and runs it from NoCloud without an error. */
async function expectCleanRun(): Promise<void> {
  for (const host of hosts) {
    const { v1 } = JSON.parse(await host.output("cat", "/run/cloud-init/result.json")) as {
      v1: unknown;
    };
    const datasource = expect.stringContaining("DataSourceNoCloud");
    expect(v1, await readOutput(host)).toMatchObject({ errors: [], datasource });
  }
  const checked = await hosts[0].output("cloud-init", "schema", "--config-file", SEED);
  expect(checked).toContain("Valid");
}

/** Three hosts with equal user data form one cluster, and take one API token. */
async function expectOneCluster(): Promise<void> {
  for (const host of hosts) await awaitVoters(host, "host-1,host-2,host-3");
  const request = (...flags: string[]) =>
    hosts[0].output("curl", "-so/dev/null", "-w%{http_code}", "-XPOST", ...flags);
  const url = `http://${addressOf(2)}:7330/v1/gc?dry_run=true`;
  expect(await request(url)).toBe("401");
  expect(await request("-H", `authorization: Bearer ${token}`, url)).toBe("200");
}

/** The enabled service runs on the installed Node.js, and only it can read the secrets. */
async function expectProtectedService(): Promise<void> {
  const [host] = hosts;
  expect(await host.output("systemctl", "is-enabled", "templatecenter")).toBe("enabled");
  const pid = await host.output("systemctl", "show", "-P", "MainPID", "templatecenter");
  expect(await host.output("readlink", `/proc/${pid}/exe`)).toBe("/opt/node/bin/node");
  const files = ["cluster-secret", "api-token"].map((name) => `/etc/templatecenter/${name}`);
  expect(await host.output("stat", "-c%U %a", ...files)).toBe(
    "templatecenter 600\ntemplatecenter 600",
  );
  const logs = await host.output("cat", "/var/log/cloud-init.log");
  for (const secret of [token, values["CLUSTER_SECRET"]])
    expect(logs + (await readOutput(host))).not.toContain(secret);
}

/** A host leaves at scale-in, and its sandbox continues on another. */
async function scaleIn(): Promise<void> {
  const [first, , last] = hosts;
  const run = ["run", "-d", "--name", "work", "--node", "host-3", "--memory", "128m"];
  await last.output("templatecenter", ...run, "oci:/srv/image:demo");
  await last.output("templatecenter", "exec", "work", "sh", "-c", "echo kept > /dev/shm/note");
  await last.output("templatecenter", "cluster", "leave", "--move");
  await last.end();
  await awaitVoters(first, "host-1,host-2");
  expect(await first.output("templatecenter", "exec", "work", "cat", "/dev/shm/note")).toBe("kept");
}

test(
  "three hosts install themselves, form a cluster, and let a host leave",
  async () => {
    await expectCleanRun();
    await expectOneCluster();
    await expectProtectedService();
    await scaleIn();
  },
  scaled(600_000),
);

test("a forgotten value or a wrong checksum stops the installation", async () => {
  const { CLUSTER_SECRET: secret = "", ...others } = values;
  const host = await cloud.boot(4, fillIn({ ...others, PACKAGE_SHA256: "0".repeat(64) }));
  expect(await readOutput(host)).toContain("cluster-secret\nthese files still have a placeholder");
  expect((await host.run("cloud-init", ["status"])).stdout).toContain("status: error");

  await host.output("sh", "-c", `echo ${secret} > /etc/templatecenter/cluster-secret`);
  const again = await host.run("install-templatecenter", []);
  expect(again).toMatchObject({ code: 1, stdout: expect.stringContaining("tgz: FAILED") });
  expect((await host.run("test", ["-e", "/usr/local/bin/templatecenter"])).code).toBe(1);
});
