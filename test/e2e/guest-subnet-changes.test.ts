/** Guests of two ranges in one cluster: `a` gets another `guest_subnet`, and `b` keeps the default. */
import { afterAll, beforeAll, expect, it } from "vitest";
import { buildExecutable } from "../support/build.ts";
import { startCli } from "../support/cli-process.ts";
import type { TestDaemon } from "../support/daemon.ts";
import { BOX, DockerUser, writeArchive } from "../support/docker.ts";
import { startMember, startWebDaemon } from "../support/guest-daemon.ts";
import { scaled } from "../support/time-scale.ts";
import { SUBNET, cli, openSubnetLab, reach, shell, tryCli } from "./setup/subnet-lab.ts";

const [OLD, NEW] = ["10.0.2", "172.31.254"];
const POLL = { timeout: scaled(60_000), interval: 500 };
const ALLOWED = { TEMPLATECENTER_GUEST_NETWORK_ALLOW: "127.0.0.1:80" };
const env: Record<string, string> = { ...ALLOWED, TEMPLATECENTER_RESNAPSHOT_INTERVAL: "1s" };
const user = new DockerUser();
let lab: Awaited<ReturnType<typeof openSubnetLab>>;
let a: TestDaemon;
let b: TestDaemon | undefined;

beforeAll(async () => {
  lab = await openSubnetLab();
  const flags = ["--sandbox-pool-size", "1"];
  ({ daemon: a } = await startWebDaemon(flags, { namespace: lab.namespace, env }));
});
afterAll(async () => {
  await user.close();
  lab.close();
  await Promise.all([a.remove(), b?.remove()]);
});

async function restart(subnet: string): Promise<void> {
  env["TEMPLATECENTER_GUEST_SUBNET"] = subnet;
  await a.stop();
  await a.start();
}

/** The guest has that address, and reaches its host and the name server. */
async function expectRange(name: string, prefix: string, node = a): Promise<void> {
  const own = await shell(node, name, "busybox hostname -i; busybox ip -4 -o addr show eth0");
  expect(own).toMatch(new RegExp(`^${prefix}.15\n.* inet ${prefix}.15/24`));
  expect(await reach(node, name, `${prefix}.2`, "a.test")).toEqual(["127.0.0.1", "11.0.0.1"]);
  const { guest_subnet } = await node.get(`/v1/sandboxes/${name}`);
  expect(guest_subnet).toBe(prefix === NEW ? SUBNET : undefined);
}

const readReplica = async () => {
  const { replicas } = await a.get("/v1/templates/web");
  return (replicas as { node_id: string }[]).find(({ node_id }) => node_id === "a");
};

it("guests keep the range with which they have booted, through each change of the setting", async () => {
  for (const name of ["running", "paused", "stopped"])
    await cli(a, `sandbox run web --name ${name}`);
  await cli(a, "snapshot create running --name before");
  await cli(a, "sandbox pause paused");
  await cli(a, "sandbox stop stopped");
  await restart(SUBNET);
  await cli(a, "sandbox resume paused");
  await cli(a, "sandbox start stopped");
  await cli(a, "sandbox run before --name restored");
  for (const name of ["running", "paused", "restored"]) await expectRange(name, OLD);
  await expectRange("stopped", NEW);
  await cli(a, "sandbox delete paused stopped restored");

  // The template is booted again, and its sandboxes answer at their ports.
  await expect.poll(readReplica, POLL).toMatchObject({
    compat_status: "OK",
    versions_extra: { guest_subnet: SUBNET },
  });
  await cli(a, "sandbox run web --name fresh");
  await expectRange("fresh", NEW);
  const { ports } = await a.get("/v1/sandboxes/fresh");
  const { port } = (ports as Record<string, { port: number }>)["8080"]!;
  expect(lab.run(`curl -s -o /dev/null -w %{http_code} http://127.0.0.1:${port}/health`)).toBe(
    "200",
  );

  // Containers show the range, and have published ports, host-gateway and networks.
  user.start = async (line, ...last) =>
    startCli(await buildExecutable(), ["--data-dir", a.dataDir, ...line.split(" "), ...last], {
      env: user.env,
    });
  await Promise.all([user.startApi(), writeArchive(user.dir)]);
  const { docker } = user;
  await docker("load -i box.tar");
  await docker(
    `run -d --name box -m 160m -p 80 --add-host node:host-gateway ${BOX} httpd -vv -f -h /data`,
  );
  expect(await docker("inspect -f {{.NetworkSettings.Networks.bridge.IPAddress}} box")).toBe(
    `${NEW}.15`,
  );
  expect(await docker("exec box busybox wget -qO- node")).toBe("127.0.0.1");
  const [address] = (await docker("port box 80")).split("\n");
  await expect
    .poll(async () => (await fetch(`http://${address}`)).text(), POLL)
    .toContain("from the image");
  expect((await user.attempt("logs box")).stderr).toContain(`${NEW}.1]`);

  await docker("network create --subnet 172.31.0.0/16 wide");
  await user.expectFailure("network connect wide box", 1, `overlaps ${SUBNET}`);
  await docker("rm -f box");
  await docker("network create --subnet 10.77.0.0/24 shop");
  const script = "busybox hostname -i; busybox wget -qO- a.test; busybox ip route";
  expect(await docker(`run --rm -m 160m --network shop ${BOX} sh -c`, script)).toMatch(
    new RegExp(`^10.77.0.2\n11.0.0.1\ndefault via ${NEW}.2 (?![^]*10\\.0\\.2\\.)`),
  );

  // Guests keep their range in forks, and on a node with another.
  b = await startMember(a, "b", { namespace: lab.namespace, env: ALLOWED });
  await cli(a, "snapshot create fresh --name after");
  const copy = await cli(a, "sandbox fork fresh");
  await expectRange(copy, NEW);
  await cli(a, `sandbox delete ${copy}`);
  await cli(a, "sandbox move fresh b");
  await expectRange("fresh", NEW, b);
  await cli(a, "snapshot deliver after --node b");
  await cli(a, "sandbox run after --name delivered --node b");
  await expectRange("delivered", NEW, b);
  await b.kill();
  await b.start();
  await cli(b, "sandbox egress fresh --http", "allow GET other.test");
  await expectRange("fresh", NEW, b);
  await cli(b, "sandbox delete fresh delivered");

  // Going back to the default leaves snapshots usable.
  await restart("10.0.2.0/24");
  await cli(a, "sandbox run web --name again --node a");
  await cli(a, "sandbox run after --name kept --node a");
  await expectRange("again", OLD);
  await expectRange("kept", NEW);
  await expectRange("running", OLD);
  expect((await tryCli(a, "compat matrix")).stdout).not.toContain("stale_snapshots");
});
