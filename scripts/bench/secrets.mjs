// Measures requests with a secret against requests without a rule. Its image needs root.
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { mkdtempSync, rmSync, readFileSync, writeFileSync } from "node:fs";
import { createServer } from "node:https";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { execa } from "execa";
import { assembleClientsImage } from "../lib/clients-image.mjs";
import { root } from "./daemon-process.mjs";
import { startCluster } from "./local-cluster.mjs";
import { median, printRow } from "./table.mjs";

const BYTES = 200_000_000;
const ROUNDS = 3;
const CERTIFICATE =
  "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=localhost -addext subjectAltName=DNS:localhost -keyout key.pem -out cert.pem";

const delayRow = (name, /** @type {number[]} */ [ms, otherMs], most) =>
  printRow({
    name,
    ours: `${ms.toFixed(1)} against ${otherMs.toFixed(1)} ms`,
    ratio: `${(ms - otherMs).toFixed(1)} ms more`,
    target: `≤ ${most} ms more`,
    met: ms - otherMs <= most,
  });

async function measure(cli, port) {
  /** @returns curl's median milliseconds in the sandbox with the secret, and in the other */
  const time = async (path, options = "", rounds = ROUNDS) => {
    const times = { with: [], without: [] };
    // Neither verifies, because reading the authorities would take most of the time.
    const script = `curl -fsk --connect-to ::10.0.2.2: -H "Authorization: $KEY" ${options} -w '%{time_total} ' -o /dev/null 'https://localhost:${port}/${path}'`;
    for (let round = 0; round < rounds; round++)
      for (const [name, all] of Object.entries(times))
        all.push(
          ...(await cli(`exec ${name} sh -c`, script)).stdout
            .trim()
            .split(" ")
            .map((seconds) => seconds * 1_000),
        );
    return Object.values(times).map(median);
  };
  const rows = [
    delayRow("A request with a secret on an open connection", await time("[1-200]"), 2),
    delayRow(
      "A request with a secret on a new connection",
      await time("[1-30]", "-H Connection:close --no-sessionid"),
      15,
    ),
  ];
  const [ms, otherMs] = await time("large", "", 1);
  return [
    ...rows,
    printRow({
      name: "A download of 200 MB with a secret",
      ours: `${(BYTES / 1_000 / ms).toFixed(0)} against ${(BYTES / 1_000 / otherMs).toFixed(0)} MB/s`,
      ratio: (otherMs / ms).toFixed(2),
      target: "≥ 0.7",
      met: otherMs / ms >= 0.7,
    }),
  ];
}

export async function benchSecrets() {
  const image = await assembleClientsImage();
  const dir = mkdtempSync(join(tmpdir(), "tc-bench-secrets-"));
  await execa("openssl", CERTIFICATE.split(" "), { cwd: dir });
  const [key, cert] = ["key.pem", "cert.pem"].map((name) => readFileSync(join(dir, name)));
  writeFileSync(
    join(dir, "config.toml"),
    `registry_ca_file = ${JSON.stringify(join(dir, "cert.pem"))}`,
  );
  const content = randomBytes(BYTES);
  const server = createServer({ key, cert }, ({ url, headers }, response) => {
    if (headers.authorization?.startsWith("tc_placeholder")) response.statusCode = 401;
    response.end(url === "/large" ? content : "ok");
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  const { port } = /** @type {import("node:net").AddressInfo} */ (server.address());
  const {
    daemons: [daemon],
    stop,
  } = await startCluster(2, [
    "--driver",
    "qemu",
    "--guest-network-allow",
    `127.0.0.1:${port}`,
    "--config",
    join(dir, "config.toml"),
  ]);
  const cli = (line, ...last) =>
    execa(process.execPath, [
      join(root, "dist/daemon/main.js"),
      "--data-dir",
      daemon.dataDir,
      ...line.split(" "),
      ...last,
    ]);
  try {
    await daemon.call("POST", "/v1/secrets", {
      name: "KEY",
      value: randomBytes(24).toString("hex"),
      hosts: [`localhost:${port}`],
    });
    await cli(`run -qd --cpus 1 -m 512m --name with --secret KEY ${image}`);
    await cli(`run -qd --cpus 1 -m 512m --name without ${image}`);
    return await measure(cli, port);
  } finally {
    server.close();
    await daemon.deleteSandboxes();
    await stop();
    rmSync(dir, { recursive: true });
  }
}
