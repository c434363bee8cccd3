// Measures work on a checkout in a host folder, beside the last release and the guest's disk. Its
// image needs root.
import { mkdirSync, mkdtempSync, readFileSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { execa } from "execa";
import { assembleServicesImage } from "../lib/services-image.mjs";
import { root, run, startDaemon } from "./daemon-process.mjs";
import { until } from "./local-cluster.mjs";
import { readCpuS } from "./processor-time.mjs";
import { prepareRelease } from "./release.mjs";
import { printRow } from "./table.mjs";
import { timeInTurns } from "./turns.mjs";

const FILES = 5_000;
const PREVIOUS_RELEASE = "1db22f29";
const FLAGS = ["--driver", "qemu"];
/** After this time, a guest asks for each file's attributes again. */
const EXPIRY_MS = 31_000;

const onHost = async (cwd, script) => (await execa("sh", ["-ec", script], { cwd })).stdout;
const shell = (daemon, script) => run(daemon, { sandbox_id: "dev" }, "bash", "-ec", script);

/** Writes an archive of the files, and another of a repository that has not checked them out. */
async function writeArchives(dir) {
  for (let n = 0; n < FILES; n++) {
    mkdirSync(join(dir, `files/${n % 50}`), { recursive: true });
    writeFileSync(join(dir, `files/${n % 50}/${n}.txt`), String(n).repeat(100));
  }
  await onHost(
    dir,
    `tar -cf files.tar files; cd files; git init -q; git add .
git -c user.name=bench -c user.email=bench@example.test commit -qm files; git gc -q
rm .git/index; tar -cf ../git.tar .git`,
  );
}

async function startSandbox(daemon, dir) {
  const folder = mkdtempSync(join(dir, "bind-"));
  await daemon.cli(
    ..."run -qd --cpus 1 -m 512m --name dev -v".split(" "),
    ...[`${folder}:/host`, await assembleServicesImage(), "sleep", "infinity"],
  );
  for (const name of ["files.tar", "git.tar"])
    await daemon.cli("cp", join(dir, name), `dev:/${name}`);
  await shell(
    daemon,
    "for top in /disk /host; do mkdir -p $top/git; tar -xf /git.tar -C $top/git; done",
  );
  const { pid } = await daemon.call("GET", "/v1/sandboxes/dev");
  const [client] = findClients(folder);
  return { daemon, folder, pids: { QEMU: pid, daemon: daemon.pid, client } };
}

/** Returns the background processes of `run` that serve this folder, or one below it. */
const findClients = (dir) =>
  readdirSync("/proc").filter((pid) => {
    try {
      return readFileSync(`/proc/${pid}/cmdline`, "utf8").includes(`\0${dir}`);
    } catch {
      return false;
    }
  });

/** Returns milliseconds: those of the script, and each process's processor time for a file. */
async function profile({ daemon, pids }, script) {
  const [before, began] = [Object.values(pids).map(readCpuS), performance.now()];
  await shell(daemon, script);
  const perFile = Object.entries(pids).map(([name, pid], at) => [
    name,
    ((readCpuS(pid) - before[at]) * 1_000) / FILES,
  ]);
  return { ms: performance.now() - began, perFile: Object.fromEntries(perFile) };
}

const compare = (name, ours, reference, target, digits = 0) =>
  printRow({
    name,
    ours: `${ours.toFixed(digits)} ms`,
    reference: `${reference.toFixed(digits)} ms`,
    ratio: (ours / reference).toFixed(2),
    target: `≤ ${target}`,
    met: ours / reference <= target,
  });

async function measureWriting(what, toScript, ours, previous) {
  const disk = await profile(ours, toScript("/disk"));
  const [now, before] = [
    await profile(ours, toScript("/host")),
    await profile(previous, toScript("/host")),
  ];
  const against = `in a host folder, against release ${PREVIOUS_RELEASE}`;
  const rows = [
    compare(`${what} ${against}`, now.ms, before.ms, 0.5),
    compare(
      "The daemon's processor time for each of these files",
      now.perFile.daemon,
      before.perFile.daemon,
      0.25,
      2,
    ),
  ];
  console.log(`  on the guest's disk, all files take ${disk.ms.toFixed(0)} ms`);
  for (const name of ["QEMU", "client"])
    console.log(
      `  ${name}: ${now.perFile[name].toFixed(2)} against ${before.perFile[name].toFixed(2)} ms for a file`,
    );
  return rows;
}

/** Git reads the files that `diff-files` lists, because their attributes differ from its index. */
async function countReadFiles({ daemon, folder }) {
  const [count, checkout] = ["git diff-files | wc -l", join(folder, "git")];
  await onHost(checkout, "git status");
  const inGuest = await shell(daemon, `cd /host/git; ${count}; git status >/dev/null`);
  return [Number(inGuest), Number(await onHost(checkout, `${count}; git status >/dev/null`))];
}

async function measureStatus(ours, previous) {
  const status = (sandbox, top) => () => shell(sandbox.daemon, `git -C ${top}/git status`);
  const afterHost = async (sandbox) => {
    await onHost(join(sandbox.folder, "git"), "git status");
    return (await profile(sandbox, "git -C /host/git status")).ms;
  };
  const [before, now] = [await countReadFiles(previous), await countReadFiles(ours)];
  const read = printRow({
    name: "Files that `git status` reads in the guest after one on the host, and the reverse",
    ours: now.join(" and "),
    reference: before.join(" and "),
    ratio: now[0] + now[1],
    target: "0",
    met: now[0] + now[1] === 0,
  });
  await status(ours, "/disk")();
  const [diskMs, soonMs] = await timeInTurns(status(ours, "/disk"), () => afterHost(ours));
  await sleep(EXPIRY_MS);
  const lateMs = await afterHost(ours);
  const rows = [
    compare("`git status` after one on the host, against the guest's disk", soonMs, diskMs, 3),
    compare("The same, after the guest's cache has expired", lateMs, diskMs, 3),
  ];
  console.log(`  release ${PREVIOUS_RELEASE} takes ${(await afterHost(previous)).toFixed(0)} ms`);
  return [read, ...rows];
}

/** A lower bound: the requests that the guest's kernel makes for each file. */
async function printEmptyFilesystem(sandbox, toScript) {
  await sandbox.daemon.cli("cp", join(root, "scripts/bench/empty-filesystem.c"), "dev:/empty.c");
  await shell(sandbox.daemon, "tcc -o /empty /empty.c; /empty /mnt");
  const { ms } = await profile(sandbox, toScript("/mnt"));
  console.log(`  a FUSE server inside the guest that stores nothing takes ${ms.toFixed(0)} ms`);
}

async function measure(daemons, dir) {
  const [ours, previous] = await Promise.all(daemons.map((daemon) => startSandbox(daemon, dir)));
  const extract = (top) => `tar -xf /files.tar -C $(mktemp -dp ${top})`;
  const checkOut = (top) => `git -C ${top}/git checkout -qf`;
  const extraction = await measureWriting("Extracting 5,000 small files", extract, ours, previous);
  await printEmptyFilesystem(ours, extract);
  return [
    ...extraction,
    ...(await measureWriting("`git checkout` of 5,000 small files", checkOut, ours, previous)),
    ...(await measureStatus(ours, previous)),
  ];
}

export async function benchBinds() {
  const release = await prepareRelease(PREVIOUS_RELEASE);
  const daemons = [await startDaemon(FLAGS), await release.start(FLAGS)];
  const dir = mkdtempSync(join(tmpdir(), "tc-bench-binds-"));
  try {
    await writeArchives(dir);
    return await measure(daemons, dir);
  } finally {
    for (const daemon of daemons) await daemon.deleteSandboxes();
    // A client ends only if its daemon tells it that the sandbox is gone.
    await until("the folders' clients to end", () => findClients(dir).length === 0);
    for (const daemon of daemons) await daemon.stop();
    rmSync(dir, { recursive: true });
  }
}
