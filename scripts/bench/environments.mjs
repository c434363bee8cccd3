// Measures private networks, host folders and the fork of an environment. Its image needs root.
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { execa } from "execa";
import { assembleServicesImage } from "../lib/services-image.mjs";
import { root, run } from "./daemon-process.mjs";
import { startCluster } from "./local-cluster.mjs";
import { printRow } from "./table.mjs";
import { timeInTurns } from "./turns.mjs";

const BYTES = 200_000_000;
const RUN = "run -qd --cpus 1 -m 512m";

const speedRow = (name, ms, otherMs, least) =>
  printRow({
    name,
    ours: `${(BYTES / 1_000 / ms).toFixed(0)} against ${(BYTES / 1_000 / otherMs).toFixed(0)} MB/s`,
    ratio: (otherMs / ms).toFixed(2),
    target: `≥ ${least}`,
    met: otherMs / ms >= least,
  });
const timeRow = (name, /** @type {number[]} */ [ms, otherMs]) =>
  printRow({
    name,
    ours: `${ms.toFixed(0)} against ${otherMs.toFixed(0)} ms`,
    ratio: (ms / otherMs).toFixed(2),
    target: "≤ 3",
    met: ms / otherMs <= 3,
  });

async function benchNetwork({ daemon, cli, shell, image }, hostPort) {
  await cli("network create lan");
  for (const [name, node] of [
    ["client", "n0"],
    ["near", "n0"],
    ["far", "n1"],
  ])
    await cli(
      `${RUN} --name ${name} --node ${node} --network lan ${image} busybox nc -ll -p 9 -e dd if=/dev/zero bs=1000000 count=200 status=none`,
    );
  const fork = (path) => () => daemon.call("POST", `/v1/${path}/fork`, {});
  const forks = await timeInTurns(fork("networks/lan"), fork("sandboxes/client"));
  const download = (from) => () =>
    shell("client", `dd bs=1M of=/dev/null </dev/tcp/${from} 2>&1 | grep ^${BYTES}`);
  const [host, near, far] = await timeInTurns(
    ...[`10.0.2.2/${hostPort}`, "near/9", "far/9"].map(download),
  );
  return [
    speedRow(
      "TCP between two sandboxes of one node, against a download from the host",
      near,
      host,
      0.5,
    ),
    speedRow("TCP between two nodes, against that download", far, host, 0.4),
    timeRow("A fork of an environment of three, against one sandbox's fork", forks),
  ];
}

async function benchFolder({ cli, shell, image }, dir, content) {
  const cwd = join(dir, "repository");
  for (let n = 0; n < 5_000; n++) {
    mkdirSync(join(cwd, String(n % 100)), { recursive: true });
    writeFileSync(join(cwd, `${n % 100}/${n}.txt`), String(n));
  }
  await execa(
    "sh",
    [
      "-ec",
      "git init -q; git add .; git -c user.name=a -c user.email=a@example.test commit -qm first; git gc -q",
    ],
    { cwd },
  );
  writeFileSync(join(dir, "large"), content);
  await cli(`${RUN} --name dev -v ${dir}:/host ${image}`);
  await cli(`cp ${cwd} dev:/repository`);
  const [served, local] = ["/host/repository", "/repository"].map(
    (path) => () => shell("dev", `git -C ${path} status`),
  );
  await local();
  await served();
  const status = await timeInTurns(served, local);
  const reads = await timeInTurns(
    () => shell("dev", "dd if=/host/large of=/dev/null bs=1M"),
    () => cli(`cp ${dir}/large dev:/large`),
  );
  return [
    timeRow("git status of 5,000 files in a host folder, against the guest's disk", status),
    speedRow("Reading 200 MB in a host folder, against cp into the sandbox", ...reads, 0.7),
  ];
}

export async function benchEnvironments() {
  const image = await assembleServicesImage();
  const content = randomBytes(BYTES);
  const server = createServer((socket) => socket.on("error", () => undefined).end(content));
  await once(server.listen(0, "127.0.0.1"), "listening");
  const dir = mkdtempSync(join(tmpdir(), "tc-bench-folder-"));
  const { daemons, stop } = await startCluster(2, ["--driver", "qemu", "--guest-network", "open"]);
  const [daemon] = daemons;
  const cli = (line) =>
    execa(process.execPath, [
      join(root, "dist/daemon/main.js"),
      "--data-dir",
      daemon.dataDir,
      ...line.split(" "),
    ]);
  const bench = {
    daemon,
    cli,
    image,
    shell: (sandbox_id, script) => run(daemon, { sandbox_id }, "bash", "-ec", script),
  };
  try {
    const folder = await benchFolder(bench, dir, content).finally(() => cli("rm -f dev"));
    return [
      ...folder,
      ...(await benchNetwork(
        bench,
        /** @type {import("node:net").AddressInfo} */ (server.address()).port,
      )),
    ];
  } finally {
    server.close();
    for (const one of daemons) await one.deleteSandboxes();
    await stop();
    rmSync(dir, { recursive: true });
  }
}
