// Compares the processor time of CLI commands with that of an empty Node.js program.
import { spawnSync } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { assembleDemoImage } from "../lib/demo-image.mjs";
import { makeDemoTemplate, root, startDaemon } from "./daemon-process.mjs";
import { freePorts } from "./ports.mjs";
import { median, printRow } from "./table.mjs";

const RUNS = 15;
const MAX_RATIO = 2;
const TIMED = 'TIMEFORMAT="%U %S"; time "$@" >/dev/null 2>&1';

const EXIT_UNREACHABLE = 5;

/** Processor time of one Node.js process, in milliseconds. */
function processorMs(args, expected = 0) {
  const { status, stderr } = spawnSync("bash", ["-c", TIMED, "bash", process.execPath, ...args], {
    // Reading extra certificates doubles the time of both sides, which would lower the ratio.
    env: { ...process.env, LC_ALL: "C", NODE_EXTRA_CA_CERTS: undefined },
    encoding: "utf8",
  });
  if (status !== expected) throw new Error(`${args.join(" ")} ended with ${status}`);
  const [user, system] = stderr.trim().split(" ").map(Number);
  return (user + system) * 1_000;
}

/** By the name in the output: the arguments, and the exit code if it is not 0. */
function listCommands(template, closedPort) {
  const plain = (line) => [line, line.split(" ")];
  const server = ["--server", `http://127.0.0.1:${closedPort}`];
  return [
    ...["--version", "--help", "sandbox --help", "run --help"].map(plain),
    ...["tpl list", "job list", "cluster status", "node list", "gc --dry-run"].map(plain),
    ["tpl info", ["tpl", "info", template]],
    ["sandbox run", ["sandbox", "run", template, "--name", "bench"]],
    ...["ps", "inspect bench", "logs bench"].map(plain),
    ["exec", ["exec", "bench", "sh", "-c", ":"]],
    plain("rm -f bench"),
    ["tpl list, server unreachable", [...server, "tpl", "list"], EXIT_UNREACHABLE],
    ["ps, no local daemon", ["--data-dir", "/nonexistent", "ps"], EXIT_UNREACHABLE],
  ];
}

export async function benchCommands() {
  const work = mkdtempSync(join(tmpdir(), "templatecenter-bench-"));
  const [p2pPort, closedPort] = await freePorts(2);
  const daemon = await startDaemon([
    "--sandbox-pool-size",
    "0",
    "--p2p-listen",
    `/ip4/127.0.0.1/tcp/${p2pPort}`,
  ]);
  try {
    const { reference } = await assembleDemoImage(join(work, "image"));
    const template = await makeDemoTemplate(daemon, reference);
    const client = [join(root, "dist/daemon/main.js"), "--data-dir", daemon.dataDir];
    const commands = listCommands(template.template_id, closedPort);
    const empty = [];
    const taken = commands.map(() => []);
    // Interleaves the commands, so that a busy moment of the host affects all of them.
    for (let run = 0; run < RUNS; run++) {
      commands.forEach(([, args, status], at) => {
        if (at % 4 === 0) empty.push(processorMs(["-e", "0"]));
        taken[at].push(processorMs([...client, ...args], status));
      });
    }
    return commands.map(([command], at) => {
      const ratio = median(taken[at]) / median(empty);
      return printRow({
        name: `templatecenter ${command}: processor time`,
        ours: `${median(taken[at]).toFixed(0)} ms`,
        reference: `${median(empty).toFixed(0)} ms of node -e 0`,
        ratio: ratio.toFixed(2),
        target: `at most ${MAX_RATIO} times`,
        met: ratio <= MAX_RATIO,
      });
    });
  } finally {
    await daemon.deleteSandboxes();
    await daemon.stop();
    rmSync(work, { recursive: true, force: true });
  }
}
